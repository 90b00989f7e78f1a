"""Adopts a Patroni cluster or a standalone server: the checks, and what is written.

Patroni's keys must show that this host is its last primary. The first register then names the host
as the primary, with its timeline as the term, and no synchronous standbys. The member's identity is
saved on disk first, so that the register never names an unknown member. Then a compare-and-swap
creates the register, so that only one host is adopted as the primary. The steps can be interrupted
anywhere: a second run continues where the first one stopped.
"""

from dataclasses import dataclass, replace

from pgregent.core.cluster.adopted import is_untouched
from pgregent.core.errors import Refused
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.register import Incarnation, Register, SyncSet, Term
from pgregent.core.wal.timelines import MAX_TERMS, is_takeover_complete

_SHOW_PRIMARY = (
    "start Patroni on all hosts, resume it, and turn on synchronous_mode (`patronictl "
    "edit-config`); when `patronictl list` shows the Leader and its Sync Standby, if it has a "
    "standby, pause and stop Patroni, and run this command again"
)
"""The advice in error messages when Patroni's DCS keys do not prove which host was its last
primary."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EndedTimeline:
    """A past timeline and the LSN at which it ended, from Patroni's key `history` or PostgreSQL's
    history file. Only Patroni also gives the reason, the time (epoch seconds) and the next
    primary."""

    timeline: int
    at_lsn: int
    why: str = ""
    at: float = 0.0
    successor: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class PatroniState:
    """What Patroni's keys say. `running`: the members whose keys show that Patroni still runs."""

    running: tuple[str, ...] = ()
    system_id: str = ""
    primary: str = ""
    """The primary that Patroni's DCS key `sync` names. That key exists only in synchronous mode."""
    wal_end: int = 0
    """The primary's last LSN as Patroni recorded it in the DCS. Its real end of WAL may be
    later."""
    history: tuple[EndedTimeline, ...] = ()
    leader: str = ""
    """The member that holds Patroni's DCS key `leader`. If Patroni is stopped while it is paused,
    the key remains for `ttl` seconds."""

    @property
    def timeline(self) -> int:
        """The newest timeline that Patroni knows of; 1 if none has ended."""
        return self.history[-1].timeline + 1 if self.history else 1

    @property
    def last_primary(self) -> str:
        """The last primary's name; empty if the keys do not tell."""
        return self.leader or self.primary or (self.history[-1].successor if self.history else "")


@dataclass(frozen=True, slots=True, kw_only=True)
class DataDir:
    """The facts about a data directory. `wal_end` is 0 if finding it would need a recovery."""

    system_id: str
    timeline: int
    is_standby: bool
    wal_end: int = 0
    lineage: tuple[EndedTimeline, ...] = ()
    """The ancestors of this data directory's timeline, oldest first."""
    followed: bool = False
    """Whether a standby streams from the server that runs on this data directory."""


@dataclass(frozen=True, slots=True)
class TakeOver:
    """The decision to adopt this host as the primary. The caller saves the member's state `durable`
    on disk, writes `register` to the DCS if the version there is still `expected` (0: no register),
    and then saves `durable` again with that register."""

    durable: Durable
    expected: int
    register: Register


@dataclass(frozen=True, slots=True)
class Join:
    """The decision to adopt this host as a standby. The caller saves its state `durable` on
    disk."""

    durable: Durable


@dataclass(frozen=True, slots=True)
class NothingToDo:
    """The decision that this host needs no adoption, with the reason to show to the operator."""

    why: str


def adopt(
    own: Durable,
    data: DataDir,
    patroni: PatroniState,
    register: Register | None,
    *,
    now: float,
    strict: bool = False,
) -> TakeOver | Join | NothingToDo:
    """Decide whether this Patroni member is adopted as the primary or as a standby. `now` is in
    epoch seconds; `strict` is synchronous_mode_strict. Raises Refused if the adoption is unsafe."""
    in_force = check_scope(own, data, patroni, register)
    if in_force is not None:
        return _join_existing(own, data, in_force)
    _check_last_primary(own.incarnation.name, data, patroni)
    why = f"{own.incarnation.name} was adopted from Patroni"
    return _take_over(own, data, patroni, register, now=now, strict=strict, why=why)


