"""Injects two failures milliseconds apart, the second while a standby switches to the new
primary."""

import re
import time
from contextlib import ExitStack
from pathlib import Path

from pgregent.common.adapters.faults import frozen
from tests.rigs.chaos.nemesis import AGENT_START_S, Nemesis, are_gone
from tests.rigs.waiting import until

_SEGMENT = re.compile(r"([0-9A-F]{8})[0-9A-F]{16}")
_TURNS_WITHIN_S = 10.0
_POLL_S = 0.001


class DoubleStrike(Nemesis):
    """Kills the primary's PostgreSQL. As soon as a standby has begun the new timeline, suspends its
    walreceiver and kills the node of the first other standby, which is the new primary if there are
    three members. That node stays down until the fault is healed."""

    name = "double-strike"
    allowance_s = AGENT_START_S

    def strike(self) -> None:
        names = self.standbys()
        before = {name: self._newest_timeline(name) for name in names}
        self.kill(self.primary, self.cluster.postgres_processes(self.primary))
        with ExitStack() as held:
            turning = self._hold(before, held)
            second = next((n for n in names if n != turning), self.primary)
            if turning:
                self._kill(second)
        what = f"and {second} while {turning} turned" if turning else "and nobody turned to another"
        self.description = f"{self.name}: PostgreSQL of {self.primary}, {what}"

    def _hold(self, before: dict[str, int], held: ExitStack) -> str:
        """Suspend the walreceiver of the first standby that begins a newer timeline. Return that
        standby's name, or "" if none does in time."""
        end = time.monotonic() + _TURNS_WITHIN_S
        while time.monotonic() < end:
            for name, timeline in before.items():
                if self._newest_timeline(name) > timeline and (found := self._receivers(name)):
                    held.enter_context(frozen(found))
                    return name
            time.sleep(_POLL_S)
        return ""

    def _kill(self, name: str) -> None:
        pids = self.cluster.all_processes_of(name)
        self.cluster.services.down.add(name)
        self.undo.callback(self.cluster.services.down.discard, name)
        self.kill(name, pids)
        until(f"{name} is gone", lambda: are_gone(pids))

    def _newest_timeline(self, name: str) -> int:
        wal = self.cluster.members[name].data_dir / "pg_wal"
        found = (_SEGMENT.fullmatch(path.name) for path in wal.iterdir())
        return max((int(match[1], 16) for match in found if match), default=0)

    def _receivers(self, name: str) -> set[int]:
        return {p for p in self.cluster.postgres_processes(name) if b"walreceiver" in _title(p)}


def _title(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""
