"""Tests what the core does in a standby cluster when a member's server does not come up."""

from dataclasses import replace

import pytest

from pgregent.core.cluster.standby_cluster import plan_demotion, plan_standby_cluster
from pgregent.core.effect_results import handle_done
from pgregent.core.effects import (
    Clone,
    Follow,
    PrepareClone,
    Rewind,
    Seal,
    Start,
    Stop,
    WriteRegister,
)
from pgregent.core.events import Done, Reinitialize, Sealed
from pgregent.core.failover.standby_leader import as_standby_cluster, led_by
from pgregent.core.heartbeats.problems import note_problems, problems
from pgregent.core.operations.reinitialize import begin_reinitialize
from pgregent.core.replication.upstream import REMOTE
from pgregent.core.state import State
from pgregent.core.synchronous.sync_sets import make_sync_set
from pgregent.core.timing import GONE_AFTER, RESTART_TIME
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import NEEDS_CLONE, Divergence, PgState, Postgres
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Position, Term
from pgregent.core.types.replacement import Replacement
from tests.core.simulator.stories.replication.standby_cluster_helpers import NOW, A, B, C, member


def hear(state: State, who: Incarnation, runs: PgState = PgState.STANDBY) -> None:
    peer = state.peer(who.name)
    peer.record = Record(
        who, 1, runs, position=Position(1, 100), host=f"host-{who.name}", port=5432
    )
    peer.heard_at, peer.closed = state.now, False


def plan(state: State) -> list[object]:
    """The effects that A asks for now."""
    state.out.clear()
    assert state.register is not None
    plan_standby_cluster(state, state.role, state.register)
    return [effect for effect in state.out if isinstance(effect, Clone | Rewind | Start | Stop)]


def test_a_server_that_waits_for_an_earlier_leader_is_restarted() -> None:
    state = member(led_by(B, 5, 1, "7", "b leads"), Stage.REWOUND)
    state.postgres = Postgres(PgState.STOPPED, disk_timeline=1)
    hear(state, B)
    hear(state, C)
    assert [type(effect) for effect in plan(state)] == [Start]
    assert plan(state) == []

    led = led_by(C, 6, 1, "7", "b has failed: c is the new leader of the standby cluster")
    state.durable, state.dcs.seq_seen_at = replace(state.durable, register=led), NOW
    assert plan(state) == []
    state.now += 6.0
    hear(state, C)
    assert [type(effect) for effect in plan(state)] == [Stop]


@pytest.mark.parametrize("leader", [PgState.STANDBY, PgState.STOPPED])
def test_a_rewound_server_that_never_accepts_connections_is_cloned(leader: PgState) -> None:
    """The leader may have come back with less WAL. Without a leader, no member stops."""
    state = member(led_by(B, 5, 1, "7", "b leads"), Stage.REWOUND)
    state.postgres = Postgres(PgState.STARTING)
    hear(state, B, leader)
    serves = leader is PgState.STANDBY
    assert [type(effect) for effect in plan(state)] == [Stop] * serves
    state.running_effect = None
    state.postgres = Postgres(PgState.STOPPED, disk_timeline=1)
    assert [type(effect) for effect in plan(state)] == [Clone if serves else Start]


def test_a_member_streams_from_the_standby_that_the_operator_names() -> None:
    state = member(led_by(B, 5, 1, "7", "b leads"))
    state.settings = replace(state.settings, replicate_from="c")
    state.postgres = Postgres(PgState.STANDBY, Position(1, 100), streaming=True)
    hear(state, B)
    hear(state, C)
    sources: list[object] = []
    for streams in (True, False):
        record = state.peer("c").record
        assert record is not None
        state.peer("c").record = replace(record, streaming=streams)
        state.running_effect, state.postgres = None, replace(state.postgres, streaming=streams)
        plan(state)
        sources += [effect.upstream for effect in state.out if isinstance(effect, Follow)]
    assert sources == [C, B]


