"""Models a major upgrade (core/upgrade, upgrade/steps/directories.py).

Each member acts on the register that it has read last, one step of its directories at a time. A
host or an agent may die between any two steps. No reply to a CAS is ever received, and the commit
may land late. Elections are taken from election.py: the winner has all acknowledged commits.
"""

from collections.abc import Iterator
from enum import Enum, IntEnum, auto
from typing import Any, NamedTuple


class Bug(Enum):
    """Bugs that are injected into the model, which must find each."""

    NONE = auto()
    COPY_BEFORE_THE_LAST_CHECKPOINT = auto()
    COMMIT_WITHOUT_A_STANDBY = auto()
    COMMIT_SURVIVES_OTHER_WRITES = auto()
    REVERTED_BEFORE_THE_CANCELLATION_IS_STORED = auto()
    INSTALLED_BEFORE_THE_COMMIT = auto()
    INSTALLED_UNDER_A_RUNNING_SERVER = auto()
    FILES_TOUCHED_BEFORE_THE_MARK = auto()
    OLD_DIRECTORY_STARTED_WITH_NEW_PROGRAMS = auto()
    NEXT_AGENT_DOES_NOT_CANCEL = auto()
    RENAMES_NOT_RESUMED = auto()


Phase = IntEnum("Phase", "NONE PREPARING UPGRADING CANCELLED COMMITTED")
Data = IntEnum("Data", "OLD DISABLED MOVED NEW")
"""The data directory: the old cluster, that without pg_control, none, the new cluster."""
Server = IntEnum("Server", "STOPPED STANDBY PRIMARY")
PENDING = (Phase.PREPARING, Phase.UPGRADING)
NO_CLUSTER = -1


class Register(NamedTuple):
    phase: Phase = Phase.NONE
    primary: int = 0
    electing: bool = False
    checkpoint: int = 0
    """How many commits the old primary had at its shutdown."""
    members: frozenset[int] = frozenset()


class Member(NamedTuple):
    server: Server
    seen: Register = Register()
    data: Data = Data.OLD
    rows: int = 0
    """How many commits its table files have; both clusters share these files."""
    linked: int = NO_CLUSTER
    """The value of `rows` when the new cluster was built beside the data directory."""
    complete: bool = False
    marked: bool = False
    upgraded: bool = False
    """It uses the new programs."""
    leads: bool = False
    """Its agent has begun the upgrade, and has not given it up."""


class State(NamedTuple):
    register: Register
    members: tuple[Member, ...]
    writes: int
    elections: int
    acknowledged: int = 0
    late: Register | None = None
    """A commit that is under way. Any other write to the register makes it fail."""


Step = tuple[str, State]


def put(s: State, i: int, **changes: Any) -> State:
    return s._replace(
        members=(*s.members[:i], s.members[i]._replace(**changes), *s.members[i + 1 :])
    )


def broken(s: State) -> str | None:
    r = s.register
    for i, m in enumerate(s.members):
        is_primary = m.server is Server.PRIMARY and m.seen == r and i == r.primary
        if is_primary and m.rows < s.acknowledged:
            return f"n{i} serves without an acknowledged commit"
        if m.server is not Server.STOPPED and m.data is not (Data.NEW if m.upgraded else Data.OLD):
            return f"the server of n{i} runs on files of another version"
        if m.data is Data.MOVED and m.linked != m.rows:
            return f"n{i} installs files that the old version has changed since"
        if m.data is Data.NEW and m.rows < r.checkpoint:
            return f"the new cluster of n{i} lacks commits"
    copies = sum(m.complete or m.data is Data.NEW for m in s.members)
    if r.phase is Phase.COMMITTED and copies < 2:
        return "the new cluster is on fewer than two members"
    return None


def serves(s: State) -> bool:
    """Whether all members run the version that the register names, and nothing is left to do."""
    r = s.register
    return (r.phase not in PENDING and not r.electing) and all(
        m.seen == r
        and m.server is (Server.PRIMARY if i == r.primary else Server.STANDBY)
        and m.upgraded == (r.phase is Phase.COMMITTED)
        and m.linked == NO_CLUSTER
        for i, m in enumerate(s.members)
    )


