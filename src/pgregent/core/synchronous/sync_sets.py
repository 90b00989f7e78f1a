"""Which standbys commits wait for (the sync set), and when that changes.

Changes: process, server.
"""

from dataclasses import replace
from math import inf

from pgregent.core.fitness.health import is_stalled
from pgregent.core.fitness.isolation import may_be_own_isolation
from pgregent.core.state import State
from pgregent.core.state.roles import Primary
from pgregent.core.synchronous.sites import (
    cross_site_mode,
    is_allowed,
    is_local,
    rank_equally_by_site,
    select_by_site,
    spans_two_sites,
)
from pgregent.core.timing import AGENT_RESTART_LIMIT, STALL, asynchronous_lease, connect_wait
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import ANALYZING, PLACEHOLDER, Incarnation, Register, SyncSet
from pgregent.core.types.settings import CrossSite

NAMES_OBSERVATIONS = 2
"""How many observations in a row must show an unexpected synchronous_standby_names before the agent
sets it back. One is not enough, because a session may see a reload late."""


def synchronous_standby_names(sync_set: SyncSet) -> str:
    """The value of synchronous_standby_names for this set; empty if commits wait for no standby."""
    if sync_set.strict:
        return placeholder_names()
    if sync_set.k == 0:
        return ""
    names = ", ".join(f'"{m.label}"' for m in sync_set.members)
    return f"ANY {sync_set.k} ({names})"


def placeholder_names() -> str:
    """A synchronous_standby_names that no standby matches, so that commits wait. Standbys run with
    it: if the setting were empty at a promotion, a backend could commit without waiting before the
    checkpointer had noticed the new value."""
    return f'ANY 1 ("{PLACEHOLDER}")'


def with_sync_set(register: Register, sync_set: SyncSet) -> tuple[SyncSet, ...]:
    """The register's synchronous standby sets, with `sync_set` added or moved to the end. The last
    set is the one that the primary applies."""
    return (*(r for r in register.sync_sets if r != sync_set), sync_set)


def make_sync_set(state: State, primary: Incarnation, members: tuple[Incarnation, ...]) -> SyncSet:
    """The synchronous standby set that the settings ask for, if `primary` has that role and
    `members` are the available standbys. Elections, switchovers and upgrades use this too."""
    if not state.settings.synchronous:
        return _asynchronous_set(state, primary, members)
    register = state.register
    present = register.sync_set.members if register is not None and register.sync_sets else ()
    ranked = sorted(members, key=lambda m: (-_sync_priority(state, m), m not in present, m))
    chosen = select_by_site(state, primary.name, ranked)
    k = _wanted_k(state, len(chosen))
    if k < state.settings.minimum_k and (k or not _may_stay_alone(state, primary)):
        return SyncSet(primary=primary, k=0, members=(), strict=True)
    return SyncSet(primary=primary, k=k, members=tuple(sorted(chosen)) if k else ())


def single_server_set(state: State, primary: Incarnation) -> SyncSet:
    """The set of a primary that an operator's command knowingly leaves as the only server."""
    if state.settings.strict_after_first_standby:
        return SyncSet(primary=primary, k=0, members=())
    return make_sync_set(state, primary, ())


def _may_stay_alone(state: State, primary: Incarnation) -> bool:
    """Whether `primary` may go on committing alone in strict mode. No agent begins that by itself,
    so the register's set is the record of the operator's decision, until a standby replaces it."""
    register = state.register
    if not state.settings.strict_after_first_standby or register is None or not register.sync_sets:
        return False
    return register.sync_set.is_alone and register.sync_set.primary == primary


def _asynchronous_set(
    state: State, primary: Incarnation, members: tuple[Incarnation, ...]
) -> SyncSet:
    """The set for asynchronous mode: commits wait for nobody, and `members` may take over when the
    lease of the primary ends."""
    if not members:
        return SyncSet(primary=primary, k=0, members=())
    restarts = primary == state.me and state.now >= state.agent.restart_since
    lease = max(asynchronous_lease(state.settings), AGENT_RESTART_LIMIT if restarts else 0.0)
    return SyncSet(primary=primary, k=0, members=tuple(sorted(members)), lease=lease)


def _wanted_k(state: State, members: int) -> int:
    wanted = state.settings.synchronous_node_count if state.settings.synchronous else 0
    return min(wanted, members)