def check_scope(
    own: Durable, data: DataDir, patroni: PatroniState, register: Register | None
) -> Register | None:
    """Check that this host may be adopted, and return the register if pgregent already manages the
    cluster. Raises Refused if Patroni still runs, or the host belongs to another cluster."""
    if patroni.running:
        raise Refused(
            f"Patroni still runs in this scope: found the keys of {', '.join(patroni.running)}; "
            "pause it, stop it on all hosts, and wait until the keys expire (`ttl`, 30 s by "
            "default)",
            "patroni_runs",
        )
    in_force = register if register is not None and not register.is_released_to_patroni else None
    expected = in_force.system_id if in_force is not None else patroni.system_id
    if not expected:
        raise Refused("this scope has no Patroni cluster: the key `initialize` is missing")
    if data.system_id != expected:
        raise Refused(
            "the data directory belongs to another cluster: it has system identifier "
            f"{data.system_id}, and the cluster in this scope has {expected}; correct scope or "
            "data_dir",
            "wrong_cluster",
        )
    known = register or own.register
    if known is not None and (why := why_superseded(known, patroni)):
        raise Refused(why, "superseded")
    if register is None and own.register is not None:
        raise Refused(
            "this member belongs to a pgregent cluster whose register is missing from the "
            "DCS: start the agents, which restore it"
        )
    if in_force is None and own.register is not None:
        raise Refused(
            "this member's state directory belongs to a pgregent cluster that is no longer in "
            "the DCS: run `pgregent release` here first"
        )
    return in_force


def _join_existing(
    own: Durable, data: DataDir, register: Register
) -> TakeOver | Join | NothingToDo:
    """Decide what `pgregent adopt` does on this host if the cluster's primary has already been
    adopted. Normally the host joins as a standby. Raises Refused if it is a second primary, or its
    timeline has diverged."""
    me = own.incarnation
    primary = register.primary
    if primary.name == me.name:
        return _resume_adoption(own, register)
    if own.register is not None:
        return already_member(me)
    if not data.is_standby:
        raise Refused(
            f"the data directory is a primary's, on timeline {data.timeline}, but the cluster's "
            f"primary is {primary.name}, in term {register.term}: let Patroni make it a standby "
            "before you stop Patroni, or move it away so that the agent clones it",
            "not_standby",
        )
    if data.timeline > register.term:
        raise Refused(
            f"the data directory is on timeline {data.timeline}, past the primary's timeline "
            f"{register.term}, so it was promoted: move it away so that the agent clones it",
            "diverged",
        )
    if _has_foreign_timeline(data, register):
        raise Refused(
            f"this host's timeline {data.timeline} is not the primary's: it forks from timeline "
            f"{data.lineage[-1].timeline} at another LSN, because two hosts were promoted to the "
            "same timeline; move the data directory away so that the agent clones it",
            "diverged",
        )
    return Join(own)


def already_member(me: Incarnation) -> NothingToDo:
    """The result of `pgregent adopt` on a host that is already a member of the cluster."""
    return NothingToDo(f"{me.name} is already a member of this pgregent cluster")


def _resume_adoption(own: Durable, register: Register) -> TakeOver | NothingToDo:
    """Decide what `pgregent adopt` does on the host that the register already names as the primary:
    complete an interrupted adoption, or nothing."""
    me = own.incarnation
    if register.primary != me:
        raise Refused(
            f"{me.name} is already the primary of this pgregent cluster, but its state directory "
            "is missing: restore it next to the data directory"
        )
    if own.register is None:
        return TakeOver(own, register.seq, register)
    return NothingToDo(f"{me.name} is already the primary of this pgregent cluster")


