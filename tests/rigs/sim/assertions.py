"""Checks one step of one member against the rules in the core's docstrings.

`invariants.py` sees the whole cluster, and reports harm such as a lost commit. A broken rule often
does harm only after further faults, so these assertions find a bug in fewer runs. A real agent does
not run them, because a wrong assertion would stop it.

Each function yields pairs: whether an assertion holds, and the sentence that states it.
"""

from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Any

from pgregent.core.effects import (
    AdmitClients,
    ApplySyncSet,
    Barrier,
    BeginRepair,
    CatchUp,
    Clone,
    CompleteWal,
    Effect,
    Follow,
    Initdb,
    Promote,
    Publish,
    Rewind,
    SetAside,
    Start,
    WriteRegister,
)
from pgregent.core.state import State
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register, SyncSet
from tests.rigs.sim.ledger import records_loss

Rules = Iterator[tuple[bool, str]]

enabled = True
"""This is False while a mutant runs, whose test has to show the harm of the injected bug."""


def broken_rules(before: Durable, state: State, effects: list[Effect]) -> list[str]:
    """Return each rule that a step has broken. `before` is the saved state before that step."""
    broken: list[str] = []
    if state.durable is not before:
        broken += [rule for holds, rule in _saved_state(before, state.durable) if not holds]
    for effect in effects:
        if rules := _RULES_BY_EFFECT.get(type(effect)):
            for holds, rule in rules(before, state, effect):
                if not holds:
                    broken.append(rule)
    return broken if enabled else []


# --- what a member saves, and tells the others -------------------------------------------------


def _saved_state(old: Durable, new: Durable) -> Rules:
    register = new.register
    seq = register.seq if register else 0
    yield (
        old.register is None or seq >= old.register.seq,
        "A member never goes back to an older register, which may name a replaced primary.",
    )
    if new.sealed_seq != old.sealed_seq:
        yield (
            new.sealed_seq in (0, seq) and seq > old.sealed_seq,
            "An early voter seals under its newest register, and stays sealed until it sees a "
            "later one, because its vote counts for that long.",
        )
    yield (
        new.incarnation != new.resigned,
        "A member never uses the identity under which it resigned as the primary, because "
        "elections assume that this identity acknowledges no commit.",
    )
    if register is not None and new.incarnation != old.incarnation:
        is_restored = register.restore is not None and register.restore.member == new.incarnation
        yield (
            is_restored or new.incarnation not in register.named,
            "The register does not name a member's new identity, except for a restored primary, "
            "so no election relies on that member for earlier commits.",
        )


def _heartbeat(_: Durable, state: State, effect: Publish) -> Rules:
    record, durable = effect.record, state.durable
    yield (
        record.beat < durable.beats,
        "Heartbeat numbers stay below the saved limit, at which the member's next agent begins.",
    )
    if (register := durable.register) is None:
        return
    if register.electing or durable.sealed_seq == register.seq:
        yield (
            not (record.grant or record.serving or record.admits_clients),
            "During an election, a member neither renews the old primary's lease nor asks for "
            "clients, because another primary may have been elected.",
        )
        if register.restore and record.vote and record.vote.round == register.round:
            yield (
                durable.restored == register.restore.id,
                "Data from before a restore never votes, because its WAL is another history.",
            )
    if record.short_lease_for:
        is_asynchronous = len(register.sync_sets) == 1 and register.sync_set.asynchronous
        yield (
            is_asynchronous and state.server.short_lease.confirmed,
            "A primary promises the short lease only if its one standby set is asynchronous, and "
            "its guard has confirmed a time to suspend it, because standbys take over after that.",
        )


# --- what a member writes to the register ------------------------------------------------------


def _write(_: Durable, state: State, effect: WriteRegister) -> Rules:
    old, new = state.register, effect.register
    yield from _register(new)
    for sync_set in new.sync_sets:
        yield from _sync_set(sync_set)
    # Invariant S7 covers the write that restores a lost register.
    if old is not None and not state.dcs.lost:
        yield from _register_change(state, old, new)


