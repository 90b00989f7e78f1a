"""Injects faults into a cluster of `pgregent up`: all processes are local, the DCS is a file."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, dataclass

from pgregent.adapters.faults import frozen, kill_at_once, locked, victims
from pgregent.api.client import Statuses
from pgregent.core.errors import Unavailable
from pgregent.up import processes
from pgregent.up.cluster_dir import ClusterDir


@dataclass(frozen=True, slots=True)
class LocalCluster:
    """See rounds.Cluster."""

    directory: ClusterDir
    statuses: Callable[[], Statuses]
    switch_over: Callable[[str], None]
    """Asks the named primary to switch over."""
    reset_damping: Callable[[], None]

    def check(self) -> None:
        """Raise Unavailable unless `pgregent up` is running to restart what a drill kills."""
        if processes.up_pid(self.directory) is None:
            raise Unavailable(
                "up",
                f"not running for {self.directory.path}, so nothing would restart what a drill "
                f"kills: run `pgregent up {self.directory.path}` in another terminal",
            )

    def inject(self, what: str, member: str) -> AbstractContextManager[object]:
        """See rounds.Cluster."""
        match what:
            case "switchover":
                self.switch_over(member)
            case "dcs":
                return locked(self.directory.dcs_file)
            case "freeze":
                return frozen(self._pids("node", member))
            case _:
                kill_at_once(self._pids(what, member))
        return nullcontext()

    def _pids(self, what: str, member: str) -> list[int]:
        return victims(what, asdict(processes.member_processes(self.directory, member)))