class Upgrade:
    """All steps of all members; any number of crashes."""

    def __init__(self, bug: Bug = Bug.NONE, *, nodes: int, writes: int, elections: int) -> None:
        self.bug = bug
        members = (Member(Server.PRIMARY), *[Member(Server.STANDBY)] * (nodes - 1))
        self.initial = State(Register(), members, writes, elections)

    def actions(self, s: State) -> Iterator[Step]:
        if s.late is not None:
            yield "the commit lands", s._replace(register=s.late, late=None)
        for i, m in enumerate(s.members):
            for label, after in self.steps(s, i, m):
                yield f"n{i} {label}", after

    def steps(self, s: State, i: int, m: Member) -> Iterator[Step]:
        """The cases are those of core/upgrade/plan.py."""
        r, runs = m.seen, m.server is not Server.STOPPED
        if r != s.register:
            yield "reads the register", put(s, i, seen=s.register)
        if runs:
            yield "stops, or its host dies", put(s, i, server=Server.STOPPED)
        if m.leads:
            yield "aborts, or its agent dies", put(s, i, leads=False)
        early = self.bug is Bug.INSTALLED_BEFORE_THE_COMMIT and m.complete and s.late is not None
        if (r.phase is Phase.COMMITTED or early) and not m.upgraded:
            if not runs or self.bug is Bug.INSTALLED_UNDER_A_RUNNING_SERVER:
                yield from self.installs(s, i, m, keep=early or i in r.members)
            return
        holds = False
        if m.marked and r.phase not in PENDING:
            holds = True
            yield self.reverts(s, i, m)
        elif r.phase in PENDING and i == r.primary:
            holds = True
            yield from self.leads(s, i, m)
        elif r.phase is Phase.UPGRADING and m.server is Server.STANDBY:
            yield from self.copies(s, i, m)
        if runs or not holds:
            yield from self.as_usual(s, i, m)

    def cas(self, s: State, m: Member, label: str, **changes: Any) -> Iterator[Step]:
        if m.seen == s.register:
            late = s.late if self.bug is Bug.COMMIT_SURVIVES_OTHER_WRITES else None
            yield label, s._replace(register=m.seen._replace(**changes), late=late)

    def leads(self, s: State, i: int, m: Member) -> Iterator[Step]:
        if not m.leads:
            if self.bug is not Bug.NEXT_AGENT_DOES_NOT_CANCEL:
                yield from self.cas(s, m, "cancels", phase=Phase.CANCELLED)
            if self.bug is Bug.REVERTED_BEFORE_THE_CANCELLATION_IS_STORED:
                yield self.reverts(s, i, m)
        elif not m.marked and self.bug is not Bug.FILES_TOUCHED_BEFORE_THE_MARK:
            yield "saves the upgrade's id", put(s, i, marked=True)
        elif m.server is not Server.STOPPED:
            pass
        elif m.seen.phase is Phase.PREPARING:
            label = "stores its last checkpoint"
            yield from self.cas(s, m, label, phase=Phase.UPGRADING, checkpoint=m.rows)
        elif m.data is Data.OLD:
            yield "runs pg_upgrade", put(s, i, data=Data.DISABLED, linked=m.rows)
        elif not m.complete:
            yield "syncs the new cluster", put(s, i, complete=True)
        elif m.seen == s.register:
            ready = frozenset(j for j, other in enumerate(s.members) if other.complete)
            if len(ready) > 1 or self.bug is Bug.COMMIT_WITHOUT_A_STANDBY:
                late = m.seen._replace(phase=Phase.COMMITTED, members=ready)
                yield "sends the commit", s._replace(late=late)

    def copies(self, s: State, i: int, m: Member) -> Iterator[Step]:
        replayed = m.rows == m.seen.checkpoint or self.bug is Bug.COPY_BEFORE_THE_LAST_CHECKPOINT
        if m.linked != NO_CLUSTER:
            yield "syncs the new cluster", put(s, i, complete=True)
        elif replayed and s.members[m.seen.primary].linked != NO_CLUSTER:
            yield "links its files", put(s, i, marked=True, linked=m.rows)

    def installs(self, s: State, i: int, m: Member, keep: bool) -> Iterator[Step]:
        if not (keep and m.complete):
            gone = {"linked": NO_CLUSTER, "complete": False, "marked": False}
            yield "changes its programs", put(s, i, upgraded=True, **gone)
        elif m.data is Data.OLD:
            yield "disables pg_control", put(s, i, data=Data.DISABLED)
        elif m.data is Data.DISABLED:
            yield "moves the old directory away", put(s, i, data=Data.MOVED)
        elif self.bug is not Bug.RENAMES_NOT_RESUMED:
            after = put(s, i, data=Data.NEW, linked=NO_CLUSTER, complete=False)
            yield "moves the new directory in", after

    def reverts(self, s: State, i: int, m: Member) -> Step:
        if m.data is Data.DISABLED:
            return "enables pg_control", put(s, i, data=Data.OLD)
        return "removes the new cluster", put(s, i, linked=NO_CLUSTER, complete=False, marked=False)

    def as_usual(self, s: State, i: int, m: Member) -> Iterator[Step]:
        r, primary = m.seen, s.members[m.seen.primary]
        is_primary = i == r.primary and not r.electing
        source = primary.server is Server.PRIMARY and primary.upgraded == m.upgraded
        left = m.upgraded and m.data is Data.OLD
        if left and self.bug is not Bug.OLD_DIRECTORY_STARTED_WITH_NEW_PROGRAMS:
            if source:
                yield "is cloned", put(s, i, data=Data.NEW, rows=primary.rows)
        elif is_primary and m.server is not Server.PRIMARY:
            yield from self.cas(put(s, i, server=Server.PRIMARY), m, "starts as the primary")
        elif m.server is Server.STOPPED:
            yield "starts as a standby", put(s, i, server=Server.STANDBY)
        elif m.server is Server.STANDBY:
            if source and not r.electing and m.rows < primary.rows:
                yield "streams", put(s, i, rows=primary.rows)
            yield from self.elects(s, i, m)
        elif is_primary:
            if r.phase is Phase.NONE:
                yield from self.cas(put(s, i, leads=True), m, "begins", phase=Phase.PREPARING)
            yield from self.commits(s, i, m)

    def elects(self, s: State, i: int, m: Member) -> Iterator[Step]:
        r = m.seen
        if r.electing and m.rows >= s.acknowledged:
            yield from self.cas(s, m, "is elected", primary=i, electing=False)
        elif not r.electing and s.elections:
            phase = Phase.CANCELLED if r.phase in PENDING else r.phase
            fewer = s._replace(elections=s.elections - 1)
            yield from self.cas(fewer, m, "starts an election", electing=True, phase=phase)

    def commits(self, s: State, i: int, m: Member) -> Iterator[Step]:
        """Any one standby confirms. A replaced primary gets no confirmation (election.py)."""
        if not s.writes or s.register.primary != i:
            return
        for j, other in enumerate(s.members):
            follows = other.seen.primary == i and not other.seen.electing
            if other.server is Server.STANDBY and other.upgraded == m.upgraded and follows:
                after = put(put(s, i, rows=m.rows + 1), j, rows=m.rows + 1)
                after = after._replace(writes=s.writes - 1, acknowledged=m.rows + 1)
                yield f"commits with n{j}", after
