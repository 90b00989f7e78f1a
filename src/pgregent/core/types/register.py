"""The register: the DCS value that names the primary. LSNs are bytes, times are seconds.

The fields of the `Stored` classes are JSON keys that other releases read, so they keep their names.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

PLACEHOLDER = "pgregent_placeholder"
LABEL_MAX = 63
"""The number of characters that PostgreSQL keeps of an application_name."""


@dataclass(frozen=True, slots=True, order=True)
class Incarnation:
    """One version of a member's data: a clone or a rewind gets a new id under the same name."""

    name: str
    id: str

    @property
    def label(self) -> str:
        """The walreceiver's application_name if commits may wait for standbys; otherwise that is
        the plain name. PostgreSQL compares such names case-insensitively, and truncates them. The
        id alone identifies an incarnation, so the name is shortened to keep the id complete."""
        return f"{self.name[: LABEL_MAX - 1 - len(self.id)]}@{self.id}"

    @property
    def base(self) -> str:
        """The part of the id that stays for as long as the member keeps its state directory."""
        return self.id.partition(".")[0]


NOBODY = Incarnation("", "")
"""The writer of a term that was skipped."""


@dataclass(frozen=True, slots=True, order=True)
class Position:
    """The end of WAL. The timeline is the term, so this sorts like Raft's (lastTerm, lastIndex)."""

    timeline: int
    lsn: int


@dataclass(frozen=True, slots=True)
class Stored:
    """A value in the DCS or on disk that members of several releases may change in turn."""

    others: Mapping[str, object] = field(
        default_factory=dict[str, object], compare=False, repr=False, kw_only=True
    )
    """Unknown fields of a newer release. This one ignores them, and writes them back."""


@dataclass(frozen=True, slots=True)
class SyncSet(Stored):
    """A synchronous standby set: commits of `writer` are acknowledged once they are flushed there
    and on `k` of `members`.

    `strict` (k = 0): there are fewer members than synchronous_mode_strict requires, so PostgreSQL
    gets a name that matches no standby, and commits block.

    If k = 0 and there are members, replication is asynchronous. Any of them may become the primary
    although it may lack commits, but only after the writer's lease has expired: `lease` seconds
    after its last renewal. Early 0.1.0 agents drop that field, and then no election ends without
    the writer's vote.
    """

    writer: Incarnation
    k: int
    members: tuple[Incarnation, ...]
    strict: bool = False
    lease: float = 0.0
    retired: bool = field(default=False, compare=False)
    """Whether no more commits can be acknowledged under this set, and those that were end at the
    current term's `acknowledged_end`."""

    @property
    def asynchronous(self) -> bool:
        """Whether commits wait for no standby, and a member that lacks some may be promoted."""
        return self.k == 0 and bool(self.members)

    @property
    def electors(self) -> int:
        """How many members can elect one of them without the writer."""
        return 1 if self.lease > 0.0 else len(self.members) - self.k + 1

    def satisfied_by(self, holders: frozenset[Incarnation]) -> bool:
        """Whether whatever was acknowledged under this sync set is held by one of `holders`."""
        if self.writer in holders:
            return True
        return sum(m in holders for m in self.members) >= len(self.members) - self.k + 1

    def waits_for(self, member: Incarnation) -> bool:
        """Whether this standby is one of those that confirm commits."""
        return self.k > 0 and member in self.members

    def can_elect(self, voters: frozenset[Incarnation]) -> bool:
        """Whether `voters` can elect a primary; in asynchronous mode it may lack commits."""
        if self.writer in voters:
            return True
        return sum(m in voters for m in self.members) >= self.electors

    @property
    def effect(self) -> str:
        """What this set means for commits, for messages."""
        if self.strict:
            return "commits are blocked: no synchronous standby (synchronous_mode_strict)"
        if self.k:
            return f"commits wait for {self}"
        return "commits wait for no standby" + (f" ({self})" if self.members else "")

    def __str__(self) -> str:
        names = ", ".join(m.name for m in self.members)
        if self.strict:
            return "no standby (synchronous_mode_strict)"
        if self.asynchronous:
            return f"asynchronous replication to {names}"
        return f"ANY {self.k} ({names})" if self.k else "the primary alone"


@dataclass(frozen=True, slots=True)
class Term(Stored):
    """A timeline and its one writer. `start` is where it forks from `parent` (an upper bound
    until the winner's promotion is recorded)."""

    term: int
    writer: Incarnation
    parent: int
    start: int
    why: str = ""
    at: float = 0.0
    lossy: bool = False
    """Whether the writer may lack commits of its predecessor's (asynchronous replication)."""
    after_silence: bool = False
    """Whether its predecessor was replaced only because it did not respond."""
    by_vote: bool = False
    """Whether the writer replaced another member in an election, with WAL up to `start`."""
    by_choice: bool = False
    """Whether an operator's switchover named the writer, or its site."""
    by_failback: bool = False
    acknowledged_end: Position | None = None
    """Where the acknowledged WAL of all earlier terms ends, as the election or the handover has
    proved. None if the term began in another way, or if an older release recorded it."""


PREPARING, UPGRADING, CANCELLED = "preparing", "upgrading", "cancelled"
ANALYZING, UPGRADED, FINISHED = "analyzing", "upgraded", "finished"
"""The phases of an Upgrade: before its commit, and after it."""


