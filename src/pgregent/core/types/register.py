"""The register: the DCS value that names the primary. LSNs are bytes, times are seconds.

The fields of the `Stored` classes are JSON keys that other releases read. A field that is renamed
must keep its key with `stored_as`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

PLACEHOLDER = "pgregent_placeholder"
LABEL_MAX = 63
"""The number of characters that PostgreSQL keeps of an application_name."""

SWITCHOVER_FROM = "switchover from "
RELEASED_AS_PLAIN = "the cluster was released as a plain server"
RELEASED_ON = " on "
"""Release 0.7 and earlier ones record a switchover and a release only in these words of `why`, and
0.7 reads them there. They are a stored format, so they cannot be reworded while it is supported."""


def stored_as(key: str) -> Mapping[str, str]:
    """The metadata of a dataclass field whose JSON key, which other releases read, differs from the
    field's name."""
    return {"key": key}


@dataclass(frozen=True, slots=True, order=True, kw_only=True)
class Incarnation:
    """A member's identity: its name, and an id for its current data. A clone or a rewind gives the
    member a new id, because it may no longer have the commits that it once confirmed."""

    name: str
    id: str

    @property
    def label(self) -> str:
        """The application_name of this standby under synchronous replication: `name@id`. PostgreSQL
        truncates long names, so the member's name is shortened to keep the unique id complete."""
        return f"{self.name[: LABEL_MAX - 1 - len(self.id)]}@{self.id}"

    @property
    def base(self) -> str:
        """The part of the id that stays for as long as the member keeps its state directory."""
        return self.id.partition(".")[0]


NOBODY = Incarnation(name="", id="")
"""A placeholder for no member, for example as the primary of a term that was skipped."""


@dataclass(frozen=True, slots=True, order=True)
class Position:
    """A position in the WAL, usually a member's end of WAL. Positions compare by timeline first,
    then by LSN. Each new primary has a higher timeline, so this is Raft's (lastTerm, lastIndex)."""

    timeline: int
    lsn: int


@dataclass(frozen=True, slots=True)
class Stored:
    """A value in the DCS or on disk that members of several releases may change in turn."""

    others: Mapping[str, object] = field(
        default=frozendict(), compare=False, repr=False, kw_only=True
    )
    """Unknown fields of a newer release. This one ignores them, and writes them back."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SyncSet(Stored):
    """A synchronous standby set (sync set): `primary` acknowledges a commit once the
    primary itself and `k` of the standbys in `members` have flushed it.

    `strict` (with k = 0) means that there are fewer standbys than synchronous_mode_strict requires.
    synchronous_standby_names then gets a name that matches no standby, so commits block.

    If k = 0 and there are members, replication is asynchronous. Any member may be promoted although
    it may lack commits, but only after the primary must have stopped, at most `lease` seconds after
    its last renewal.
    """

    primary: Incarnation = field(metadata=stored_as("writer"))
    k: int
    members: tuple[Incarnation, ...]
    strict: bool = False
    lease: float = 0.0
    retired: bool = field(default=False, compare=False)
    """Whether this set is out of use: no more commits can be acknowledged under it, and all its
    acknowledged commits lie within the WAL up to the current term's `acknowledged_end`."""

    @property
    def asynchronous(self) -> bool:
        """Whether commits wait for no standby, and a member that lacks some may be promoted."""
        return self.k == 0 and bool(self.members)

    @property
    def is_alone(self) -> bool:
        """Whether the primary acknowledges commits alone, and no standby may take over."""
        return not (self.members or self.strict)

    @property
    def electors(self) -> int:
        """How many standbys of this set must vote to elect a new primary without the old one's
        vote."""
        return 1 if self.lease > 0.0 else len(self.members) - self.k + 1

    def satisfied_by(self, holders: frozenset[Incarnation]) -> bool:
        """Whether every commit acknowledged under this set is certainly on one of `holders`. That
        is so if they include the primary, or n - k + 1 of the set's n standbys."""
        if self.primary in holders:
            return True
        return sum(m in holders for m in self.members) >= len(self.members) - self.k + 1

    def waits_for(self, member: Incarnation) -> bool:
        """Whether this standby is one of those that confirm commits."""
        return self.k > 0 and member in self.members

    def can_elect(self, voters: frozenset[Incarnation]) -> bool:
        """Whether `voters` are enough, for this standby set, to elect a new primary: they include
        the set's primary, or at least `electors` of its standbys. In asynchronous mode, the new
        primary may lack commits."""
        if self.primary in voters:
            return True
        return sum(m in voters for m in self.members) >= self.electors

    @property
    def effect(self) -> str:
        """A phrase for operators that says which standbys commits wait for under this set."""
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Term(Stored):
    """One period with one primary, which writes the timeline numbered `term`. That
    timeline forks from timeline `parent` at the LSN `start`. Until the promotion is recorded,
    `start` is only an upper bound."""

    term: int
    primary: Incarnation = field(metadata=stored_as("writer"))
    parent: int
    start: int
    why: str = ""
    at: float = 0.0
    lossy: bool = False
    """Whether this term's primary may lack commits of the previous one (asynchronous
    replication)."""
    after_silence: bool = False
    """Whether the previous primary was replaced only for not responding, with no sign of a
    crash."""
    by_vote: bool = False
    """Whether this term's primary replaced another member in an election. Its vote then reported
    WAL up to `start`."""
    has_all_wal: bool = False
    """Whether the writer of timeline `parent` voted too, with no WAL beyond `start`."""
    by_choice: bool = False
    """Whether an operator chose this term's primary, or its site, in a switchover."""
    by_failback: bool = False
    acknowledged_end: Position | None = None
    """A WAL position that includes every acknowledged commit of all earlier terms, as proved by the
    election or switchover that began this term. Commits that a failover gave up are excepted. None
    if the term began in another way, or if an older release recorded it."""
    stored_switchover_from: str = field(default="", metadata=stored_as("switchover_from"))
    """Read `switchover_from` instead, which also understands the terms of earlier releases."""

    @property
    def switchover_from(self) -> str:
        """The name of the primary that has handed this term over with all its WAL; empty if the
        term began in another way."""
        if self.stored_switchover_from or self.by_vote or not self.why.startswith(SWITCHOVER_FROM):
            return self.stored_switchover_from
        return self.why.removeprefix(SWITCHOVER_FROM).partition(" ")[0]