@pytest.mark.parametrize("stage", [Stage.NONE, Stage.CLONE])
def test_a_lost_site_comes_back_without_taking_writes(stage: Stage) -> None:
    """Its configuration says already that it follows another cluster."""
    terms = (Term(term=3, primary=A, parent=2, start=50, why="a was the primary", at=0.0),)
    state = member(led_by(A, 5, 1, "7", ""), stage)
    register = replace(led_by(A, 5, 1, "7", ""), term=3, terms=terms, is_standby_cluster=False)
    register = replace(register, sync_sets=(make_sync_set(state, A, ()),), released=False)
    state.durable = replace(state.durable, register=register, promoted=3)
    state.postgres = Postgres(PgState.STOPPED, disk_timeline=3)
    state.dcs.read_at = state.now
    assert plan_demotion(state, register) == (stage is Stage.NONE)
    if state.running_effect is not None:
        handle_done(state, Done(state.running_effect))
        assert plan_demotion(state, register)
    written = [effect.register for effect in state.out if isinstance(effect, WriteRegister)]
    assert [(r.is_standby_cluster, r.primary, r.term) for r in written] == [(True, A, 0)] * len(
        written
    )
    assert len(written) == (stage is Stage.NONE)


@pytest.mark.parametrize(
    ("used", "timeline", "replaced_in", "term"),
    [
        (0, 1, 0, 26),
        (26, 1, 0, 27),
        (1, 1, 0, 50),
        (1, 26, 0, 51),
        (1, 26, 26, 51),
        (1, 1, 26, 50),
        (2, 1, 26, 50),  # The closed cluster has elected a member, and never promoted it.
        (1, 1, 50, 74),
    ],
)
def test_a_promotion_takes_a_term_that_no_site_has_used(
    used: int, timeline: int, replaced_in: int, term: int
) -> None:
    state = member(led_by(A, 5, 1, "7", ""))
    if replaced_in:
        notice = Replacement(system_id="7", parent=1, term=replaced_in, servers=())
        state.second_site.notice = notice
    register = as_standby_cluster(state, replace(led_by(A, 5, 1, "7", ""), term=used), "demoted")
    state.durable = replace(state.durable, register=register)
    state.settings = replace(state.settings, is_standby_cluster=False, promotes=True)
    end = Position(timeline, 100)
    state.postgres = Postgres(PgState.STANDBY, end)
    state.server.vote = Vote(round=1, position=end, newest_history=timeline, eligible=True)
    plan(state)
    assert state.out == [Seal(1, read_archive=True)]
    handle_done(
        state,
        Done(Seal(1, read_archive=True), Sealed(round=1, position=end, newest_history=timeline)),
    )
    plan(state)
    assert state.dcs.cas is not None and state.dcs.cas.register.term == term


@pytest.mark.parametrize("paused", [False, True])
def test_a_silent_server_is_stopped_unless_the_cluster_is_paused(paused: bool) -> None:
    state = member(led_by(A, 5, 1, "7", ""))
    state.settings = replace(state.settings, paused=paused)
    assert plan(state) == ([] if paused else [Stop(immediate=True)])


@pytest.mark.parametrize("leader", [A, B])
@pytest.mark.parametrize("reinit", [False, True])
def test_a_server_runs_until_its_clone_is_complete(leader: Incarnation, reinit: bool) -> None:
    """A leader's copy is used even though another member takes the lead when the server stops."""
    state = member(led_by(leader, 5, 1, "7", ""))
    state.postgres = Postgres(
        PgState.STANDBY,
        Position(1, 100),
        divergence=None if reinit else Divergence(lsn=NEEDS_CLONE, comparisons=2),
    )
    hear(state, B)
    if reinit:
        begin_reinitialize(state, Reinitialize())
    source = REMOTE if leader == A else B
    assert plan(state) == [] and state.rejoining.clone_in_progress == PrepareClone(
        source=source, term=0
    )
    handle_done(state, Done(Follow(source, 0)))
    assert plan(state) == []
    handle_done(state, Done(PrepareClone(source=source, term=0)))
    assert plan(state) == [Stop(immediate=False)]
    state.durable = replace(state.durable, register=led_by(B, 6, 1, "7", ""))
    stopped = Postgres(PgState.STOPPED, disk_timeline=1)
    handle_done(state, Done(Stop(immediate=False), None, stopped))
    assert plan(state) == [Clone(source=source, term=0)]