def transitional_set(sync_sets: tuple[SyncSet, ...], sync_set: SyncSet) -> tuple[SyncSet, ...]:
    """The additional sync set, if one is needed, for commits that are acknowledged while some
    walsenders still work under one of `sync_sets` and others under `sync_set`.

    A walsender knows only its own k, and says itself whether it counts (syncrep.c). So on the way
    from `ANY 2 (a, b, c)` to `ANY 2 (a, b, d)`, a commit can be acknowledged by c and d, and from
    `ANY 1 (a)` to `ANY 2 (a, b)`, by b alone. With k = 1 everywhere, whoever acknowledges satisfies
    one of the listed sync sets.
    """
    real = [r for r in (*sync_sets, sync_set) if r.k and r.primary == sync_set.primary]
    if max((r.k for r in real), default=0) < 2:
        return ()
    members = {m for r in real for m in r.members}
    mixed = SyncSet(
        primary=sync_set.primary, k=min(r.k for r in real), members=tuple(sorted(members))
    )
    return () if mixed in (*sync_sets, sync_set) else (mixed,)


def note_walsenders(state: State) -> None:
    """Record since when each walsender has not confirmed pending WAL."""
    position = state.postgres.position
    before = state.server.unconfirmed
    state.server.unconfirmed = {}
    if position is None:
        return
    for walsender in state.postgres.walsenders:
        if walsender.flush_lsn >= position.lsn:
            continue
        name = walsender.application_name.lower()
        lsn, since = before.get(name, (-1, state.now))
        moved = walsender.flush_lsn > lsn
        now_since = state.now if moved else since
        state.server.unconfirmed[name] = (walsender.flush_lsn, now_since)


def application_names(state: State, member: Incarnation) -> frozenset[str]:
    """The lower-case application_names that the member may use here. In synchronous mode only the
    one that identifies its incarnation counts."""
    names = {member.label.lower()}
    return frozenset(names if state.settings.synchronous else names | {member.name.lower()})


def _unconfirmed_for(state: State, member: Incarnation) -> float:
    """Seconds for which the member has had WAL to confirm, and has confirmed none."""
    names = application_names(state, member)
    behind = (state.server.unconfirmed.get(name, (0, state.now)) for name in names)
    return state.now - min(since for _, since in behind)


def _stalled(state: State, member: Incarnation) -> bool:
    """Whether a standby hangs: it does not confirm pending WAL, and its agent is silent or reports
    a fault. PostgreSQL would still show such a standby as streaming for many seconds."""
    silent = state.now - state.peer(member.name).unheard_since
    hangs = silent >= STALL or _reports_fault(state, member)
    return hangs and _unconfirmed_for(state, member) >= STALL


def _reports_fault(state: State, member: Incarnation) -> bool:
    """Whether `member` reports a disk or session fault while the local server has none."""
    record = state.peer(member.name).record
    return record is not None and record.stalled and not is_stalled(state)


def streaming_members(state: State) -> frozenset[Incarnation]:
    """The standbys that this primary can use in its synchronous standby set: both sides report that
    they stream the current timeline, and they are not stalled, shutting down or excluded by a
    tag."""
    register = state.register
    assert register is not None
    labels = {w.application_name.lower() for w in state.postgres.walsenders if w.streaming}
    found: set[Incarnation] = set()
    for peer in state.peers.values():
        record = peer.record
        if record is None or not application_names(state, record.incarnation) & labels:
            continue
        current = record.register is not None and record.register.term == register.term
        # A standby past the fork streams the rest of the old timeline, and PostgreSQL counts WAL as
        # flushed there that the standby does not have (measured on PostgreSQL 15 and 18).
        current = current and record.upstream_timeline == register.term
        usable = record.state is PgState.STANDBY and may_count(state, record)
        if current and usable and not _stalled(state, record.incarnation):
            found.add(record.incarnation)
    if state.settings.synchronous:
        # After a network fault, WAL flows only from TCP's next retransmission on.
        new = found - set(register.sync_set.members)
        limit = state.settings.suspect_after
        found -= {m for m in new if _unconfirmed_for(state, m) >= limit}
    return frozenset(found)


def may_count(state: State, record: Record) -> bool:
    """Whether the member may be in the synchronous standby set: it is not shutting down, its
    release is supported and, in synchronous mode, no tag such as nosync excludes it."""
    do_tags_allow = record.sync or not state.settings.synchronous
    return do_tags_allow and not (record.leaving or record.is_unsupported)


def working_standbys(state: State) -> list[Record]:
    """The running standbys, perhaps including this member, that report no fault which would keep
    them from confirming a new primary's commits."""
    records = (state.heartbeats.published, *state.recent_records())
    return [r for r in records if r is not None and can_confirm_commits(state, r)]


