"""Checks the options of `up` against the machine and the directory; changes nothing."""

import re
import shutil
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.core.types.settings import site_key
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.operations.client import cluster_processes as processes
from pgregent.operations.client.cluster_dir import (
    ClusterDir,
    Node,
    Server,
    cluster_file,
    open_cluster,
)
from pgregent.postgres.conf.wal_sizes import INITDB_DEFAULT
from pgregent.postgres.programs.installation import WHEEL, find_bin_dir, postgres_version
from pgregent.postgres.wal.segments import segment_size
from pgregent.setup.up import free_ports

NODES_MAX = 7
UPGRADED = "upgrade"
"""The source of a Server that `pgregent upgrade` has chosen."""
NODES_DEFAULT = 3
_ENTRY_DEFAULT = 5435
_PORT_DEFAULT = 5441
_REST_DEFAULT = 8008
_SITE = re.compile(r"[^\W_][\w .-]{0,62}")
# A fresh data directory is 40-60 MB, with WAL segments to come.
_NODE_BYTES_MIN = 200 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class UpOptions:
    """The options of `up`. None: not given; port 0: any free one."""

    nodes: int | None = None
    bin_dir: Path | None = None
    entry_port: int | None = None
    port_base: int | None = None
    rest_port_base: int | None = None
    scope: str | None = None
    pooler: bool = False
    sites: str | None = None
    wal_segment_size: int | None = None
    failover_timeout: float | None = None

    @property
    def site_names(self) -> list[str]:
        """Each node's site."""
        return [] if self.sites is None else [site.strip() for site in self.sites.split(",")]


def find_cluster(path: Path) -> ClusterDir | None:
    """Return the cluster in the directory, or None if one may be created there. Raises Refused."""
    if cluster_file(path).exists():
        return open_cluster(path)
    if not path.exists():
        return None
    if not path.is_dir():
        raise Refused(f"{path} is not a directory", "foreign_directory")
    foreign = sorted(p.name for p in path.iterdir() if p.name != "up.lock")
    if foreign:
        raise Refused(
            f"{path} is not empty and has no cluster.json (it contains {foreign[0]!r}): choose a "
            "new or empty directory",
            "foreign_directory",
        )
    return None


def check_nodes(options: UpOptions) -> None:
    """Raise Refused for a number of nodes outside of 1 to 7, or sites that do not fit it."""
    if sites := options.site_names:
        keys = [site_key(site) for site in sites if _SITE.fullmatch(site)]
        is_valid = len(keys) == len(sites) == (options.nodes or len(sites)) <= NODES_MAX
        if not is_valid or len(set(keys)) < 2:
            raise Refused(
                f"--sites {options.sites}: expected a site for each of up to {NODES_MAX} members, "
                "and at least two different ones, as in a,a,b"
            )
    if options.nodes is not None and not 1 <= options.nodes <= NODES_MAX:
        raise Refused(f"--nodes {options.nodes}: expected 1 to {NODES_MAX}")


def choose_server(requested: Path | None) -> Server:
    """Choose a PostgreSQL installation: `requested`, else the wheel's, else the newest."""
    bin_dir = find_bin_dir(requested, wheel_first=True)
    source = "explicit" if requested else "wheel" if WHEEL in bin_dir.parts else "system"
    return Server(
        source=source,
        bin_dir=str(bin_dir),
        version=str(postgres_version(bin_dir)),
        run_dir=str(bin_dir),
    )


def with_upgraded_server(cluster: ClusterDir) -> ClusterDir:
    """Return the cluster with the programs that `pgregent upgrade` has given to all its members."""
    saved = (upgraded_bin_dir.read(cluster.data_dir(node.name)) for node in cluster.nodes)
    chosen = {one.bin_dir if one is not None else "" for one in saved}
    if len(chosen) > 1 or not (bin_dir := chosen.pop()):
        return cluster
    found = choose_server(Path(bin_dir))
    return replace(cluster, server=replace(found, source=UPGRADED, run_dir=cluster.server.run_dir))


def find_server_again(cluster: ClusterDir) -> ClusterDir:
    """Locate the cluster's PostgreSQL again, with the same major version. Raises Refused."""
    server = cluster.server
    major = cluster.server.version.split(".")[0]
    requested = Path(server.bin_dir)
    if not requested.exists() and server.source not in ("explicit", UPGRADED):
        requested = None
    try:
        found = choose_server(requested)
    except Refused as refused:
        raise Refused(f"{cluster.path} was created with {server.bin_dir}: {refused}") from None
    if found.version.split(".")[0] != major:
        raise Refused(
            f"{cluster.path} holds data of PostgreSQL {major}, but {found.bin_dir} has "
            f"{found.version}: reinstall PostgreSQL {major} in {server.bin_dir}"
        )
    return replace(cluster, server=replace(found, source=server.source, run_dir=server.run_dir))


