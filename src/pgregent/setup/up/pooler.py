"""The PgBouncer of `up --pooler`: its port, its files and its two processes.

DIR/pooler/{pgbouncer.ini,custom.ini,userlist.txt,run/}

PgBouncer works in run/ and has only relative paths, so its user need not be able to enter DIR.
"""

import os
import pwd
import shutil
from dataclasses import replace

from pgregent.core.errors import Refused
from pgregent.entry.pgbouncer import Pooler, render
from pgregent.operations.client import cluster_processes as processes
from pgregent.operations.client.cluster_dir import APP, HOST, SUPERUSER, ClusterDir, write_file
from pgregent.postgres.programs.installation import service_owner
from pgregent.setup.up import free_ports
from pgregent.setup.up.supervise import ProcessSpec

_SYSTEM_PATH = "/usr/local/sbin:/usr/sbin"
_INCLUDE = """
; `pgregent up` overwrites this file. Put your settings into custom.ini.
%include ../custom.ini
"""


def find_pgbouncer() -> str:
    """Return the path of PgBouncer's program. Raises Refused."""
    found = shutil.which("pgbouncer") or shutil.which("pgbouncer", path=_SYSTEM_PATH)
    if found is None:
        raise Refused(
            "--pooler: PgBouncer is not installed: run `apt-get install pgbouncer` or `dnf install "
            "pgbouncer`, or put the program pgbouncer on PATH"
        )
    return os.path.abspath(found)


def plan_pooler(cluster: ClusterDir, wanted: bool) -> ClusterDir:
    """Return the cluster with the pooler's port for this run. A pooler that an earlier `up` has
    left running is kept. Raises Refused."""
    if cluster.pooler_port and any(processes.pooler_pids(cluster).values()):
        return cluster
    if not wanted:
        return replace(cluster, pooler_port=None)
    find_pgbouncer()
    taken = {cluster.entry_port, cluster.entry_ro_port}
    taken.update(port for node in cluster.nodes for port in (node.port, node.rest_port))
    port = cluster.pooler_port or cluster.entry_ro_port + 1
    if port in taken or port > 65535 or not free_ports.is_free(port):
        (port,) = free_ports.pick_free(1, taken)
    return replace(cluster, pooler_port=port)


def write_pooler_files(cluster: ClusterDir, port: int) -> None:
    """Write PgBouncer's configuration. It looks up roles other than `up`'s own in PostgreSQL."""
    folder = cluster.pooler_dir
    owner = service_owner()
    folder.mkdir(exist_ok=True)
    folder.chmod(0o711)
    (folder / "run").mkdir(mode=0o700, exist_ok=True)
    hold = cluster.hold_timeout
    users = "../userlist.txt"
    pooler = Pooler(
        listen=HOST,
        port=port,
        socket_dir=".",
        entry_host=HOST,
        entry_port=cluster.entry_port,
        hold_timeout=hold,
        auth_file=users,
        auth_user=SUPERUSER,
    )
    write_file(folder / "pgbouncer.ini", render(pooler) + _INCLUDE, 0o644)
    if not (folder / "custom.ini").exists():
        write_file(folder / "custom.ini", "; Your settings for the section [pgbouncer].\n", 0o644)
    app, superuser = (cluster.secret(name).replace('"', '""') for name in (APP, "superuser"))
    write_file(folder / "userlist.txt", f'"{APP}" "{app}"\n"{SUPERUSER}" "{superuser}"\n')
    if owner is not None:
        for name in ("run", "userlist.txt"):
            os.chown(folder / name, owner.uid, owner.gid)


def pooler_specs(cluster: ClusterDir, program: tuple[str, ...]) -> list[ProcessSpec]:
    """Return the watcher and PgBouncer; nothing if the cluster runs without a pooler."""
    if cluster.pooler_port is None:
        return []
    run = cluster.pooler_dir / "run"
    logs = cluster.path / "log"
    owner = service_owner()
    files = (str(cluster.agent_file(node.name)) for node in cluster.nodes)
    options = "--port", str(cluster.pooler_port), "--socket-dir", str(run), "--name", "pgbouncer"
    watch = (*program, "pgbouncer", "watch", *files, *options)
    user = ("-u", pwd.getpwuid(owner.uid).pw_name) if owner is not None else ()
    serve = (find_pgbouncer(), *user, "../pgbouncer.ini")
    return [
        ProcessSpec(
            name="watcher", argv=watch, log=logs / "watcher.log", lock=cluster.watcher_lock
        ),
        ProcessSpec(
            name="pooler",
            argv=serve,
            log=logs / "pgbouncer.log",
            lock=cluster.pooler_lock,
            cwd=run,
            blocks_sigint=False,
        ),
    ]