def can_confirm_commits(state: State, record: Record) -> bool:
    """Whether the member is a running standby that could confirm a new primary's commits."""
    has_obstacle = record.nostream or record.stalled or record.damaged_wal
    return record.state is PgState.STANDBY and may_count(state, record) and not has_obstacle


def awaits_first_standby(state: State, role: Primary, sync_set: SyncSet) -> bool:
    """Whether this newly promoted primary keeps commits waiting instead of applying `sync_set`,
    under which it would commit alone, because a working standby is about to connect.

    Such a standby may be missing from the set because it has not voted, or did not stream from the
    previous primary. It cannot be added before it streams the new timeline; see
    `streaming_members`. Until a set is applied, the placeholder makes commits wait.
    """
    if sync_set.k or sync_set.strict or state.server.applied == sync_set:
        return False
    if state.now - role.promoted_at >= connect_wait(state.settings):
        return False
    coming = tuple(
        record.incarnation
        for record in working_standbys(state)
        if _is_connecting(state, record.incarnation) and not _streams_elsewhere(state, record)
    )
    return make_sync_set(state, state.me, coming).k > 0


def is_known_down(state: State, member: Incarnation) -> bool:
    """Whether there is evidence, beyond silence, that this standby will confirm no more WAL: it is
    stopped or shutting down, or its data has been replaced."""
    peer = state.peers.get(member.name)
    if peer is None or peer.record is None:
        return False
    record = peer.record
    if record.incarnation != member or record.leaving:
        return True
    if record.state in (PgState.STOPPED, PgState.ABSENT) and not peer.closed:
        return True
    return peer.is_down


def desired_sync_set(state: State, streaming: frozenset[Incarnation]) -> tuple[SyncSet, str]:
    """The synchronous standby set that this primary should use, given the `streaming` standbys, and
    the reason for the change.

    A standby that announces its shutdown is removed at once. A missing standby that blocks commits
    is removed once it is known to be down, or after `suspect_after`, or after `connect_wait` if it
    is still connecting to a new primary; any other after `standby_grace`. None is removed if fewer
    than the operator's minimum would remain: commits then wait. Only a primary that needs them to
    open to clients removes them even then, once they are surely gone, since nobody can clone it
    before it opens. A standby of an unsupported release is removed at once, even below the minimum.
    """
    register = state.register
    assert register is not None
    sync_set = register.sync_set
    before = set(sync_set.members) if sync_set.primary == state.me else set[Incarnation]()
    unsupported = {m for m in before if (r := state.last_record(m.name)) and r.is_unsupported}
    before -= unsupported
    members = {m for m in before if is_allowed(state, state.me.name, m.name)}
    streaming = frozenset(m for m in streaming if is_allowed(state, state.me.name, m.name))
    streaming -= _without_agent(state, streaming)
    highest = max((_sync_priority(state, m) for m in streaming), default=0)
    lower = (m for m in members | streaming if _sync_priority(state, m) < highest)
    spared = {m for m in lower if _is_outranked(state, m, streaming)}
    why = [f"{m.name} has a lower sync_priority" for m in sorted(members & spared)]
    why += [f"{m.name} runs an unsupported release" for m in sorted(unsupported)]
    members = members - spared
    streaming = streaming - spared
    for member in [m for m in state.server.missing_since if m in streaming or m not in members]:
        del state.server.missing_since[member]
    met = len(members & streaming) >= _wanted_k(state, len(members))
    gone = [m for m in sorted(members - streaming) if _may_leave(state, m, met)]
    new = sorted(streaming - members)
    left = len(members) + len(new) - len(gone)
    can_open = state.server.opened or waits_only_for_predecessor(state, register)
    if left < state.settings.minimum_k and (can_open or not _surely_gone(state, gone)):
        gone = []
    why += [
        f"{m.name} {'is unavailable' if _may_be_synchronous(state, m) else 'is tagged nosync'}"
        for m in gone
    ]
    wanted = make_sync_set(state, state.me, tuple((members - set(gone)) | streaming))
    why += [f"{m.name} is streaming" for m in new if m in wanted.members]
    displaced = sorted(before - spared - {*gone, *wanted.members})
    why += [f"synchronous_cross_site leaves {m.name} out" for m in displaced]
    return (wanted, " and ".join(why) or "the settings changed")


