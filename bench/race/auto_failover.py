"""pg_auto_failover, whose monitor is never killed."""

from collections.abc import Mapping, Sequence

from bench.race.competitor import HOST, Competitor, Node
from bench.race.packages import Packages
from tests.rigs.chaos.net import Host
from tests.rigs.cluster.plain import own
from tests.rigs.ports import free_port

_LOGIN = "user=autoctl_node dbname=pg_auto_failover"
# Agents report every second. The old primary stops before its successor is promoted.
MONITOR = {
    "health_check_period": "500ms",
    "health_check_timeout": "1s",
    "health_check_max_retries": "1",
    "health_check_retry_delay": "100ms",
    "node_considered_unhealthy_timeout": "3s",
    "primary_demote_timeout": "1s",
}
PARTITION_S = 2


class AutoFailover(Competitor):
    name = "pg_auto_failover"
    title = "pg_auto_failover"
    settings = (
        f"2.0, node_considered_unhealthy_timeout {MONITOR['node_considered_unhealthy_timeout']},",
        f"primary_demote_timeout {MONITOR['primary_demote_timeout']},",
        f"network_partition_timeout {PARTITION_S}",
    )
    packages = ("pg-auto-failover-cli", "postgresql-15-auto-failover")
    runs_on_hosts = False  # Where its only monitor is would decide the result.

    def __init__(
        self,
        packages: Packages,
        synchronous: bool,
        parameters: Mapping[str, str] | None = None,
        hosts: Sequence[Host] = (),
    ) -> None:
        super().__init__(packages, synchronous, parameters, hosts)
        self._monitor = Node("monitor", self.base / "monitor", free_port())
        self._monitor.folder.mkdir()
        own(self._monitor.folder)
        self._uri = f"postgres://autoctl_node@{HOST}:{self._monitor.port}/pg_auto_failover"

    def start(self) -> None:
        self._create("monitor", self._monitor)
        with (self._monitor.data_dir / "postgresql.conf").open("a") as file:
            file.writelines(f"pgautofailover.{k} = '{v}'\n" for k, v in MONITOR.items())
        self.boot(self._monitor)
        answers = lambda: self.run_query(self._monitor, "SELECT 1", _LOGIN)  # noqa: E731
        self.wait_for("the monitor answers", answers)
        self.initdb(self.nodes[0])
        for node in self.nodes:
            quorum = str(self.synchronous).lower()
            own_name = (
                "--name",
                node.name,
                "--pghost",
                str(self.base),
                "--listen",
                HOST,
                "--replication-quorum",
                quorum,
            )
            self._create("postgres", node, *own_name, "--monitor", self._uri)
            setting = ("timeout.network_partition_timeout", str(PARTITION_S))
            self._tool("config", "set", "--pgdata", str(node.data_dir), *setting, on=node)
            self.boot(node)

    def _create(self, kind: str, node: Node, *more: str) -> None:
        """Create a node. Without --hostname, pg_autoctl would contact a server on the internet."""
        place = ("--pgdata", str(node.data_dir), "--pgport", str(node.port), "--hostname", HOST)
        pg_ctl = ("--pgctl", str(self.bin_dir / "pg_ctl"))
        self._tool("create", kind, *place, *pg_ctl, "--auth", "trust", "--no-ssl", *more, on=node)

    def _tool(self, *arguments: str, on: Node) -> None:
        self.run(["pg_autoctl", *arguments], on.folder)

    def boot(self, node: Node) -> None:
        self.spawn(["pg_autoctl", "run", "--pgdata", str(node.data_dir)], node.folder)

    def switch_over(self, primary: Node, standby: Node) -> None:
        self._tool("perform", "switchover", "--pgdata", str(standby.data_dir), on=standby)

    def ready(self) -> bool:
        return self._states() == ["primary", "secondary", "secondary"]

    def _states(self) -> list[str]:
        query = "SELECT reportedstate::text FROM pgautofailover.node ORDER BY 1"
        return sorted(state for (state,) in self.run_query(self._monitor, query, _LOGIN))