def _register(register: Register) -> Rules:
    if register.is_standby_cluster:
        yield (
            register.released and not register.term and not register.sync_sets,
            "A standby cluster's register is marked as released, and has no term or standby set, "
            "so that no agent holds an election.",
        )
    if register.term:
        yield (
            bool(register.sync_sets) and register.sync_set.primary == register.primary,
            "The newest standby set is the primary's own, because the primary applies that set.",
        )
        yield (
            any((t.term, t.primary) == (register.term, register.primary) for t in register.terms)
            and all(a.term < b.term for a, b in pairwise(register.terms)),
            "The history lists terms in order, including the current one, because standbys look "
            "up there whether they need a rewind.",
        )


def _sync_set(sync_set: SyncSet) -> Rules:
    members = sync_set.members
    yield (
        0 <= sync_set.k <= len(members) == len({*members} - {sync_set.primary}),
        "A set lists at least k standbys, each once and none of them its primary, because an "
        "election counts n - k + 1 of them.",
    )
    yield (
        not (sync_set.strict and members),
        "A set that blocks all commits lists no standby, or it would pass for an asynchronous set.",
    )
    yield (
        not sync_set.lease or sync_set.asynchronous,
        "Only an asynchronous set states a lease, because a lease lets one standby elect itself.",
    )


def _register_change(state: State, old: Register, new: Register) -> Rules:
    if not old.system_id:
        return  # The cluster has no data yet, and another member may begin to create it again.
    yield (
        new.round > old.round if new.electing and not old.electing else new.round >= old.round,
        "The round never falls, and each election raises it, so that no old vote counts again.",
    )
    yield (
        new.plain_slots == old.plain_slots,
        "An existing cluster keeps its naming of replication slots, since those slots retain WAL.",
    )
    if not (old.term and new.term):
        return
    if state.settings.minimum_k and new.sync_set.is_alone and new.sync_set != old.sync_set:
        is_requested = new.restore != old.restore or records_loss(new, after=old.newest_term)
        is_requested |= state.dcs.restore_requested_at >= 0 and new.term > old.term
        yield (
            is_requested and state.settings.strict_after_first_standby,
            "In strict mode, only an operator's command lets a primary commit alone, and only with "
            "strict_after_first_standby, because those commits are lost with one disk.",
        )
    drops_sets = any(sync_set not in new.sync_sets for sync_set in old.sync_sets)
    if new.term != old.term:
        yield (
            new.term > old.newest_term,
            "A new term is above every used or skipped term, whose timeline may exist somewhere.",
        )
        replaces_data = (new.restore, new.upgrade) != (old.restore, old.upgrade)
        accepts_loss = records_loss(new, after=old.newest_term)
        yield (
            not drops_sets or replaces_data or accepts_loss,
            "A failover or switchover keeps the old standby sets unless the operator accepts a "
            "loss, because the next election needs them if the new primary fails.",
        )
        return
    yield (
        not drops_sets or (state.is_primary and state.server.confirmed == new.sync_set),
        "The primary drops old standby sets only once the newest set is confirmed, because until "
        "then only the old standbys may have some commits.",
    )
    yield (
        new.electing or not old.electing or old.primary.name == state.me.name,
        "Only the primary cancels an election, because no other member knows that it works.",
    )


# --- what a member does to PostgreSQL ----------------------------------------------------------


def _start(before: Durable, state: State, effect: Start) -> Rules:
    if effect.upstream is not None or effect.sync_set is not None:
        yield from _extend_wal(before, state, effect)
    if effect.sync_set is not None and (register := state.register) and register.term:
        yield from _apply_sync_set(before, state, effect)
        yield (
            state.durable.promoted == register.term and state.server.written_seq == register.seq,
            "A server starts as the primary only in its own term, and after its agent has written "
            "the register, which proves that no other member has taken over.",
        )


def _extend_wal(_: Durable, state: State, __: Start | Follow | Promote) -> Rules:
    yield (
        not state.in_election,
        "During an election, no server is told to follow a primary or to become one, because its "
        "WAL would grow beyond its vote.",
    )