def waits_only_for_predecessor(state: State, register: Register) -> bool:
    """Whether this newly promoted primary's only synchronous standby is the previous primary, which
    synchronous_mode_strict keeps in the set even while it is stopped.

    That member wrote all WAL up to the promotion, and its vote satisfies the older sets anyway. So
    a barrier would prove nothing new (tests/core/models/election.py). This does not hold after a
    restart of the server, which makes this term's unacknowledged commits visible.
    """
    role = state.role
    *older, newest = register.sync_sets
    if not (state.settings.minimum_k and older and isinstance(role, Primary) and role.promotion):
        return False
    if state.server.closed_to_clients or role.promotion.parent != register.term - 1:
        return False
    return newest.k == 1 and all(newest.members == (one.primary,) for one in older)


def _is_outranked(state: State, member: Incarnation, streaming: frozenset[Incarnation]) -> bool:
    """Whether enough dependable `streaming` members have a higher sync_priority than `member`."""
    own = _sync_priority(state, member)
    rivals = (
        m for m in streaming if rank_equally_by_site(state, state.me.name, m.name, member.name)
    )
    above = sum(_sync_priority(state, m) > own and _is_dependable(state, m) for m in rivals)
    return state.settings.synchronous and above >= state.settings.synchronous_node_count


def spare_standbys(state: State, register: Register) -> list[Record]:
    """The other running standbys that their site or their low sync_priority may be keeping out of
    the sync set. The next primary may be one of them, or need them for its first sync set."""
    members = register.sync_set.members if register.sync_set.k else ()
    highest = max((_sync_priority(state, m) for m in members), default=0)
    by_site = cross_site_mode(state, register.primary.name) is not CrossSite.ANY
    return [
        record
        for record in state.recent_records()
        if (by_site or record.sync_priority < highest)
        and record.incarnation not in (register.primary, *members)
        and record.state is PgState.STANDBY
        and may_count(state, record)
        and not record.nostream
    ]


def _sync_priority(state: State, member: Incarnation) -> int:
    if member.name == state.me.name:
        return state.settings.sync_priority
    record = state.last_record(member.name)
    return record.sync_priority if record is not None else 1


def _is_dependable(state: State, member: Incarnation) -> bool:
    """Whether this streaming standby confirms commits, and could take over."""
    record = state.peer(member.name).record
    if record is None or not record.eligible or (state.dcs.ok and not record.dcs_ok):
        return False
    return _unconfirmed_for(state, member) < state.settings.suspect_after


def _surely_gone(state: State, members: list[Incarnation]) -> bool:
    """Whether each of `members` is known to be down, or has been missing for `connect_wait`. A new
    primary must not drop standbys that are only slow to connect, or none could replace it."""
    wait = connect_wait(state.settings)
    return all(
        is_known_down(state, m) or state.now - state.server.missing_since[m] >= wait
        for m in members
    )


def _without_agent(state: State, streaming: frozenset[Incarnation]) -> frozenset[Incarnation]:
    """The streaming members whose agents have been silent for `standby_grace`, if enough others
    stream. The sync set does without them, since a member without an agent cannot vote."""
    silent = frozenset(
        m for m in streaming if state.silent_for(m.name) >= state.settings.standby_grace
    )
    enough = len(streaming - silent) >= max(1, state.settings.synchronous_node_count)
    return silent if enough else frozenset()


def _may_be_synchronous(state: State, member: Incarnation) -> bool:
    record = state.last_record(member.name)
    return record is None or record.sync or not state.settings.synchronous


def _streams_elsewhere(state: State, record: Record) -> bool:
    """Whether the member streams from another standby instead of this primary. A member that has
    not heard of the current term does not count: its upstream is just the previous primary."""
    register = state.register
    assert register is not None
    current = record.register is not None and record.register.term == register.term
    return current and record.streaming and record.upstream not in ("", state.me.name)


def _starts_new_version(state: State, record: Record) -> bool:
    """Whether the member may be missing only because a major upgrade has just been committed."""
    upgrade = state.register.committed_upgrade if state.register is not None else None
    if upgrade is None or state.recent_record(record.incarnation.name) is None:
        return False
    just_started = state.now - state.process.started_at < connect_wait(state.settings)
    return just_started and (upgrade.phase == ANALYZING or record.upgrade is not None)


