"""Tests how an agent judges its own server's responses. In each case, the current time is 100 s."""

from dataclasses import replace
from math import inf

import pytest

from pgregent.core.fitness import responsiveness as r
from pgregent.core.fitness.responsiveness import Responses, SessionError

NOW = 100.0
CANNOT_FORK = SessionError("cannot fork", 97, after_authentication=False)


def facts(**changes: object) -> Responses:
    usual = Responses(
        responded_at=90, postmaster_ran_at=NOW, postmaster_ran_before=98, login_began_at=99
    )
    return replace(usual, **changes)


@pytest.mark.parametrize(
    ("seen", "pending", "unresponsive"),
    [
        (facts(), False, False),
        (facts(), True, True),
        (facts(login_began_at=99.5), True, False),
        (facts(busy_at=99.5), True, False),
        (facts(busy_at=99), True, True),
        (facts(busy_at=NOW, login_unanswered=True), False, True),
        (facts(busy_at=NOW, postmaster_ran_at=99), False, True),
    ],
)
def test_unresponsive(seen: Responses, pending: bool, unresponsive: bool) -> None:
    assert r.is_unresponsive(seen, NOW, login_pending=pending) is unresponsive


def test_the_state_becomes_unknown() -> None:
    assert [r.is_state_unknown(at, NOW) for at in (96.5, 96)] == [False, True]


@pytest.mark.parametrize(
    ("seen", "asked_at", "cause", "outcome"),
    [
        (facts(), 99, "", (False, 90, inf)),
        (facts(busy_at=NOW), 71, "", (True, 98, inf)),
        (facts(busy_at=NOW), 70, "", (False, 90, 70)),
        (facts(busy_at=NOW), 99, "frozen", (False, 90, inf)),
        (facts(), 99, "locked", (True, 98, inf)),
        (facts(), 70, "queued", (False, 90, inf)),
        (facts(progressed_at=90), 70, "queued", (True, 90, inf)),
    ],
)
def test_late_query(
    seen: Responses, asked_at: float, cause: str, outcome: tuple[bool, float, float]
) -> None:
    flags = {name: name == cause for name in ("frozen", "queued", "locked")}
    waits = r.excuse_late_query(seen, NOW, asked_at, **flags)
    assert (waits, seen.responded_at, seen.queries_hang_since) == outcome


@pytest.mark.parametrize(
    ("unanswered", "asked_at", "counted"),
    [(False, 99, 98), (False, 95, 95), (False, 80, 90), (True, 99, 90)],
)
def test_query_response(unanswered: bool, asked_at: float, counted: float) -> None:
    r.count_query_response(seen := facts(login_unanswered=unanswered), asked_at)
    assert seen.responded_at == counted


@pytest.mark.parametrize(
    ("runs", "throttled", "counted"), [(True, True, NOW), (True, False, 90), (False, True, 90)]
)
def test_throttling(runs: bool, throttled: bool, counted: float) -> None:
    excused = r.excuse_throttling(seen := facts(), NOW, runs=runs, throttled=throttled)
    assert (excused, seen.responded_at) == (counted == NOW, counted)


@pytest.mark.parametrize(
    ("before", "connected", "counted"), [(90, False, 99), (90, True, 90), (0, True, 99)]
)
def test_login_response(before: float, connected: bool, counted: float) -> None:
    r.count_login_response(seen := facts(responded_at=before), 99, connected=connected)
    assert seen.responded_at == counted


@pytest.mark.parametrize(
    ("seen", "ready", "due"),
    [
        (facts(), True, False),
        (facts(), False, True),
        (facts(login_began_at=99.5), False, False),
        (facts(login_began_at=97), True, True),
        (facts(login_unanswered=True), True, True),
        (facts(session_error=CANNOT_FORK), True, True),
        (facts(flush_waits_since=99), True, True),
        (facts(flush_waits_since=99.5), True, False),
    ],
)
def test_login_due(seen: Responses, ready: bool, due: bool) -> None:
    assert r.is_login_due(seen, NOW, ready=ready) is due


@pytest.mark.parametrize(
    ("took", "pending", "locked", "hangs"),
    [
        (0, True, False, True),
        (0, True, True, False),
        (29, False, False, False),
        (30, False, False, True),
    ],
)
def test_login_may_hang(took: float, pending: bool, locked: bool, hangs: bool) -> None:
    assert r.may_login_hang(facts(login_took=took), login_pending=pending, locked=locked) is hangs


def test_a_login_that_hangs_without_load_is_repeated_once_and_is_then_a_fault() -> None:
    seen = facts(busy_at=NOW)
    rounds = [(r.count_login_delay(seen, NOW + 2 * n, 2), r.login_hang(seen)) for n in range(6)]
    assert rounds[:5] == [(False, None)] * 4 + [(True, None)]
    repeated, fault = rounds[5]
    assert fault and (repeated, fault.seconds, fault.restart_helps) == (False, 1, False)


@pytest.mark.parametrize("after", [False, True])
def test_a_restart_helps_only_against_errors_before_authentication(after: bool) -> None:
    fault = r.session_fault(replace(CANNOT_FORK, after_authentication=after), NOW)
    assert (fault.seconds, fault.restart_helps) == (3, not after)


def test_a_new_server_inherits_no_fault() -> None:
    seen = facts(login_unanswered=True, login_took=30, login_late_for=9, queries_hang_since=70)
    seen.session_error = CANNOT_FORK
    seen.forget_server()
    assert seen == facts(responded_at=0)
