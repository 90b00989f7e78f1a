"""Tests in the simulator that a primary which commits keeps its role for its whole timeout, however
late the agents' queries are answered."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.fitness.responsiveness import is_state_unknown
from pgregent.core.types.observation import Fault, PgState, Postgres
from tests.core.simulator.stories.failover.asynchronous_helpers import state_of
from tests.core.simulator.stories.faults.network_faults_helpers import cluster, modes, sizes
from tests.core.simulator.stories.timing.failover_timeout_helpers import set_timeout
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.sick_port import SickPort
from tests.rigs.sim.story import Story

TIMEOUT = 20.0
Late = Callable[[Postgres, float], Postgres]
"""What an agent reports, from its last observation and the time, while its query is unanswered."""


@pytest.fixture(autouse=True)
def _watch_the_postmaster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Cluster, "port_class", SickPort)
    monkeypatch.setattr(Story, "copies_start", False)


def unanswered(last: Postgres, now: float) -> Postgres:
    if not is_state_unknown(last.answered_at, now):
        return last
    return Postgres(PgState.UNKNOWN, answered_at=last.answered_at, postmaster_runs=True)


def repeated(last: Postgres, now: float) -> Postgres:
    """The agent's poll itself does not end."""
    return last


def excused(last: Postgres, now: float) -> Postgres:
    """The agent sees that the CPUs are overloaded."""
    return replace(last, answered_at=now)


def with_slow_test_write(last: Postgres, now: float) -> Postgres:
    fault = Fault(text="no write completes", seconds=now - last.answered_at, of_disk=True)
    return replace(excused(last, now), fault=fault)


def delay_queries(story: Story, late: Late, *names: str) -> None:
    for name in names:
        node: Any = story[name]
        last = state_of(story, name).postgres
        node.agent.port.look = lambda node=node, last=last: late(last, node.clock())


def busy(members: int, mode: str, *, clients: bool = True) -> Story:
    story = cluster(members, mode, clients=clients)
    set_timeout(story, TIMEOUT)
    story.run(7.0)
    return story


def is_in_office(story: Story) -> Callable[[], bool]:
    server = story["n1"].server
    return lambda: story["n1"].server is server and story.register.round == 0


def assert_commits_for(story: Story, seconds: float, every: float = 0.7) -> None:
    holds, end = is_in_office(story), story.now + seconds
    while story.now < end:
        story.cluster.run(every, lambda: not holds())
        assert holds(), f"a primary that commits was replaced\n{story.transcript()}"
        story.acknowledges("n1")


@sizes
@modes
@pytest.mark.parametrize("of_primary", [unanswered, repeated])
@pytest.mark.parametrize("of_standbys", [None, unanswered, excused])
def test_late_queries_do_not_shorten_the_timeout(
    members: int, mode: str, of_primary: Late, of_standbys: Late | None
) -> None:
    story = busy(members, mode)
    delay_queries(story, of_primary, "n1")
    if of_standbys is not None:
        story.run(2.0)
        delay_queries(story, of_standbys, *list(story.cluster.nodes)[1:])
    assert_commits_for(story, TIMEOUT - 4.0)


@sizes
def test_a_primary_that_stays_unresponsive_is_given_up_after_the_timeout(members: int) -> None:
    story = busy(members, "on")
    holds = is_in_office(story)
    delay_queries(story, unanswered, "n1")
    seconds = story.until("n1 is given up", lambda: not holds(), TIMEOUT + 1.0)
    assert seconds > TIMEOUT - 1.0


@pytest.mark.parametrize("late", [unanswered, repeated])
def test_a_pause_between_commits_is_no_hang(late: Late) -> None:
    story = Story(clients=False)
    set_timeout(story, TIMEOUT)
    story.run(7.0)
    delay_queries(story, late, "n1")
    assert_commits_for(story, TIMEOUT - 5.0, every=3.0)


@pytest.mark.parametrize("late", [unanswered, repeated])
def test_a_primary_that_commits_nothing_gets_no_more_time(late: Late) -> None:
    story = Story(clients=False)
    set_timeout(story, TIMEOUT)
    story.run(7.0)
    holds = is_in_office(story)
    delay_queries(story, late, "n1")
    story.until("n1 is given up", lambda: not holds(), 6.5)


def test_a_slow_test_write_is_no_hung_disk_while_the_standbys_get_new_wal() -> None:
    story = busy(3, "on")
    delay_queries(story, with_slow_test_write, "n1")
    assert_commits_for(story, TIMEOUT - 4.0)


@pytest.mark.parametrize("is_dead", [True, False])
def test_a_failed_standby_does_not_excuse_a_hang_that_another_one_sees(is_dead: bool) -> None:
    story = busy(3, "off", clients=False)
    server = story["n1"].server
    delay_queries(story, unanswered, "n1")
    if is_dead:
        story["n3"].kill(silently=True)
    else:
        delay_queries(story, unanswered, "n3")
    story.until("n1 stops its server", lambda: story["n1"].server is not server, 8.0)