@pytest.mark.parametrize("lacks_slots", [False, True])
def test_a_leader_without_logical_slots_lets_an_equal_member_be_promoted(lacks_slots: bool) -> None:
    state = member(led_by(A, 5, 1, "7", ""))
    state.settings = replace(state.settings, is_standby_cluster=False, promotes=True)
    end = Position(1, 100)
    state.postgres = Postgres(PgState.STANDBY, end, lacks_slots=lacks_slots)
    hear(state, B)
    plan(state)
    handle_done(
        state, Done(Seal(1, read_archive=True), Sealed(round=1, position=end, newest_history=1))
    )
    plan(state)
    assert state.dcs.cas is not None
    assert state.dcs.cas.register.primary == (B if lacks_slots else A)


@pytest.mark.parametrize("has_host", [True, False])
def test_a_leader_that_cannot_stream_from_its_host_reports_it(has_host: bool) -> None:
    state = member(led_by(A, 5, 1, "7", ""))
    state.settings = replace(state.settings, follows_host=has_host)
    state.postgres = Postgres(PgState.STANDBY, Position(1, 100), has_restore_command=True)
    state.server.upstream = REMOTE
    for _ in range(3):
        state.now += 61.0
        note_problems(state)
    assert [p.kind for p in problems(state)] == ["standby_stuck"] * has_host
    assert state.reads_archive is not has_host


@pytest.mark.parametrize(
    ("leaders", "stops"),
    [(Position(1, 90), False), (Position(26, 120), False), (Position(2, 120), True)],
)
def test_a_leader_that_has_diverged_is_rewound_first(leaders: Position, stops: bool) -> None:
    state = member(replace(led_by(B, 5, 1, "7", ""), last_term=26))
    state.postgres = Postgres(
        PgState.STANDBY, Position(1, 100), divergence=Divergence(lsn=50, comparisons=2)
    )
    hear(state, B)
    state.peer("b").record = Record(B, 1, PgState.STANDBY, position=leaders, host="b", port=5432)
    assert plan(state) == [Stop(immediate=False)] * stops


@pytest.mark.parametrize(
    ("found", "acts"),
    [
        (Divergence(lsn=50, comparisons=1), False),
        (Divergence(lsn=50, comparisons=2), True),
        (Divergence(lsn=NEEDS_CLONE, comparisons=9, archive_failed_for=59.0), False),
        (Divergence(lsn=NEEDS_CLONE, comparisons=9, archive_failed_for=60.0), True),
    ],
)
def test_data_is_replaced_only_after_a_confirmed_divergence(found: Divergence, acts: bool) -> None:
    """The upstream cluster may just have failed over, and a segment may still reach the archive."""
    state = member(led_by(A, 5, 1, "7", ""))
    state.postgres = Postgres(PgState.STANDBY, Position(1, 100), divergence=found)
    assert bool(Stop(immediate=False) in plan(state) or state.rejoining.clone_in_progress) == acts


@pytest.mark.parametrize(
    ("other", "lsn", "waited", "leads"),
    [
        (PgState.STANDBY, 100, 0.0, False),
        (PgState.STOPPED, 100, 0.0, True),
        (PgState.STANDBY, 200, 0.0, True),
        (PgState.STANDBY, 100, GONE_AFTER, True),
    ],
)
def test_an_unfit_member_lets_a_healthy_one_with_as_much_wal_replace_the_leader(
    other: PgState, lsn: int, waited: float, leads: bool
) -> None:
    state = member(led_by(B, 5, 1, "7", "b leads"))
    state.postgres = Postgres(PgState.STANDBY, Position(1, lsn), replay_paused=True)
    state.role.leader_ran_at = NOW - RESTART_TIME - waited
    hear(state, B, PgState.STOPPED)
    hear(state, C, other)
    plan(state)
    assert (state.dcs.cas is not None) == leads
