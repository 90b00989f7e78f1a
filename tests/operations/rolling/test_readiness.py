"""Tests when a member counts as back after its turn, so that the next one may be stopped."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.reasons import code_of
from pgregent.operations.rolling.readiness import Duty, duty_of, wal_end, why_not_back
from tests.rigs.api.statuses import status_with

BARRED = ({"nofailover": True}, {"failover_priority": 0})


def status(
    *sync_sets: str, name: str = "b", own: dict[str, Any] | None = None, **changes: Any
) -> Any:
    """The status of a member that streams from `a`. Each sync set is a string of names."""
    member = {"state": "streaming", "receive_lsn": "0/500", "receive_lag": 0x100, "why": ""}
    rules = [{"members": [{"id": one} for one in names]} for names in sync_sets]
    document = {
        "name": name,
        "primary": "a",
        "serving": True,
        "state": "running",
        "tags": {},
        "register": {"rules": rules},
        "members": [
            {"name": "a", "incarnation": "a", "state": "running", "why": "", "receive_lsn": None},
            {"name": "b", "incarnation": "b", **member, **(own or {})},
        ],
        **changes,
    }
    return status_with(**document)


def stuck(*sync_sets: str, **changes: Any) -> Any:
    return status(*sync_sets, own={"state": "running"}, **changes)


def waits_for(before: Any, now: Any, *, catch_up_to: int = 0) -> tuple[str, str]:
    """Return what the procedure waits for before another member's turn, and at its end."""
    duty = replace(duty_of(before, usual_size=2), catch_up_to=catch_up_to)
    name = now.name if now else "b"
    between, at_end = (why_not_back(name, now, duty, is_relied_on=one) for one in (True, False))
    return code_of(between), code_of(at_end)


def test_a_standby_that_is_back() -> None:
    assert waits_for(status("bc"), status("bc"), catch_up_to=0x500) == ("", "")


def test_a_standby_that_has_kept_its_place_in_the_set_has_to_catch_up() -> None:
    assert waits_for(status("bc"), status("bc"), catch_up_to=0x600) == ("catching_up", "")


@pytest.mark.parametrize(
    ("now", "code"),
    [
        (None, "no_answer"),
        (status(state="starting"), "not_running"),
        (stuck("bc"), "not_streaming"),
    ],
)
def test_a_standby_that_is_not_back(now: Any, code: str) -> None:
    assert waits_for(status("bc"), now) == (code, code)


@pytest.mark.parametrize("before", [stuck(), None, status(state="stopped")])
def test_a_standby_that_was_broken_before_holds_up_only_other_members(before: Any) -> None:
    assert waits_for(before, stuck()) == ("not_streaming", "")


@pytest.mark.parametrize("tags", BARRED)
def test_nobody_waits_for_a_standby_that_neither_took_over_nor_streamed(tags: Any) -> None:
    assert waits_for(stuck(tags=tags), stuck(tags=tags)) == ("", "")
    assert waits_for(status(tags=tags), status(tags=tags), catch_up_to=0x600) == ("", "")


@pytest.mark.parametrize("tags", BARRED)
def test_a_reader_that_cannot_stream_again_warns_of_what_the_next_would_meet(tags: Any) -> None:
    assert waits_for(status(tags=tags), stuck(tags=tags)) == ("not_streaming", "not_streaming")


def test_a_delayed_standby_is_waited_for_only_if_commits_or_a_failover_need_it() -> None:
    def after(sync_set: str, tags: Any, replayed: int) -> tuple[str, str]:
        now = stuck(tags=tags, work={"replayed": replayed})
        return waits_for(status(sync_set, tags=tags), now)

    assert after("", BARRED[0], 0x4FF) == ("", "")
    assert after("b", BARRED[0], 0x4FF) == ("not_streaming", "")
    assert after("", {"failover_priority": 1}, 0x4FF) == ("not_streaming", "")
    for replayed in (0, 0x500):
        assert after("", BARRED[0], replayed) == ("not_streaming", "not_streaming")


def test_a_standby_that_only_reads_the_archive_is_back_once_it_runs() -> None:
    assert waits_for(status(name="a"), stuck(tags={"nostream": True})) == ("", "")


def test_a_primary_has_to_serve_and_a_standby_leader_to_run() -> None:
    primary = status(name="a")
    assert waits_for(primary, primary) == ("", "")
    assert waits_for(primary, status(name="a", serving=False)) == ("not_serving", "not_serving")
    leader = status(name="a", serving=False, primary=None, standby_leader="a")
    assert waits_for(leader, leader) == ("", "")


def test_a_former_primary_has_to_stream() -> None:
    assert waits_for(status(name="a"), stuck()) == ("not_streaming", "not_streaming")


@pytest.mark.parametrize(
    ("before", "now", "code"),
    [
        (["bc"], ["c"], "catching_up"),
        (["bc"], ["c", "bc"], "catching_up"),
        (["b"], ["c"], ""),  # Another standby has taken its place.
        (["bcd"], ["cd"], ""),  # The set was only larger while one stood in for another.
        (["cd"], ["c"], ""),
    ],
)
def test_commits_have_as_many_standbys_as_before(
    before: list[str], now: list[str], code: str
) -> None:
    assert waits_for(status(*before), status(*now)) == (code, "")


def test_an_asynchronous_standby_has_to_reach_what_the_primary_had_after_its_turn() -> None:
    goal = wal_end(status().members)
    assert waits_for(status(), status(), catch_up_to=goal) == ("catching_up", "")
    for own in ({"receive_lsn": "0/600"}, {"receive_lag": 0}):
        assert waits_for(status(), status(own=own), catch_up_to=goal) == ("", "")


def test_unknown_positions_hold_nobody_up() -> None:
    unknown = status(own={"receive_lsn": None, "receive_lag": None}, register=None)
    assert wal_end(unknown.members) == wal_end(status(own={"receive_lag": None}).members) == 0
    assert wal_end([]) == 0
    assert duty_of(unknown, usual_size=2) == Duty(has_streamed=True)
    assert waits_for(unknown, unknown) == ("", "")