def resumed(
    own: Durable, system_id: str, register: Register | None
) -> TakeOver | NothingToDo | None:
    """Decide what is left of a standalone server's adoption; None if that has written no register.
    Raises Refused if the member's state is lost."""
    if register is None or register.released:
        return None
    is_own = (register.primary.name, register.system_id) == (own.incarnation.name, system_id)
    return _resume_adoption(own, register) if is_own else None


def first_member(
    own: Durable,
    data: DataDir,
    patroni: PatroniState,
    register: Register | None,
    *,
    now: float,
    strict: bool = False,
) -> TakeOver:
    """Decide how a standalone PostgreSQL server becomes the primary of a new cluster. Raises
    Refused if it cannot. The arguments are those of `adopt`."""
    name = own.incarnation.name
    if register is not None and not register.released:
        raise Refused(
            "this scope already has a pgregent cluster, with the primary "
            f"{register.primary.name}: choose another scope"
        )
    is_used = register is not None or patroni != PatroniState()
    if patroni.running or (is_used and not _was_released_as_plain(register, data)):
        raise Refused(
            "this scope has the keys of a Patroni cluster: to adopt that cluster, run `pgregent "
            "adopt` without --standalone; for a new cluster choose another scope"
        )
    if own.register is not None:
        raise Refused(
            "this member already belongs to a pgregent cluster, which is not in this DCS scope: "
            "check `scope` and the DCS address; if that cluster no longer exists, move the "
            "directory DATA_DIR.pgregent away"
        )
    if data.is_standby:
        raise Refused(
            "the data directory is a standby's: run this on its primary's host, or promote it "
            "(pg_ctl promote)"
        )
    _check_end(data)
    why = f"{name} was adopted as a standalone server"
    return _take_over(own, data, patroni, register, now=now, strict=strict, why=why)


def _was_released_as_plain(register: Register | None, data: DataDir) -> bool:
    if register is None or register.system_id != data.system_id:
        return False
    return register.handback is not None and register.handback.as_plain


def _has_foreign_timeline(data: DataDir, register: Register) -> bool:
    """Whether this standby's timeline has the same number as one of the cluster's, but began at
    another point, because two hosts were promoted. Such a standby would append and confirm the
    primary's WAL after records that the primary does not have."""
    term = next((t for t in register.terms if t.term == data.timeline), None)
    if term is None or not data.lineage:
        return False
    if term.term == register.term and not is_takeover_complete(register):
        return False
    begun = data.lineage[-1]
    return (begun.timeline, begun.at_lsn) != (term.parent, term.start)


def _check_last_primary(name: str, data: DataDir, patroni: PatroniState) -> None:
    if data.is_standby:
        who = patroni.last_primary
        found = f"it is {who}" if who and who != name else "see `patronictl list` or `history`"
        raise Refused(
            f"the data directory is a standby's: adopt the primary first: {found}", "primary_first"
        )
    keys = {"leader": patroni.leader, "sync": patroni.primary}
    named = {key: who for key, who in keys.items() if who}
    if not named:
        # The key `history` may show a promotion only after many commits.
        raise Refused(
            "Patroni's keys `leader` and `sync` name no primary, so another host may have been "
            f"promoted last: {_SHOW_PRIMARY}",
            "primary_unknown",
        )
    for key, who in named.items():
        if who != name:
            raise Refused(
                f"Patroni's last primary is {who} (key `{key}`), not {name}: adopt that host first",
                "primary_first",
            )
    if not patroni.primary and not data.followed:
        # While Patroni is paused, a former primary that still runs gets the key `leader`, too.
        raise Refused(
            "no standby streams from this server, so another host may have been promoted since: "
            f"{_SHOW_PRIMARY}",
            "primary_unknown",
        )
    if data.timeline < patroni.timeline:
        raise Refused(
            f"the data directory is on timeline {data.timeline}, but Patroni's key `history` "
            f"shows timeline {patroni.timeline}: another host has newer commits; adopt the last "
            "primary",
            "lacks_commits",
        )
    _check_end(data)
    if data.wal_end < patroni.wal_end:
        raise Refused(
            f"this host's WAL ends {patroni.wal_end - data.wal_end} bytes before the position in "
            "Patroni's key `status`: commits are missing here; adopt the last primary",
            "lacks_commits",
        )