PREPARING = "preparing"
UPGRADING = "upgrading"
CANCELLED = "cancelled"
ANALYZING = "analyzing"
UPGRADED = "upgraded"
FINISHED = "finished"
"""The phases of a major upgrade. ANALYZING, UPGRADED and FINISHED come after the commit, the
register write that switches the cluster to the new version. The other phases come before it."""


@dataclass(frozen=True, slots=True, kw_only=True)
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
    """The LSN of the last checkpoint that the old PostgreSQL version wrote."""
    start_lsn: int = 0
    """The LSN of the first checkpoint of the upgraded cluster."""
    members: tuple[Incarnation, ...] = ()
    """The members that had built their new data directory when the upgrade was committed. The
    primary comes first."""
    why: str = ""
    kept: str = ""
    """The standby that stays on the old version until the upgrade is finished."""
    committed_at: float = 0.0
    """When the upgrade was committed in the register, in seconds since 1970."""
    is_rollback: bool = False
    """Whether this undoes an upgrade: `major` is the older version, and `old_system_id` the newer
    cluster's."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Restore(Stored):
    """The cluster's last restore from a backup. At time `at`, the data directory prepared on
    `member` became the cluster's data, on timeline `term`. `id` is the version (`seq`) of the
    register that recorded this; see core/operations/restore.py."""

    id: int
    member: Incarnation
    term: int
    at: float
    old_primary: Incarnation
    old_system_id: str
    old_until: float
    """When the restore replaced the old cluster. Each member puts this time into the name of the
    data directory that it sets aside."""
    former_system_ids: tuple[str, ...] = ()
    """The system identifiers of the clusters that this restore and earlier restores have
    replaced."""
    unfenced: tuple[SyncSet, ...] = ()
    """The synchronous standby sets from before the restore. They stay listed for as long as the old
    primary might still acknowledge commits under them."""
    stopped: tuple[str, ...] = ()
    """The unreachable members that, as the operator vouches, run no PostgreSQL."""
    is_undo: bool = False


REPLACEMENT = "replacement"
REHEARSAL = "rehearsal"


@dataclass(frozen=True, slots=True, kw_only=True)
class Promotion(Stored):
    """What a standby cluster's promotion means for gates (gate/choice.py) and for its members
    (standby_cluster/isolation.py). `system_id`, `parent` and `term` are set by the promotion."""

    kind: str = ""
    """REPLACEMENT if the cluster replaces its upstream, or REHEARSAL. It is empty if the operator
    has said neither, as after a promotion by `edit-config`."""
    is_confirmed: bool = False
    """True if the operator has named the kind, or the upstream's answers have decided it. Release
    0.6 does not record this."""
    has_subscriptions: bool = False
    """True for a rehearsal whose members have to stop their subscriptions."""
    upstream_host: str = ""
    upstream_port: str = ""
    upstream_slot: str = ""
    system_id: str = ""
    """The upstream cluster's system identifier."""
    parent: int = 0
    """The last timeline that this cluster has got from it."""
    term: int = 0
    """This cluster's first timeline of its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Demotion(Stored):
    """Where a cluster's own WAL ended when it became a standby cluster."""

    primary: Incarnation
    timeline: int
    checkpoint_lsn: int = 0
    """Where the shutdown checkpoint begins; 0 if the primary was not seen to shut down cleanly."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Handback(Stored):
    """How `pgregent release` has given the cluster back."""

    member: str
    """The last primary. Any other member may lack commits."""
    as_plain: bool = False
    """Whether that member became a plain server, instead of a member of Patroni's cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Register(Stored):
    """The value in the DCS that names the primary. It changes only by compare-and-swap (CAS), and
    each change raises its version number, `seq`."""

    seq: int
    round: int
    """The number of the latest election. A vote counts only in the round for which it was cast."""
    term: int
    primary: Incarnation
    sync_sets: tuple[SyncSet, ...] = field(metadata=stored_as("rules"))
    """Every synchronous standby set on which an acknowledged commit may depend, the newest last."""
    electing: bool
    system_id: str
    terms: tuple[Term, ...]
    why: str = ""
    released: bool = False
    """Whether agents must hold no election: the cluster was handed back to Patroni, or is a standby
    cluster."""
    is_standby_cluster: bool = field(default=False, metadata=stored_as("follows"))
    """Whether this is a standby cluster, which replicates from another cluster and has no term.
    `primary` then names its leader. `released` is also set."""
    plain_slots: bool = False
    """Whether the members' replication slots have Patroni's names. This never changes: a cluster
    that an older release has created keeps the names that its agents and its users know."""
    last_term: int = 0
    """In a standby cluster, the highest term that it used before its demotion; 0: none."""
    upgrade: Upgrade | None = None
    restore: Restore | None = None
    promotion: Promotion | None = None
    """A demotion removes it."""
    demotion: Demotion | None = None
    """A promotion removes it."""
    newest_server_version: int = 0
    """The highest server_version_num of the current major version that has been the primary; 0 if
    unknown. See core/minor_releases.py."""
    stored_handback: Handback | None = field(default=None, metadata=stored_as("handback"))
    """Read `handback` instead, which also understands the registers of earlier releases."""

    @property
    def handback(self) -> Handback | None:
        """How the cluster was given back; None if pgregent manages it."""
        if not self.is_released_to_patroni:
            return None
        return self.stored_handback or Handback(
            member=self.why.partition(RELEASED_ON)[2],
            as_plain=self.why.startswith(RELEASED_AS_PLAIN),
        )

    @property
    def switchover_from(self) -> str:
        """The name of the primary that has handed the current term over; empty if none has."""
        return next((t.switchover_from for t in self.terms if t.term == self.term), "")

    @property
    def pending_upgrade(self) -> Upgrade | None:
        """The major upgrade that has begun, but has not yet switched the cluster to the new
        version; else None. Any election or change of primary since its start cancels it."""
        upgrade = self.upgrade
        if upgrade is None or upgrade.phase not in (PREPARING, UPGRADING):
            return None
        return upgrade if (upgrade.from_term, upgrade.round) == (self.term, self.round) else None

    @property
    def committed_upgrade(self) -> Upgrade | None:
        """The last major upgrade, if it was committed, so that the cluster runs its version; else
        None."""
        upgrade = self.upgrade
        return upgrade if upgrade and upgrade.phase in (ANALYZING, UPGRADED, FINISHED) else None

    @property
    def kept_member(self) -> str:
        """The name of the standby that stays stopped with the old version's data until a major
        upgrade is finished, to allow a rollback; else empty."""
        upgrade = self.committed_upgrade
        return upgrade.kept if upgrade is not None and upgrade.phase != FINISHED else ""

    @property
    def sync_set(self) -> SyncSet:
        """The newest synchronous standby set, which the primary uses or is changing to."""
        return self.sync_sets[-1]

    @property
    def acknowledged_end(self) -> Position | None:
        """A WAL position that includes every commit acknowledged before the current term, except
        those that a failover gave up; None if no such position was recorded."""
        return next((t.acknowledged_end for t in reversed(self.terms) if t.term == self.term), None)

    @property
    def newest_term(self) -> int:
        """The highest timeline that the cluster has used or skipped."""
        return max(self.term, self.last_term, *(t.term for t in self.terms))

    @property
    def longest_lease(self) -> float:
        """The longest time, in seconds, for which an asynchronous primary listed in this register
        may keep serving without renewing its lease; 0 if there is no such primary."""
        return max((sync_set.lease for sync_set in self.sync_sets), default=0.0)

    @property
    def is_released_to_patroni(self) -> bool:
        """Whether `pgregent release` has handed the cluster's management back to Patroni, so that
        no agent acts on this register."""
        return self.released and not self.is_standby_cluster

    @property
    def named(self) -> frozenset[Incarnation]:
        """The members that commits or an election may need: the primary, and the primaries and
        standbys of all synchronous standby sets that are still listed."""
        return frozenset(
            {self.primary, *(m for r in self.sync_sets for m in (r.primary, *r.members))}
        )

    def is_copy_of(self, other: Register) -> bool:
        """Whether both objects are copies of the same version of the register. Only the fields of
        the first storage format are compared, since a copy from an older release lacks the newer
        fields."""
        return _format_1(self) == _format_1(other)


def _format_1(register: Register) -> tuple[object, ...]:
    return (
        (register.seq, register.round, register.term, register.primary, register.electing),
        (register.system_id, register.why, register.released),
        tuple((r.primary, r.k, r.members, r.strict) for r in register.sync_sets),
        tuple((t.term, t.primary, t.parent, t.start, t.why, t.at) for t in register.terms),
    )
