"""Creates the files that a cluster needs before its agents run. Each step can be repeated."""

import hashlib
import os
import secrets
import subprocess
from dataclasses import replace
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.atomic_files import Owner, exists
from pgregent.core.errors import Refused
from pgregent.member.config.downtime import common_hold_timeout
from pgregent.member.config.load import load_config
from pgregent.member.config.schema import AgentConfig
from pgregent.operations.client.cluster_dir import APP, HOST, ClusterDir, save_cluster, write_file
from pgregent.postgres.programs.installation import reachable_bin_dir, service_owner
from pgregent.setup.up.agent_file import agent_yaml, set_bin_dir
from pgregent.setup.up.pooler import write_pooler_files

FALLBACK_DIR = Path("/var/lib/pgregent")
_PASSWORD_BYTES = 24
_CHECK_TIMEOUT_S = 10


def make_cluster(cluster: ClusterDir) -> ClusterDir:
    """Create the files of a new cluster in its locked directory, cluster.json first."""
    # PostgreSQL's user has to reach the data directories, but need not list this one.
    cluster.path.chmod(0o711 if service_owner() else 0o700)
    save_cluster(cluster)
    return complete_cluster(cluster)


def complete_cluster(cluster: ClusterDir) -> ClusterDir:
    """Create any missing files, also after a crash, and return the updated cluster."""
    owner = service_owner()
    _place_nodes(cluster, owner)
    run_dir = reachable_bin_dir(Path(cluster.server.bin_dir), owner, cluster.nodes_dir.parent)
    if str(run_dir) != cluster.server.run_dir:
        cluster = replace(cluster, server=replace(cluster.server, run_dir=str(run_dir)))
        save_cluster(cluster)
    (cluster.path / "log").mkdir(mode=0o700, exist_ok=True)
    _make_secrets(cluster)
    for node in cluster.nodes:
        _make_node(cluster, node.name, owner)
    configs = [_check_agent_file(cluster, node.name) for node in cluster.nodes]
    files = tuple(str(cluster.agent_file(node.name)) for node in cluster.nodes)
    if (hold := common_hold_timeout(files, configs)) != cluster.hold_timeout:
        cluster = replace(cluster, hold_timeout=hold)
        save_cluster(cluster)
    if cluster.pooler_port is not None:
        write_pooler_files(cluster, cluster.pooler_port)
    return cluster


def can_enter(owner: Owner, directory: Path) -> bool:
    """True if the user can enter the directory, which includes all directories above it."""
    checked = subprocess.run(
        ["/bin/sh", "-c", 'cd "$1"', "sh", str(directory)],
        user=owner.uid,
        group=owner.gid,
        extra_groups=[],
        cwd="/",
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=time_limit(_CHECK_TIMEOUT_S),
        check=False,
    )
    return checked.returncode == 0


def _place_nodes(cluster: ClusterDir, owner: Owner | None) -> None:
    nodes = cluster.path / "nodes"
    if nodes.is_dir():
        return
    if nodes.is_symlink():
        raise Refused(
            f"symbolic link {nodes} points to {nodes.readlink()}, which does not exist: restore it",
            "missing_file",
        )
    if owner is None or can_enter(owner, cluster.path):
        nodes.mkdir(mode=0o711)
        return
    # Hashing the creation time keeps a new cluster from finding an old one's data.
    mark = hashlib.sha256(f"{cluster.path}\0{cluster.created}".encode()).hexdigest()[:12]
    real = FALLBACK_DIR / mark / "nodes"
    for directory in (FALLBACK_DIR, real.parent, real):
        directory.mkdir(mode=0o711, exist_ok=True)
    write_file(real.parent / "directory", f"{cluster.path}\n")
    if not can_enter(owner, real):
        raise Refused(
            f"PostgreSQL cannot run as root, and its user (ID {owner.uid}) can enter neither "
            f"{cluster.path} nor {real}: choose a directory that this user can enter"
        )
    nodes.symlink_to(real)


def _make_secrets(cluster: ClusterDir) -> None:
    directory = cluster.path / "secrets"
    directory.mkdir(mode=0o700, exist_ok=True)
    used = any(exists(cluster.data_dir(n.name) / "PG_VERSION") for n in cluster.nodes)
    for name in ("superuser", "replication", APP, "restapi"):
        file = cluster.secret_file(name)
        if file.exists():
            continue
        if used and name != "restapi":
            raise Refused(
                f"password file {file} is missing, and the cluster uses it: restore it",
                "missing_file",
            )
        write_file(file, secrets.token_urlsafe(_PASSWORD_BYTES) + "\n")
    password = cluster.secret(APP)
    ports = filter(None, (cluster.entry_port, cluster.entry_ro_port, cluster.pooler_port))
    lines = "".join(f"{HOST}:{port}:*:{APP}:{password}\n" for port in ports)
    pass_file = cluster.secret_file("app.pgpass")
    if not pass_file.exists() or pass_file.read_text() != lines:
        write_file(pass_file, lines)


def _make_node(cluster: ClusterDir, name: str, owner: Owner | None) -> None:
    # Root owns this directory: any other owner could replace agent.yml, which root's agent obeys.
    cluster.node_dir(name).mkdir(mode=0o711, exist_ok=True)
    for directory in (cluster.log_dir(name), cluster.data_dir(name)):
        if not directory.exists():
            directory.mkdir(mode=0o700)
            if owner is not None:
                os.chown(directory, owner.uid, owner.gid)
    cluster.state_dir(name).mkdir(mode=0o711, exist_ok=True)
    file = cluster.agent_file(name)
    if not file.exists():
        write_file(file, agent_yaml(cluster, name))
    elif (text := file.read_text()) != (moved := set_bin_dir(text, cluster.server.run_dir)):
        write_file(file, moved)


def _check_agent_file(cluster: ClusterDir, name: str) -> AgentConfig:
    """Check that the node's agent.yml matches this cluster, and return its contents."""
    file = cluster.agent_file(name)
    node = cluster.node(name)
    config = load_config(file)
    pairs: list[tuple[str, object, object]] = [
        ("scope", config.scope, cluster.scope),
        ("name", config.name, name),
        ("restapi.listen", config.restapi.listen.port, node.rest_port),
        ("postgresql.listen", config.postgresql.listen.port, node.port),
        ("postgresql.data_dir", config.postgresql.data_dir, cluster.data_dir(name)),
        ("local.path", config.local and config.local.path, cluster.dcs_file),
    ]
    for key, found, expected in pairs:
        if found != expected:
            raise Refused(
                f"{file}: {key} is {found}, but the cluster in {cluster.path} needs {expected}: "
                "change it back (was the directory moved or copied?)",
                "cluster_mismatch",
            )
    if config.restapi.certfile is not None:
        raise Refused(
            f"{file}: restapi.certfile: `pgregent up` does not support TLS to its agents on "
            "127.0.0.1: remove the key, or run the agents with `pgregent agent`"
        )
    return config