@dataclass(frozen=True, slots=True)
class Upgrade(Stored):
    """The cluster's last major upgrade, to version `major` in `bin_dir`; see core/upgrade.

    `id` is the seq of the register that began it, in term `from_term` and round `round`. `term` is
    the new cluster's first timeline. `why` is the cause of a cancellation, or what failed after the
    commit.
    """

    id: int
    phase: str
    bin_dir: str
    major: int
    term: int
    from_term: int
    round: int
    old_system_id: str
    checkpoint_lsn: int = 0
    start_lsn: int = 0
    """The old cluster's last checkpoint, and the new one's first."""
    members: tuple[Incarnation, ...] = ()
    """Those that had built the new cluster at the commit; the primary comes first."""
    why: str = ""
    kept: str = ""
    """The standby that stays on the old version until the upgrade is finished."""
    committed_at: float = 0.0
    """In seconds since 1970."""
    is_rollback: bool = False
    """Whether this undoes an upgrade: `major` is the older version, and `old_system_id` the newer
    cluster's."""


@dataclass(frozen=True, slots=True)
class Restore(Stored):
    """The cluster's last restore; see core/operations/restore.py. `id` is the seq of the register
    that began with the prepared directory of `member`, on timeline `term`, at time `at`."""

    id: int
    member: Incarnation
    term: int
    at: float
    old_primary: Incarnation
    old_system_id: str
    old_until: float
    """When the old cluster was replaced. Each member names its old data by this time."""
    former_system_ids: tuple[str, ...] = ()
    """Those of the clusters that this restore and earlier ones have replaced."""
    unfenced: tuple[SyncSet, ...] = ()
    """The old cluster's sync sets, for as long as commits may be acknowledged under them."""
    stopped: tuple[str, ...] = ()
    """The unreachable members that, as the operator vouches, run no PostgreSQL."""
    is_undo: bool = False


@dataclass(frozen=True, slots=True)
class Register(Stored):
    """The DCS value that names the primary. `seq` grows by one with every successful CAS."""

    seq: int
    round: int
    term: int
    primary: Incarnation
    rules: tuple[SyncSet, ...]
    electing: bool
    system_id: str
    terms: tuple[Term, ...]
    why: str = ""
    released: bool = False
    """No member of this cluster may be promoted. See `is_released_to_patroni`."""
    follows: bool = False
    """This is a standby cluster: it has no term and no primary of its own, and `primary` is the
    member that leads it. It is `released`, too, so that agents of older releases promote nobody."""
    plain_slots: bool = False
    """Whether the members' replication slots have Patroni's names. This never changes: a cluster
    that an older release has created keeps the names that its agents and its users know."""
    last_term: int = 0
    """In a standby cluster, the highest term that it used before its demotion; 0: none."""
    upgrade: Upgrade | None = None
    restore: Restore | None = None

    @property
    def pending_upgrade(self) -> Upgrade | None:
        """The upgrade that can still be committed or cancelled. Any election cancels it."""
        upgrade = self.upgrade
        if upgrade is None or upgrade.phase not in (PREPARING, UPGRADING):
            return None
        return upgrade if (upgrade.from_term, upgrade.round) == (self.term, self.round) else None

    @property
    def committed_upgrade(self) -> Upgrade | None:
        """The last upgrade, if it has created this cluster."""
        upgrade = self.upgrade
        return upgrade if upgrade and upgrade.phase in (ANALYZING, UPGRADED, FINISHED) else None

    @property
    def kept_member(self) -> str:
        """The name of the member that has the old version's data, and is stopped; else empty."""
        upgrade = self.committed_upgrade
        return upgrade.kept if upgrade is not None and upgrade.phase != FINISHED else ""

    @property
    def sync_set(self) -> SyncSet:
        """The sync set that is being applied: the last of `rules`."""
        return self.rules[-1]

    @property
    def acknowledged_end(self) -> Position | None:
        """See Term."""
        return next((t.acknowledged_end for t in reversed(self.terms) if t.term == self.term), None)

    @property
    def newest_term(self) -> int:
        """The highest timeline that the cluster has used or skipped."""
        return max(self.term, self.last_term, *(t.term for t in self.terms))

    @property
    def longest_lease(self) -> float:
        """The longest lease of an asynchronous sync set; 0 if there is none."""
        return max((sync_set.lease for sync_set in self.rules), default=0.0)

    @property
    def is_released_to_patroni(self) -> bool:
        """Whether the cluster was released to Patroni, so that no agent acts on this register."""
        return self.released and not self.follows

    @property
    def named(self) -> frozenset[Incarnation]:
        """The members that commits or an election may need: the primary and those in `rules`."""
        return frozenset({self.primary, *(m for r in self.rules for m in (r.writer, *r.members))})

    def is_copy_of(self, other: "Register") -> bool:
        """Whether both are copies of the same value in the DCS. Only fields of format 1 are
        compared: a copy that came from a member of an older release lacks newer ones."""
        return _format_1(self) == _format_1(other)


def _format_1(register: Register) -> tuple[object, ...]:
    return (
        (register.seq, register.round, register.term, register.primary, register.electing),
        (register.system_id, register.why, register.released),
        tuple((r.writer, r.k, r.members, r.strict) for r in register.rules),
        tuple((t.term, t.writer, t.parent, t.start, t.why, t.at) for t in register.terms),
    )
