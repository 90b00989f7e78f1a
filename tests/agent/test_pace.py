"""A settled member decides once per heartbeat, and at once when anything but time and WAL moves."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.effects import Effect, Publish
from pgregent.core.events import PeerHeard, Tick
from pgregent.core.pace import next_tick
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.timing import FAILOVER_LIMIT, FAILOVER_TICK, HEARTBEAT, TICK
from tests.api.members import N1, NOW, PRIMARY, REGISTER, record, standby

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


@pytest.mark.parametrize("news", [{"down": True}, {"serving": False}, {"answered_ago": 3.0}])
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
