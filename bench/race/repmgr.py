"""repmgr with a repmgrd on each node. A dead primary comes back only by `repmgr node rejoin`, which
the race runs at once, as an operator's script would."""

import signal
from collections.abc import Mapping, Sequence

from bench.race.competitor import Competitor, Node, write
from bench.race.packages import Packages
from tests.rigs.chaos.net import Host
from tests.rigs.cluster.processes import alive, belonging_to, send

_LOGIN = "user=repmgr dbname=repmgr"
_REGISTERED = "SELECT node_id, upstream_node_id FROM repmgr.nodes WHERE active ORDER BY node_id"
_CONFIGURATION = """\
node_id={id}
node_name='{name}'
conninfo='{conninfo} connect_timeout=2'
data_directory='{data_dir}'
pg_bindir='{bin_dir}'
failover=automatic
promote_command='{repmgr} standby promote'
follow_command='{repmgr} standby follow --upstream-node-id=%n'
service_start_command='{pg_ctl} -o "-p {port}" start'
service_stop_command='{pg_ctl} -m fast stop'
service_restart_command='{pg_ctl} -m fast restart'
service_reload_command='{pg_ctl} reload'
monitor_interval_secs=1
reconnect_attempts=1
reconnect_interval=1
promote_check_interval=1
"""
# All nodes are on this machine, and repmgr reaches the others by ssh.
_SSH = """\
#!/bin/sh
while :; do
    case $1 in
    -o) shift 2 ;;
    -*) shift ;;
    *) break ;;
    esac
done
shift
exec sh -c "$*"
"""


class Repmgr(Competitor):
    name = title = "repmgr"
    settings = (
        "version 5.3, monitor_interval_secs 1,",
        "reconnect_attempts 1, reconnect_interval 1",
    )
    packages = ("repmgr-common", "postgresql-15-repmgr")
    faults_on_one_host = ("switchover",)  # It needs ssh.

    def __init__(
        self,
        packages: Packages,
        synchronous: bool,
        parameters: Mapping[str, str] | None = None,
        hosts: Sequence[Host] = (),
    ) -> None:
        super().__init__(packages, synchronous, parameters, hosts)
        write(self.base / "ssh", _SSH).chmod(0o700)
        self.environment["PATH"] = f"{self.base}:{packages.path}"

    def start(self) -> None:
        first, *others = self.nodes
        for node in self.nodes:
            self._configure(node)
        self.initdb(first, shared_preload_libraries="repmgr")
        self._start_postgres(first)
        self.run_query(first, "CREATE ROLE repmgr SUPERUSER LOGIN")
        self.run_query(first, "CREATE DATABASE repmgr OWNER repmgr")
        self._repmgr(first, "primary", "register")
        for node in others:
            source = ("-h", first.address, "-p", str(first.port), "-U", "repmgr", "-d", "repmgr")
            self._repmgr(node, *source, "standby", "clone", "--fast-checkpoint")
            self._start_postgres(node)
            self._repmgr(node, "standby", "register", "--wait-sync")
        for node in self.nodes:
            self._start_repmgrd(node)
        if self.synchronous:
            self._enable_synchronous_commit()

    def ready(self) -> bool:
        return all(map(self._has_current_records, self.nodes))

    def _has_current_records(self, node: Node) -> bool:
        """Return whether the node's copy of repmgr's records has all nodes, and their primary."""
        writable = self.writable()
        primary = self.nodes.index(writable[0]) + 1 if len(writable) == 1 else 0
        expected = [(i, None if i == primary else primary) for i in range(1, len(self.nodes) + 1)]
        return self.run_query(node, _REGISTERED, _LOGIN) == expected

    def _enable_synchronous_commit(self) -> None:
        """Have each server, once it is the primary, wait for one of the others."""
        names = ", ".join(node.name for node in self.nodes)
        for node in self.nodes:
            with (node.data_dir / "postgresql.conf").open("a") as file:
                file.write(f"synchronous_standby_names = 'ANY 1 ({names})'\n")
            self.run_query(node, "SELECT pg_reload_conf()")

    def _configure(self, node: Node) -> None:
        file = node.folder / "repmgr.conf"
        log = node.folder / "postgresql.log"
        text = _CONFIGURATION.format(
            id=self.nodes.index(node) + 1,
            name=node.name,
            conninfo=_conninfo(node),
            data_dir=node.data_dir,
            bin_dir=self.bin_dir,
            repmgr=f"{self.bin_dir}/repmgr -f {file}",
            pg_ctl=f"{self.bin_dir}/pg_ctl -w -D {node.data_dir} -l {log}",
            port=node.port,
        )
        write(file, text)

    def _repmgr(self, node: Node, *arguments: str) -> None:
        tool = [str(self.bin_dir / "repmgr"), "-f", str(node.folder / "repmgr.conf")]
        self.run([*tool, *arguments], node.folder)

    def _start_postgres(self, node: Node) -> None:
        self._repmgr(node, "node", "service", "--action=start")

    def _start_repmgrd(self, node: Node) -> None:
        file = str(node.folder / "repmgr.conf")
        options = ("--no-pid-file", "--daemonize=false")
        self.spawn([str(self.bin_dir / "repmgrd"), "-f", file, *options], node.folder)

    def boot(self, node: Node) -> None:
        """Make the node follow the new primary. repmgr's and pg_rewind's documentation require a
        clean shutdown of the node, here by single-user mode, and a checkpoint on the new
        primary. A repmgrd that read its node's old record would fail over alone, and a standby
        that has not left the node yet would stay with it."""
        repmgrd = belonging_to(node.folder) - self.postgres_of(node)
        send(repmgrd, signal.SIGTERM)
        self.wait_for("repmgrd ends", lambda: not any(map(alive, repmgrd)))
        self.remove_lock_files(node)
        self.run(
            [str(self.bin_dir / "postgres"), "--single", "-D", str(node.data_dir)], node.folder
        )
        (primary,) = self.writable()
        (other,) = (each for each in self.nodes if each not in (node, primary))
        follows = (self.nodes.index(other) + 1, self.nodes.index(primary) + 1)
        self.wait_for(
            "the other standby follows the new primary",
            lambda: follows in self.run_query(primary, _REGISTERED, _LOGIN),
            every=0.05,
        )
        self.run_query(primary, "CHECKPOINT")
        self._repmgr(node, "node", "rejoin", "-d", _conninfo(primary), "--force-rewind")
        self.wait_for("the node has its new record", lambda: self._has_current_records(node), 0.05)
        self._start_repmgrd(node)

    def repair(self, node: Node) -> None:
        if not self.postgres_of(node):
            self.boot(node)

    def switch_over(self, primary: Node, standby: Node) -> None:
        self._repmgr(standby, "standby", "switchover", "--siblings-follow")


def _conninfo(node: Node) -> str:
    return f"host={node.address} port={node.port} {_LOGIN}"
