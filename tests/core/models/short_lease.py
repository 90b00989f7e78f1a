"""Models the short lease (core/fencing/short_lease.py) in discrete time.

Node a is an asynchronous primary, and b a standby. If b is elected before the lease of lease.py has
expired, a's guard must have suspended PostgreSQL, and must never resume it.

What the model leaves out, and why that is safe:

* Times are ages in ticks, as in lease.py. The long lease never expires here.
* Other standbys matter only through the guard and the register. So while a has promised b nothing,
  it may send its guard any command, and it may write the register at any time.
* a knows at once which heartbeat b has received last. A late reply would give it less time.
* A read of the DCS takes no time. A late reply would end a promise later.
* A heartbeat echoes one that b has sent at that very moment, which gives b the most time.
"""

from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple


class Bug(Enum):
    """Bugs that are injected into the model, which must find each."""

    NONE = auto()
    PROMISED_BEFORE_THE_GUARD_CONFIRMS = auto()
    CONFIRMED_BY_AN_EARLIER_REPLY = auto()
    RENEWED_WITHOUT_THIS_STANDBY = auto()
    RENEWED_BY_A_SEALED_STANDBY = auto()
    REVOKED_BEFORE_THE_WRITE_SUCCEEDS = auto()
    REVOKED_BY_AN_ELECTION = auto()
    EXPIRED_WITHOUT_A_READ = auto()
    FORGOTTEN_BY_THE_NEXT_AGENT = auto()
    USED_AFTER_ANOTHER_WRITE = auto()
    USED_AFTER_IT_HAS_EXPIRED = auto()
    EXPIRY_COUNTED_FROM_THE_RECEIPT = auto()
    COUNTED_FROM_THE_PROMISE = auto()
    ELECTED_TOO_EARLY = auto()


NONE = -1
NEVER = 99


class State(NamedTuple):
    # the register, and the seq of the last copy without an election that a has seen
    seq: int = 0
    electing: bool = False
    known: int = 0
    # a's agent
    promised: int = NONE  # the age of its last promise to b
    confirmed: bool = False  # the guard has confirmed a time since the last NEVER was sent
    commands: tuple[int, ...] = ()  # ticks until the suspension, on their way to the guard
    # a's guard
    left: int = NEVER
    # the heartbeat on its way: its age, and the seq that it promises a short lease for
    beat: tuple[int, int] | None = None
    # b
    granted: int = NEVER  # the age of the last heartbeat that it received before it sealed
    heard: int = NEVER  # ticks since then
    promise: tuple[int, int] | None = None  # seq and age
    sealed: bool = False
    in_time: bool = False  # it saw the election before the promise had expired
    elected: bool = False


Step = tuple[str, State]


class ShortLease:
    """`lease`: ticks of the short lease; `valid`: of a promise; `writes`: the highest seq."""

    initial = State()

    def __init__(
        self, bug: Bug = Bug.NONE, *, lease: int = 2, valid: int = 2, writes: int = 3
    ) -> None:
        self.bug, self.lease, self.valid, self.writes = bug, lease, valid, writes
        self.old = max(lease, valid)

    def broken(self, s: State) -> str | None:
        return "acknowledges commits that the new primary lacks" if s.elected and s.left else None

    def actions(self, s: State) -> Iterator[Step]:
        yield "time goes on", self.later(s)
        yield from self.guard(s)
        yield from self.primary(s)
        yield from self.register(s)
        yield from self.standby(s)

    def later(self, s: State) -> State:
        def older(age: int) -> int:
            return age if age in (NONE, NEVER) else min(age + 1, self.old)

        def less(ticks: int) -> int:
            return ticks if ticks == NEVER else max(0, ticks - 1)

        return s._replace(
            promised=older(s.promised),
            commands=tuple(map(less, s.commands)),
            left=less(s.left),
            beat=s.beat and (older(s.beat[0]), s.beat[1]),
            granted=older(s.granted),
            heard=older(s.heard),
            promise=s.promise and (s.promise[0], older(s.promise[1])),
        )

    def guard(self, s: State) -> Iterator[Step]:
        if s.commands:
            first, *rest = s.commands
            is_last = not rest or self.bug is Bug.CONFIRMED_BY_AN_EARLIER_REPLY
            confirmed = s.confirmed or (first != NEVER and is_last)
            after = s._replace(left=first, commands=tuple(rest), confirmed=confirmed)
            yield "the guard gets a command", after

    def primary(self, s: State) -> Iterator[Step]:
        free = s.promised == NONE
        if len(s.commands) < 2:
            if free:
                lifted = s._replace(commands=(*s.commands, NEVER), confirmed=False)
                yield "a ends the short lease", lifted
            if free or self.bug is Bug.RENEWED_WITHOUT_THIS_STANDBY:
                yield "another standby renews it", s._replace(commands=(*s.commands, self.lease))
            if s.granted < self.lease:
                yield "b renews it", s._replace(commands=(*s.commands, self.lease - s.granted))
        yield "a sends a heartbeat", s._replace(beat=(0, NONE))
        if s.confirmed or self.bug is Bug.PROMISED_BEFORE_THE_GUARD_CONFIRMS:
            yield "a sends a promise", s._replace(beat=(0, s.known), promised=0)
        no_election = not s.electing and not s.elected
        if s.promised >= self.valid and (no_election or self.bug is Bug.EXPIRED_WITHOUT_A_READ):
            yield "a reads the register, and the promise has expired", s._replace(promised=NONE)
        if s.seq != s.known and (no_election or self.bug is Bug.REVOKED_BY_AN_ELECTION):
            yield "a sees a newer register", s._replace(known=s.seq, promised=NONE)
        if self.bug is Bug.REVOKED_BEFORE_THE_WRITE_SUCCEEDS:
            yield "a begins to write the register", s._replace(promised=NONE)
        inherited = NONE if self.bug is Bug.FORGOTTEN_BY_THE_NEXT_AGENT else 0
        yield "a gets a new agent", s._replace(promised=inherited, confirmed=False, commands=())

    def register(self, s: State) -> Iterator[Step]:
        if s.seq == self.writes or s.elected:
            return
        written = s._replace(seq=s.seq + 1, electing=False, sealed=False, in_time=False)
        yield "a cancels the election" if s.electing else "a writes the register", written
        if not s.electing:
            yield "an election begins", written._replace(electing=True)

    def standby(self, s: State) -> Iterator[Step]:
        if s.beat is not None:
            yield "b receives the heartbeat", self.received(s, *s.beat)
        if s.electing and not s.sealed:
            in_time = s.promise is not None and s.promise[1] < self.valid
            in_time = in_time or self.bug is Bug.USED_AFTER_IT_HAS_EXPIRED
            yield "b sees the election", s._replace(sealed=True, in_time=in_time)
        if s.sealed and s.in_time and s.promise is not None:
            follows = s.promise[0] == s.seq - 1 or self.bug is Bug.USED_AFTER_ANOTHER_WRITE
            waited = s.promise[1] if self.bug is Bug.COUNTED_FROM_THE_PROMISE else s.heard
            if follows and waited >= self.lease - (self.bug is Bug.ELECTED_TOO_EARLY):
                yield "b is elected", s._replace(elected=True)

    def received(self, s: State, age: int, seq: int) -> State:
        s = s._replace(beat=None)
        if s.sealed:
            return s._replace(granted=age) if self.bug is Bug.RENEWED_BY_A_SEALED_STANDBY else s
        since = 0 if self.bug is Bug.EXPIRY_COUNTED_FROM_THE_RECEIPT else age
        return s._replace(granted=age, heard=0, promise=s.promise if seq == NONE else (seq, since))
