"""Tests that an agent makes decisions when something has changed, not on every routine heartbeat,
and that it sends each peer the heartbeats which that peer needs."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.codec import encode
from pgregent.core.effects import Effect, Publish
from pgregent.core.events import PeerClosed, PeerHeard, PostgresExited, RegisterChanged, Tick
from pgregent.core.pace import next_tick
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.timing import FAILOVER_LIMIT, FAILOVER_TICK, HEARTBEAT, TICK
from pgregent.member.agent.inbox import Inbox
from tests.rigs.api.members import N1, N3, NOW, PRIMARY, REGISTER, STANDBY, record, standby

UNDECIDED = "no decision since"


def hear_primary(state: State, after: float, **changes: Any) -> list[Effect]:
    state.why = UNDECIDED
    heard = replace(record(N1, PRIMARY, serving=True), **changes)
    return step(state, PeerHeard(heard), NOW + after)


@pytest.fixture
def settled() -> State:
    """A standby that has just heard the primary, and sent a heartbeat."""
    state = standby()
    server = state.server
    server.upstream, server.upstream_term = N1, REGISTER.term
    server.upstream_address, server.application_name = ("127.0.0.1", 5432), state.me.label
    hear_primary(state, 0.0)
    assert state.agent.settled
    return state


def test_a_routine_heartbeat_is_noted_without_a_decision(settled: State) -> None:
    hear_primary(settled, 0.05, beat=6, replay_lsn=PRIMARY.replay_lsn + 8)
    assert settled.why == UNDECIDED
    assert settled.peers["n1"].heard_at == NOW + 0.05


@pytest.mark.parametrize(
    "news", [{"requests_failover": True}, {"serving": False}, {"answered_ago": 3.0}]
)
def test_news_is_acted_on_at_once(settled: State, news: dict[str, Any]) -> None:
    hear_primary(settled, 0.05, **news)
    assert settled.why != UNDECIDED


def test_a_standby_answers_the_primarys_heartbeat_before_its_own_timer(settled: State) -> None:
    assert next_tick(settled) > NOW + HEARTBEAT
    sent = [e.record for e in hear_primary(settled, 0.095, beat=6) if isinstance(e, Publish)]
    assert [own.heard["n1"] for own in sent] == [6]


def test_ticks_are_fine_while_the_primary_is_unheard_but_not_forever(settled: State) -> None:
    for silent, interval in ((0.25, FAILOVER_TICK), (FAILOVER_LIMIT + 1, TICK)):
        step(settled, Tick(), NOW + silent)
        assert next_tick(settled) == NOW + silent + interval


def test_a_settled_member_decides_only_on_every_fifth_heartbeat(settled: State) -> None:
    decided: list[int] = []
    for number in range(1, 11):
        hear_primary(settled, number * 0.101)
        decided += [number] if settled.why != UNDECIDED else []
    assert decided == [5, 10]


def test_new_settings_are_acted_on_with_the_next_heartbeat(settled: State) -> None:
    settled.settings = replace(settled.settings, paused=True)
    hear_primary(settled, HEARTBEAT)
    assert settled.why != UNDECIDED


def test_an_unchanged_heartbeat_neither_causes_nor_delays_a_decision(settled: State) -> None:
    hear_primary(settled, 0.01, serving=False)
    tick = next_tick(settled)
    hear_primary(settled, 0.015, serving=False, beat=6)
    assert (settled.agent.settled, settled.why, next_tick(settled)) == (False, UNDECIDED, tick)
    hear_primary(settled, 0.016, serving=False, replay_lsn=PRIMARY.replay_lsn + 8)
    assert settled.why != UNDECIDED


def test_reports_that_are_waiting_share_one_decision(settled: State) -> None:
    news = PeerHeard(record(N1, PRIMARY, requests_failover=True))
    routine = PeerHeard(record(N3, STANDBY))
    step(settled, news, NOW + 0.01, following=routine)
    assert settled.suspicion is None
    step(settled, routine, NOW + 0.01)
    assert settled.suspicion is not None


def test_a_report_is_acted_on_before_any_other_event(settled: State) -> None:
    news = PeerHeard(record(N1, PRIMARY, requests_failover=True))
    step(settled, news, NOW + 0.01, following=PostgresExited("killed"))
    assert settled.suspicion is not None


def recipients(effects: list[Effect]) -> list[set[str]]:
    return [{"n1", "n3"} - e.skipped for e in effects if isinstance(e, Publish)]


@pytest.mark.parametrize(
    ("other", "heartbeats"),
    [
        ({"slow_beats": True}, 2),
        ({}, 6),
        ({"slow_beats": True, "replicate_from": "n2"}, 6),
        ({"slow_beats": True, "dcs_lost": True}, 6),
    ],
    ids=["standby", "short timeout", "downstream", "restoring the DCS"],
)
def test_routine_heartbeats_between_standbys_are_rarer(
    settled: State, other: dict[str, Any], heartbeats: int
) -> None:
    settled.peers["n3"].record = record(N3, STANDBY, **other)
    sent = [to for n in range(1, 7) for to in recipients(hear_primary(settled, n * HEARTBEAT))]
    assert [sum(name in to for to in sent) for name in ("n1", "n3")] == [6, heartbeats]


def test_all_get_a_suspicion_at_once_but_not_a_register_from_elsewhere(settled: State) -> None:
    settled.peers["n3"].record = record(N3, STANDBY, slow_beats=True)
    newer = replace(REGISTER, seq=REGISTER.seq + 1)
    assert recipients(step(settled, RegisterChanged(newer), NOW + 0.01)) == [{"n1"}]
    assert recipients(hear_primary(settled, 0.02, requests_failover=True)) == [{"n1", "n3"}]


async def test_only_the_newest_heartbeat_of_each_connection_reaches_the_core() -> None:
    inbox, closed = Inbox(), PeerClosed("n1", True)
    first, second, third = (replace(record(N1, PRIMARY), beat=beat) for beat in (1, 2, 3))
    inbox.put_heartbeat("n1", encode(first))
    inbox.put_heartbeat("n1", encode(second))
    inbox.put(closed)
    inbox.put_heartbeat("n1", encode(third))
    inbox.put_heartbeat("n3", encode(first))
    inbox.put_heartbeat("n4", b"no record")
    assert await inbox.take() == [PeerHeard(second), closed, PeerHeard(third)]
