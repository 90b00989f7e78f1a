"""Tests in the simulator when the primary role returns to its preferred member or site."""

from typing import Any

import pytest

from pgregent.core.reasons import code_of
from pgregent.core.state.roles import Failback, Primary
from pgregent.core.types.observation import Problem, Walsender
from pgregent.core.types.problem_kinds import ARCHIVE_FAILING, ARCHIVE_GAP, STALE_TABLESPACE
from tests.core.simulator.stories.failover.sites_helpers import (
    bring_back,
    configure,
    in_sites,
    lose,
    next_primary,
    state_of,
    switch_over,
)
from tests.core.simulator.stories.operations.failback_helpers import AFTER, stays
from tests.rigs.sim.story import Story


def after_a_failover(**wanted: Any) -> Story:
    """Site a has failed, and is back."""
    story = in_sites("aab", failback_after=AFTER, clients=False, **wanted or {"failback_site": "a"})
    lose(story, "a")
    story.primary_is("n3", within=5.0)
    story.acknowledges("n3")
    bring_back(story, "a")
    story.well()
    return story


@pytest.mark.parametrize("wanted", [{"failback_site": "a"}, {"failback_member": "n2"}])
def test_the_primary_returns_once_its_place_has_been_healthy(wanted: dict[str, str]) -> None:
    story = after_a_failover(**wanted)
    stays(story, AFTER / 2)
    next_primary(story, within=2 * AFTER)
    assert story.register.primary.name in wanted.get("failback_member", "n1 n2")
    story.well()
    stays(story)


def test_an_interruption_begins_the_time_again() -> None:
    story = after_a_failover(failback_member="n2")
    for _ in range(3):
        stays(story, AFTER / 2)
        story["n2"].kill_server()
    next_primary(story, within=2 * AFTER)


def test_there_is_none_in_a_pause_or_right_after_it() -> None:
    story = after_a_failover()
    configure(story, paused=True)
    stays(story)
    configure(story, paused=False)
    stays(story, AFTER / 2)
    next_primary(story, within=2 * AFTER)


def test_there_is_at_most_one_an_hour() -> None:
    story = after_a_failover()
    next_primary(story, within=2 * AFTER)
    story.well()
    lose(story, "a")
    story.primary_is("n3", within=5.0)
    bring_back(story, "a")
    story.well()
    stays(story)
    story["n3"].wall_offset += 3600
    next_primary(story, within=AFTER)


@pytest.mark.parametrize(("request_", "returns"), [({"site": "b"}, False), ({}, True)])
def test_a_primary_that_the_operator_has_chosen_stays(request_: Any, returns: bool) -> None:
    story = in_sites("ab", failback_site="a", failback_after=AFTER, clients=False)
    switch_over(story, **request_)
    story.primary_is("n2", within=7.0)
    story.run(2 * AFTER)
    assert story.serves("n1") == returns


@pytest.mark.parametrize("name", ["n3", "n1"])
def test_it_waits_for_a_base_backup(name: str) -> None:
    story = after_a_failover()
    senders = state_of(story, name).postgres.walsenders
    story.observes(
        name,
        walsenders=(
            *senders,
            Walsender(application_name="pg_basebackup", streaming=False, flush_lsn=0),
        ),
    )
    stays(story)
    story.observes(name)
    next_primary(story, within=AFTER)


@pytest.mark.parametrize(
    ("kind", "returns"), [(ARCHIVE_FAILING, False), (ARCHIVE_GAP, True), (STALE_TABLESPACE, True)]
)
def test_it_waits_for_a_problem_of_that_member(kind: str, returns: bool) -> None:
    story = after_a_failover(failback_member="n2")
    story.observes("n2", problems=(Problem(kind=kind, text=""),))
    story.run(2 * AFTER)
    assert story.serves("n2") == returns


def test_it_waits_while_replay_is_held_up() -> None:
    story = after_a_failover(failback_member="n2")
    server = story["n2"].server
    assert server is not None
    server.blocked = True
    story.acknowledges("n3")
    story.chapter()
    stays(story)
    story.silent("switchover")
    server.end_readers()
    next_primary(story, within=AFTER)


def test_a_failed_attempt_is_not_repeated_at_once() -> None:
    story = after_a_failover(failback_member="n2")
    operations = state_of(story, "n3").operations
    story.until("the failback begins", lambda: operations.switchover is not None, 2 * AFTER)
    configure(story, "n2", nofailover=True)
    story.until("it is cancelled", lambda: operations.switchover is None, 10.0)
    configure(story, "n2", nofailover=False)
    stays(story, 40.0)
    next_primary(story, within=30.0)


def failback_of(story: Story) -> Failback:
    role = state_of(story, "n3").role
    assert isinstance(role, Primary)
    return role.failback


LOSSES = pytest.mark.parametrize(
    ("name", "field", "value", "code"),
    [
        ("n3", "in_backup", True, "backup_running"),
        ("n2", "in_backup", True, "backup_running"),
        ("n3", "has_unlogged", True, "unlogged_tables"),
        ("n3", "has_unlogged", None, "unlogged_tables"),
    ],
)


@LOSSES
def test_it_waits_while_it_would_destroy_something(
    name: str, field: str, value: object, code: str
) -> None:
    story = after_a_failover(failback_member="n2")
    setattr(story[name].server, field, value)
    stays(story)
    assert (code_of(failback_of(story).why), failback_of(story).attempts) == (code, 0)
    setattr(story[name].server, field, False)
    next_primary(story, within=35.0)


@LOSSES
def test_it_checks_again_before_the_primary_stops(
    name: str, field: str, value: object, code: str
) -> None:
    story = after_a_failover(failback_member="n2")
    losses = state_of(story, "n3").operations.losses
    story.until("the first search", lambda: losses.search is not None, 2 * AFTER)
    setattr(story[name].server, field, value)
    stays(story, 5.0)
    assert code_of(state_of(story, "n3").operations.last.switchover_failure) == code
    story.acknowledges("n3")


def test_no_server_is_asked_before_a_failback_is_due() -> None:
    story = after_a_failover()
    stays(story, AFTER / 2)
    assert state_of(story, "n3").operations.losses.search is None