def plan_cluster(path: Path, options: UpOptions, server: Server) -> ClusterDir:
    """Return the layout of a new cluster without creating anything. Raises Refused."""
    sites = options.site_names or [""] * (options.nodes or NODES_DEFAULT)
    count = len(sites)
    _check_disk(path, count)
    taken: set[int] = set()
    entry = _choose_ports(2, options.entry_port, _ENTRY_DEFAULT, "--entry-port", taken)
    postgres = _choose_ports(count, options.port_base, _PORT_DEFAULT, "--port-base", taken)
    # --port-base 0 also picks free REST ports, because 8008 may be in use.
    rest_base = options.rest_port_base if options.port_base != 0 else options.rest_port_base or 0
    rest = _choose_ports(count, rest_base, _REST_DEFAULT, "--rest-port-base", taken)
    names = [f"n{i}" for i in range(1, count + 1)]
    return ClusterDir(
        path=path,
        scope=options.scope or "pgregent",
        nodes=tuple(
            Node(name=name, port=port, rest_port=rest_port, site=site)
            for name, port, rest_port, site in zip(names, postgres, rest, sites, strict=True)
        ),
        entry_port=entry[0],
        entry_ro_port=entry[1],
        server=server,
        hold_timeout=0.0,  # `complete_cluster` takes it from the agents' files.
        created=time.time(),
        wal_segment_size=options.wal_segment_size,
        failover_timeout=options.failover_timeout,
    )


def _names_server(bin_dir: Path, server: Server) -> bool:
    """Whether `bin_dir` names the cluster's server, or the one from before an upgrade: the command
    that has created a cluster also resumes it then, even if the old programs are gone."""
    if bin_dir.resolve() == Path(server.bin_dir) or server.source != UPGRADED:
        return bin_dir.resolve() == Path(server.bin_dir)
    is_gone = not (bin_dir / "postgres").exists()
    return is_gone or postgres_version(bin_dir) <= postgres_version(Path(server.bin_dir))


def _segment_megabytes(cluster: ClusterDir) -> int:
    """Return the data's segment size, which an earlier release drops from cluster.json."""
    for node in cluster.nodes:
        with suppress(Refused):
            return segment_size(cluster.data_dir(node.name)) >> 20
    return cluster.wal_segment_size or INITDB_DEFAULT >> 20


def check_resume(cluster: ClusterDir, options: UpOptions) -> None:
    """Raise Refused for options that contradict the existing cluster's cluster.json."""
    given: list[tuple[str, object, object]] = [
        ("--nodes", options.nodes, len(cluster.nodes)),
        ("--sites", ",".join(options.site_names) or None, ",".join(cluster.sites) or "not given"),
        ("--entry-port", options.entry_port or None, cluster.entry_port),
        ("--port-base", options.port_base or None, cluster.nodes[0].port),
        ("--rest-port-base", options.rest_port_base or None, cluster.nodes[0].rest_port),
        ("--scope", options.scope, cluster.scope),
        ("--wal-segment-size", options.wal_segment_size, _segment_megabytes(cluster)),
        ("--failover-timeout", options.failover_timeout, cluster.failover_timeout or "not given"),
    ]
    if options.bin_dir is not None and not _names_server(options.bin_dir, cluster.server):
        given.append(("--bin-dir", str(options.bin_dir), cluster.server.bin_dir))
    wrong = [f"{opt} {new} (was {old})" for opt, new, old in given if new not in (None, old)]
    if wrong:
        raise Refused(
            f"the cluster in {cluster.path} was created with other options: {', '.join(wrong)}; "
            "omit them to resume it, or choose another directory",
            "cluster_mismatch",
        )


def check_ports(cluster: ClusterDir) -> None:
    """Raise Refused if a port is in use by a process that does not belong to the cluster."""
    problems: list[str] = []
    if processes.gate_pid(cluster) is None:
        problems += _port_conflict("the entry point", cluster.entry_port)
        problems += _port_conflict("the read-only entry point", cluster.entry_ro_port)
    for node in cluster.nodes:
        living = processes.member_processes(cluster, node.name)
        if living.agent is None:
            problems += _port_conflict(f"{node.name}'s REST API", node.rest_port)
        if living.agent is None and living.postmaster is None and living.guard is None:
            problems += _port_conflict(f"{node.name}'s PostgreSQL", node.port)
    if problems:
        raise Refused(
            "; ".join(problems)
            + ": stop those processes, or create the cluster with --entry-port 0 --port-base 0 "
            "(any free ports)",
            "port_in_use",
        )


def _port_conflict(what: str, port: int) -> list[str]:
    if free_ports.is_free(port):
        return []
    owner = free_ports.owner_of(port) or "an unknown process"
    return [f"port {port} for {what} is in use by {owner}"]


def _choose_ports(
    count: int, requested: int | None, default: int, option: str, taken: set[int]
) -> list[int]:
    first = default if requested is None else requested
    if not 0 <= first <= 65535 - count:
        raise Refused(f"{option} {first}: expected 0 (any free port) or 1 to {65535 - count}")
    chosen = free_ports.pick_free(count, taken) if first == 0 else list(range(first, first + count))
    twice = taken.intersection(chosen)
    if twice:
        raise Refused(f"{option} {first}: port {min(twice)} would be used twice")
    taken.update(chosen)
    return chosen


def _check_disk(path: Path, count: int) -> None:
    above = next(p for p in (path, *path.parents) if p.exists())
    free = shutil.disk_usage(above).free
    needed = count * _NODE_BYTES_MIN
    if free < needed:
        raise Refused(
            f"{path}: {free >> 20} MB free on the disk, but {count} members need at least "
            f"{needed >> 20} MB: free some space, or choose a directory on another disk",
            "disk_full",
        )
