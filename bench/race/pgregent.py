"""pgregent with etcd, and the configuration file that Patroni gets: once with its usual timing,
and once with the fastest of asynchronous mode."""

import re
import urllib.request
from typing import Any, ClassVar

from bench.damping import NO_DAMPING
from bench.race.competitor import Node
from bench.race.patroni import OnEtcd
from bench.targets.cases import FASTEST_SILENCE_TIMEOUT_S
from bench.timeout import SHORT_TIMEOUT
from tests.rigs.cluster.command import COMMAND

_SHORT_LEASE = re.compile(r"^pgregent_short_lease_standbys\S* (\S+)", re.MULTILINE)
_NO_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Pgregent(OnEtcd):
    name = title = "pgregent"
    settings = ("failover_timeout 1 if synchronous, no damping",)
    timers: ClassVar = NO_DAMPING

    def boot(self, node: Node) -> None:
        self.spawn([*COMMAND, "agent", str(self.file(node))], node.folder)

    def switch_over(self, primary: Node, standby: Node) -> None:
        names = ("--leader", primary.name, "--candidate", standby.name)
        file = str(self.file(standby))
        self.run([*COMMAND, "switchover", *names, "--force", "-c", file], standby.folder)

    def ready(self) -> bool:
        """In asynchronous mode, both standbys must be able to use the short lease."""
        if self.synchronous:
            return True
        if (primary := self.healthy_primary()) is None:
            return False
        url = f"http://{self.rest_address(primary)}/metrics"
        with _NO_PROXY.open(url, timeout=10) as answer:
            found = _SHORT_LEASE.search(answer.read().decode())
        return found is None or float(found[1]) == len(self.nodes) - 1

    def configuration(self, node: Node) -> dict[str, Any]:
        peers = {n.name: self.rest_address(n) for n in self.nodes}
        file = {**super().configuration(node), "pgregent": {"peers": peers}}
        if self.synchronous:
            file["bootstrap"]["dcs"].update(SHORT_TIMEOUT)
        return file

    def file_parameters(self) -> dict[str, str]:
        of_the_agent = ("wal_log_hints", "wal_retrieve_retry_interval")
        return {name: value for name, value in self.parameters.items() if name not in of_the_agent}


class PgregentAtItsFastest(Pgregent):
    """The setting has no effect in synchronous mode."""

    name = "pgregent-fastest"
    title = "pgregent, fastest"
    settings = (
        f"primary_silence_timeout {FASTEST_SILENCE_TIMEOUT_S}",
        "asynchronous only, no damping",
    )
    modes = (False,)
    timers: ClassVar = {**NO_DAMPING, "primary_silence_timeout": FASTEST_SILENCE_TIMEOUT_S}
