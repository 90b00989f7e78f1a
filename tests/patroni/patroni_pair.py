"""Has Patroni create the cluster of tests/rigs/lab_report. pgregent's agents later use its
files."""

from pathlib import Path

from tests.rigs import preloaded
from tests.rigs.cluster.command import run_command
from tests.rigs.cluster.configured import ConfiguredCluster, Dcs
from tests.rigs.cluster.pair import Pair
from tests.rigs.waiting import until


class PatroniPair(Pair):
    """Two members that start under Patroni. Clients list both servers instead of using a proxy."""

    def __init__(self, bin_dir: Path, *, dcs: Dcs = "zookeeper") -> None:
        super().__init__(bin_dir, dcs=dcs)
        # Patroni reacts sooner than with the files' timers, and still waits long for its DCS.
        self.dynamic = {"ttl": 20, "loop_wait": 1, "retry_timeout": 9}

    def _start_members(self) -> None:
        self.run_under_patroni(*self.names)

    def run_under_patroni(self, leader: str, standby: str) -> None:
        """Start Patroni on both hosts, and wait until commits wait for the standby."""
        self.start_patroni(leader)
        self.wait_leader(leader)
        self.start_patroni(standby)
        wanted = {leader: ("leader", "running"), standby: ("sync_standby", "streaming")}
        until(f"{standby} streams", lambda: self._seen_by(leader) == wanted, every=0.3)

    def wait_leader(self, name: str) -> None:
        """Wait until Patroni says that this member leads and runs."""
        wanted = ("leader", "running")
        until(f"{name} leads", lambda: self._seen_by(name).get(name) == wanted, every=0.3)

    def _seen_by(self, leader: str) -> dict[str, tuple[str, str]]:
        """Return each member's role and state, if this member leads an initialized cluster."""
        if self.patroni_key("leader") != leader or not self.patroni_key("initialize"):
            return {}
        members = self.get(leader, "/cluster")[1].get("members", [])
        return {m["name"]: (m["role"], m["state"]) for m in members}

    def stop_patroni(self) -> None:
        """Stop Patroni on both hosts, and wait until its keys are gone, too."""
        self.stop(*self.names)
        keys = ("leader", *(f"members/{name}" for name in self.names))
        until("Patroni's keys go", lambda: not any(map(self.patroni_key, keys)))

    def patronictl(self, *arguments: str) -> str:
        """Run patronictl, assert that it succeeds, and return its output."""
        file = str(self.file(self.names[0]))
        done = run_command(*preloaded.PATRONICTL, "-c", file, *arguments)
        assert done.code == 0, done.message
        return done.out


def done(cluster: ConfiguredCluster, command: str, name: str) -> str:
    """Run `pgregent adopt` or `release` on a member's host; it must succeed. Return its output."""
    ended = cluster.on_host(name, command)
    assert ended.code == 0, ended.message
    return ended.out