def _is_connecting(state: State, member: Incarnation) -> bool:
    """Whether `member` is probably still connecting to this new primary. That is assumed of a
    healthy standby that needs no rewind; connecting takes about ten round trips. The primary can
    open to clients first, because a busy standby confirms commits before its agent says so."""
    record = state.recent_record(member.name)
    register = state.register
    if record is None or record.position is None or register is None:
        return False
    if state.server.opened and not _confirms_after_promotion(state, member):
        return False
    fork = next((t.start for t in register.terms if t.term == register.term), 0)
    can_follow = record.position.timeline == register.term or record.position.lsn <= fork
    return can_follow and record.state is PgState.STANDBY and not record.stalled


def _confirms_after_promotion(state: State, member: Incarnation) -> bool:
    """Whether this primary has only just been promoted, and no commit has long waited for
    `member`."""
    role = state.role
    is_new = isinstance(role, Primary) and state.now - role.promoted_at < connect_wait(
        state.settings
    )
    return is_new and _unconfirmed_for(state, member) < state.settings.suspect_after


def _is_reconnecting(state: State, member: Incarnation, missing: float) -> bool:
    """Whether a healthy standby may be missing only because this primary has just returned from a
    silence that `failover_timeout` allows. A walreceiver gives up after a few seconds of that."""
    record = state.recent_record(member.name)
    if not state.settings.failover_timeout or record is None or record.stalled:
        return False
    began, ended = state.network.isolated
    wait = connect_wait(state.settings)
    is_recent = state.now - ended < wait and missing < ended - began + wait
    return is_recent and record.state is PgState.STANDBY


def _may_leave(state: State, member: Incarnation, met: bool) -> bool:
    missing = state.now - state.server.missing_since.setdefault(member, state.now)
    record = state.last_record(member.name)
    if record is not None and (record.incarnation != member or record.leaving):
        return True
    if record is not None and _streams_elsewhere(state, record):
        return True
    if not _may_be_synchronous(state, member):
        return True
    if may_be_own_isolation(state, member.name) or _is_reconnecting(state, member, missing):
        return False
    if met:
        return max(missing, state.silent_for(member.name)) >= state.settings.standby_grace
    if _is_connecting(state, member) or (record and _starts_new_version(state, record)):
        return missing >= connect_wait(state.settings)
    # A report of a fault, or the end of a long interval, comes later than this agent would notice
    # silence at the shortest interval. Commits must not wait longer for that.
    delay = inf if _reports_fault(state, member) else state.peer(member.name).beat_delay
    missing = max(missing, min(missing + delay, _unconfirmed_for(state, member) - STALL))
    is_down = is_known_down(state, member) and not _site_may_be_failing(state, member)
    return is_down or missing >= state.settings.suspect_after


def _site_may_be_failing(state: State, member: Incarnation) -> bool:
    """Whether to delay removing a failed standby because it is in the primary's site, which may be
    failing as a whole. The other sites could elect a primary now, but not while the synchronous
    standby set is changing, since the `transitional_set` includes that standby."""
    register = state.register
    me = state.me.name
    assert register is not None
    by_site = cross_site_mode(state, me).promises_two_sites
    return (
        by_site and is_local(state, member.name, me) and spans_two_sites(state, register.sync_set)
    )


def with_set_appended(register: Register, sync_set: SyncSet, why: str) -> Register:
    """The register with `sync_set` listed last, after its `transitional_set`, if it needs one."""
    mixed = replace(
        register, sync_sets=(*register.sync_sets, *transitional_set(register.sync_sets, sync_set))
    )
    return replace(
        register, seq=register.seq + 1, sync_sets=with_sync_set(mixed, sync_set), why=why
    )


def with_old_sets_dropped(register: Register, why: str) -> Register:
    """The register with only its newest synchronous standby set. If commits wait for standbys of
    that set, they must be known to have all earlier commits, normally by a test commit (the
    barrier)."""
    return replace(register, seq=register.seq + 1, sync_sets=register.sync_sets[-1:], why=why)


def check_standby_names(state: State) -> None:
    """Have the sync set applied again if somebody else has changed synchronous_standby_names."""
    applied = state.server.applied
    postgres = state.postgres
    same = applied is None or postgres.standby_names == synchronous_standby_names(applied)
    if same or postgres.state is not PgState.PRIMARY or state.running_effect is not None:
        state.server.names_differ = 0
        return
    state.server.names_differ += 1
    if state.server.names_differ >= NAMES_OBSERVATIONS:
        state.announce(
            "refused",
            f"synchronous_standby_names was changed to {postgres.standby_names!r} outside "
            "pgregent; setting it back",
        )
        state.process.names_were_empty = (
            state.process.names_were_empty or not postgres.standby_names
        )
        state.server.applied = state.server.confirmed = None
