"""Simulates the DCS, which stores the register by compare-and-swap (CAS), and the members' keys.
Its replies can be late or lost."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pgregent.core.effects import WriteRegister
from pgregent.core.errors import Unavailable
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from tests.rigs.sim.world import Work, World

if TYPE_CHECKING:
    from tests.rigs.sim.invariants import Checker

TIMEOUT = 1.2


@dataclass
class FakeDcs:
    """Simulates a linearizable DCS that can be unavailable to all members, or cut off from one."""

    world: World
    checker: Checker

    def __post_init__(self) -> None:
        self.register: Register | None = None
        self.members: dict[str, Record] = {}
        self.away = False
        self.full = False
        """If true, the DCS answers reads and refuses all writes."""
        self.puts = 0
        self.in_flight = 0
        self.slow: dict[str, float] = {}
        """Each request and reply of these members takes up to this many additional seconds."""
        self.lands_in: float | None = None
        """If set, the next CAS gets no reply, and reaches the DCS after this many seconds."""
        self.past: deque[Register] = deque(maxlen=40)
        """These are the register's previous values, to which a fault can set the DCS back."""
        self.misled: dict[str, Register] = {}
        """This maps each member that is pointed at another cluster's DCS to the register there."""
        self.lives = 1
        self.watchers: dict[str, Callable[[], None]] = {}

    def _reachable(self, member: str) -> bool:
        return not self.away and self.world.net.open("dcs", member, "dcs")

    def _way(self, member: str) -> float:
        lasts, slow = self.world.between(0.0005, 0.01), self.slow.get(member)
        return lasts + slow * self.world.random.random() if slow else lasts

    def read(self, member: str) -> Work:
        """Return the register and the members' records as of one moment during the request."""
        there, back = self._way(member), self._way(member)
        yield min(there, TIMEOUT)
        if there > TIMEOUT or not self._reachable(member):
            yield TIMEOUT if self.world.chance(0.5) else 0.01
            raise Unavailable("dcs", "no reply")
        if member in self.misled:
            return self.misled[member], ()
        found = self.register, tuple(self.members.values())
        yield min(back, TIMEOUT)
        if there + back > TIMEOUT or not self.world.net.open("dcs", "dcs", member):
            yield TIMEOUT
            raise Unavailable("dcs", "no reply")
        return found

    def cas(self, member: str, write: WriteRegister) -> Work:
        """Write the register by compare-and-swap, and return whether it was stored. None means that
        the outcome is unknown: the write may be stored now, later or never."""
        there, back = self._way(member), self._way(member)
        yield min(there, 0.01)
        if not self._reachable(member) or self.world.chance(self.world.rates.cas_fails):
            self.world.hit("a CAS fails")
            yield self.world.between(0.0, TIMEOUT)
            raise Unavailable("dcs", "refused")
        if self.full:
            return None
        if member in self.misled:
            # As agent/dcs_link.py: it has no version of what another cluster wrote.
            return False
        if self.lands_in is not None:
            self._send(write, self.lands_in)
            self.lands_in = None
            yield TIMEOUT
            return None
        if there > 0.01:
            return (yield from self._slowly(member, write, there, back))
        if self.world.chance(self.world.rates.cas_unknown):
            self.world.hit("a CAS is unknown")
            fate = self.world.random.choice(("now", "later", "never"))
            if fate != "never":
                self._send(write, 0.0 if fate == "now" else self.world.between(0.01, 8.0))
            yield self.world.between(0.0, TIMEOUT)
            return None
        stored = self.apply(write)
        yield min(back, TIMEOUT)
        if back > TIMEOUT or not self.world.net.open("dcs", "dcs", member):
            yield TIMEOUT
            return None
        return stored

    def _slowly(self, member: str, write: WriteRegister, there: float, back: float) -> Work:
        """Send a delayed write, which can be stored even after its sender has stopped waiting."""
        landed = self._send(write, there)
        yield min(there + back, TIMEOUT)
        if there + back > TIMEOUT or not self.world.net.open("dcs", "dcs", member):
            self.world.hit("a CAS is late")
            return None
        return landed[0] if landed else None

    def _send(self, write: WriteRegister, delay: float) -> list[bool]:
        """Apply the write after `delay`, unless the DCS is down or has lost its data by then.
        Return a list to which the result will be appended."""
        self.in_flight += 1
        landed: list[bool] = []
        self.world.call(delay, None, self._land, write, self.lives, landed)
        return landed

    def _land(self, write: WriteRegister, life: int, landed: list[bool]) -> None:
        self.in_flight -= 1
        if life == self.lives and not self.away:
            landed.append(self.apply(write))

    def apply(self, write: WriteRegister) -> bool:
        if (self.register.seq if self.register else 0) != write.expected:
            return False
        self.checker.registered(self.register, write.register)
        if self.register is not None:
            self.past.append(self.register)
        self.register = write.register
        self.tell()
        return True

    def forget(self, shown: Register | None = None) -> None:
        """Lose the members' keys, and either lose the register or set it back to `shown`."""
        self.checker.forgets()
        # Sessions and connections end with it, and what was under way in them.
        self.lives += 1
        self.register, self.members = shown, {}
        self.tell()

    def put(self, member: str, record: Record, if_absent: bool = False) -> Work:
        """Store a member's record. Return why that failed or may have failed, or "" on success."""
        yield self.world.between(0.0005, 0.01)
        if self.full or not self._reachable(member):
            # However slow the world is, the agent gives a call up after TIMEOUT.
            yield 0.0 if self.full else min(self.world.between(0.0, TIMEOUT), TIMEOUT)
            return "database space exceeded" if self.full else "no reply"
        if member not in self.misled and not (if_absent and member in self.members):
            self.members[member] = record
            self.puts += 1
            self.tell()
        return "" if self.world.net.open("dcs", "dcs", member) else "no reply"

    def remove(self, member: str, name: str) -> Work:
        yield self.world.between(0.0005, 0.01)
        if self._reachable(member) and member not in self.misled:
            self.members.pop(name, None)
            self.tell()

    def tell(self) -> None:
        """Notify the watchers of a change."""
        for member, wake in self.watchers.items():
            if self._reachable(member):
                wake()