def _check_end(data: DataDir) -> None:
    if not data.wal_end:
        raise Refused(
            "cannot find the end of WAL, because PostgreSQL is neither running nor shut down "
            "cleanly: start it (pg_ctl start), and run this command again",
            "unclean_shutdown",
        )


def _take_over(
    own: Durable,
    data: DataDir,
    patroni: PatroniState,
    released: Register | None,
    *,
    now: float,
    strict: bool,
    why: str,
) -> TakeOver:
    fresh = fresh_number(released, now)
    me = own.incarnation
    parent = data.lineage[-1] if data.lineage else EndedTimeline(timeline=0, at_lsn=0)
    last = Term(
        term=data.timeline, primary=me, parent=parent.timeline, start=parent.at_lsn, why=why, at=now
    )
    register = Register(
        seq=fresh,
        round=fresh,
        term=data.timeline,
        primary=me,
        sync_sets=(SyncSet(primary=me, k=0, members=(), strict=strict),),
        electing=False,
        system_id=data.system_id,
        terms=(*_past_terms(data.lineage, patroni.history), last)[-MAX_TERMS:],
        why=why,
        plain_slots=True,
    )
    durable = replace(own, promoted=data.timeline, promoting=0, stage=Stage.NONE)
    return TakeOver(durable, released.seq if released is not None else 0, register)


def fresh_number(released: Register | None, now: float) -> int:
    """The first version number (`seq`) and election round for an adopted cluster's register. It
    exceeds any that agents may still have on disk, if pgregent has managed this cluster before."""
    known = max(released.seq, released.round) if released is not None else 0
    return max(known + 1, int(now * 1000))


def why_superseded(register: Register, patroni: PatroniState, promoted: int = 0) -> str:
    """An error message if Patroni was started again and has promoted another host since the
    register was written; else empty. `promoted` is the last term in which this member was promoted.

    Agents write Patroni's DCS keys too, so another name in the key `sync` is not always proof. A
    timeline newer than the register's term is proof, because agents never write one.
    """
    name = register.primary.name
    term = register.term
    if register.is_standby_cluster and patroni.history and patroni.timeline > promoted:
        # The agent of a standby cluster's leader empties the key `history`. Patroni fills it for a
        # primary alone.
        return _superseded_message(f"{name} became the leader of this standby cluster", patroni)
    # `adopt` has put this member into `sync`. An asynchronous Patroni removes that key before it
    # promotes.
    has_keys = patroni.primary or patroni.system_id
    succeeded = is_untouched(register) and patroni.primary != name and has_keys
    if not term or not (succeeded or patroni.timeline > term):
        return ""
    return _superseded_message(f"{name} became the primary of term {term}", patroni)


def _superseded_message(before: str, patroni: PatroniState) -> str:
    who = patroni.last_primary or "another host"
    return (
        f"Patroni was started again after {before}, and its keys show that it has promoted {who} "
        f"since: stop the agents, run `pgregent release` on all hosts, and adopt {who} first"
    )


def _past_terms(
    lineage: tuple[EndedTimeline, ...], history: tuple[EndedTimeline, ...]
) -> tuple[Term, ...]:
    """The register's history entries for the timelines before the adopted primary's. They show
    whether a standby on an old timeline has diverged. Their primaries are recorded only by name,
    and match no current member's identity."""
    by_timeline = {ended.timeline: ended for ended in history}
    found: list[Term] = []
    before = EndedTimeline(timeline=0, at_lsn=0)
    for ended in lineage:
        begun = by_timeline.get(before.timeline, before)
        primary = Incarnation(name=begun.successor or "unknown", id="")
        found.append(
            Term(
                term=ended.timeline,
                primary=primary,
                parent=before.timeline,
                start=before.at_lsn,
                why=begun.why,
                at=begun.at,
            )
        )
        before = ended
    return tuple(found)