def _is_within_lease(state: State) -> bool:
    """Return whether the DCS or enough standbys have confirmed this primary within one lease. A
    primary without standbys needs no lease."""
    assert state.register is not None
    sync_set = state.register.sync_set
    if not sync_set.members:
        return True
    grants = sorted((state.peer(m.name).granted_at for m in sync_set.members), reverse=True)
    granted_at = grants[(sync_set.k or len(grants)) - 1]
    renewed_at = max(granted_at, state.dcs.read_at, state.dcs.confirmed_at)
    return state.now < renewed_at + (sync_set.lease or state.settings.lease)


def _promote(before: Durable, state: State, effect: Promote) -> Rules:
    yield from _extend_wal(before, state, effect)
    yield (
        state.is_primary and _is_within_lease(state),
        "Only the elected member is promoted, and only with a lease, since it may be replaced.",
    )
    yield (
        state.durable.promoting == effect.term,
        "A promotion is saved before it begins, because it may complete after the agent crashes.",
    )


def _apply_sync_set(_: Durable, state: State, effect: Start | ApplySyncSet) -> Rules:
    yield (
        state.register is not None and effect.sync_set == state.register.sync_set,
        "PostgreSQL gets only the register's newest standby set, so that an election knows which "
        "standbys may have confirmed a commit.",
    )


def _barrier(_: Durable, state: State, effect: Barrier) -> Rules:
    yield (
        state.server.applied == effect.sync_set,
        "A test commit begins only after its standby set is applied, or it would test the old set.",
    )


def _admit_clients(_: Durable, state: State, __: AdmitClients) -> Rules:
    yield (
        state.register is not None and state.server.confirmed == state.register.sync_set,
        "A restarted primary admits clients only once its standby set is confirmed, or they could "
        "read commits that a failover loses.",
    )


def _fetch_wal(_: Durable, state: State, __: CatchUp | CompleteWal) -> Rules:
    yield (
        state.in_election and state.server.catching_up,
        "A voter fetches WAL only in an election, and notes that, since its vote becomes outdated.",
    )


def _replace_data(before: Durable, state: State, effect: Rewind | Clone) -> Rules:
    register = state.register
    yield (
        register is not None
        and not state.in_election
        and all(sync_set.primary == register.primary for sync_set in register.sync_sets),
        "A rewind or clone waits until the new primary has dropped its predecessors' standby "
        "sets, because until then an election may need this member's WAL.",
    )
    yield (
        state.me != before.incarnation,
        "A rewind or clone gives the member a new identity, since it may lose confirmed commits.",
    )
    if isinstance(effect, Rewind):
        yield (
            state.durable.stage is Stage.REWIND,
            "A rewind is saved before it begins, because an interrupted one leaves unusable data.",
        )


def _begin_repair(_: Durable, state: State, __: BeginRepair) -> Rules:
    register = state.register
    sync_sets = register.sync_sets if register is not None else ()
    yield (
        register is not None
        and not state.in_election
        and all(sync_set.primary == register.primary for sync_set in sync_sets),
        "A repair in place waits until no election may need this member's WAL.",
    )
    yield (
        not any(state.me in sync_set.members for sync_set in sync_sets),
        "Data is overwritten only once no synchronous standby set names the member.",
    )


def _initdb(_: Durable, state: State, __: Initdb) -> Rules:
    has_claim = state.register is not None and state.is_primary and not state.register.term
    yield (
        has_claim and state.postgres.state is PgState.ABSENT,
        "Only the member that has claimed a new cluster runs initdb, and only without a data "
        "directory, so that no second cluster arises.",
    )


def _set_aside(_: Durable, __: State, effect: SetAside) -> Rules:
    yield (
        not (effect.install and effect.restore.unfenced),
        "Restored data is installed only once the old primary is fenced, or both could serve.",
    )


_RULES_BY_EFFECT: dict[type, Callable[[Durable, State, Any], Rules]] = {
    Publish: _heartbeat,
    WriteRegister: _write,
    Start: _start,
    Follow: _extend_wal,
    Promote: _promote,
    ApplySyncSet: _apply_sync_set,
    Barrier: _barrier,
    AdmitClients: _admit_clients,
    CatchUp: _fetch_wal,
    CompleteWal: _fetch_wal,
    Rewind: _replace_data,
    BeginRepair: _begin_repair,
    Clone: _replace_data,
    Initdb: _initdb,
    SetAside: _set_aside,
}
