"""Tests which results of the probes keep a restart or an update from beginning."""

from typing import Any

import pytest

from pgregent.operations.doctor.probe_results import FailedLogin, Probes
from pgregent.operations.rolling.obstacles import RESTART, UPDATE, find_obstacles

UPSTREAMS = {"a": "", "b": "a", "c": "a"}
"""The primary is `a`. The member `d` does not work."""


def kinds(name: str, probes: Probes, stopping: str, **options: bool) -> list[str]:
    options = {"has_new_programs": False, "switches_over": False, **options}
    found = list(find_obstacles({name: probes}, UPSTREAMS, stopping, **options))
    names = [one.kind for one in found]
    assert found == RESTART.blocking(found) == UPDATE.blocking(found, accepted=names)
    return names


def login(to: str, **changes: Any) -> Probes:
    fields = {"role": "replication", "user": "standby", "error": "password has expired"}
    return Probes(failed_logins=(FailedLogin(member=to, **(fields | changes)),))


def test_a_member_that_would_not_start_prevents_only_its_own_turn() -> None:
    probes = Probes(start_error="bad value", missing_tablespaces=("/disk",))
    assert kinds("b", probes, "ab") == ["start_would_fail", "tablespace_missing"]
    assert kinds("b", probes, "ab", has_new_programs=True) == ["tablespace_missing"]
    assert kinds("b", probes, "ac") == []
    assert kinds("d", probes, "d") == []


@pytest.mark.parametrize(("stopping", "is_obstacle"), [("b", True), ("a", True), ("c", False)])
def test_a_stream_that_could_not_be_opened_again(stopping: str, is_obstacle: bool) -> None:
    assert kinds("b", login("a"), stopping) == (["login_failed"] if is_obstacle else [])


def test_a_login_to_a_standby_matters_only_for_a_switchover() -> None:
    for name in ("a", "b"):
        assert kinds(name, login("c"), "abc") == []
        assert kinds(name, login("c"), "abc", switches_over=True) == ["login_failed"]


def test_an_agent_that_could_not_log_in_to_its_own_server() -> None:
    assert kinds("b", login("b", role="superuser"), "b") == ["login_failed"]
    assert kinds("b", login("b", role="superuser"), "ac") == []


@pytest.mark.parametrize(
    "error",
    [
        "could not fork new process for connection: Resource temporarily unavailable",
        "out of memory",
        'could not open file "global/1262": Too many open files',
    ],
)
def test_a_server_that_has_run_out_of_resources_may_be_restarted(error: str) -> None:
    assert kinds("a", login("a", role="superuser", error=error), "a") == []
    assert kinds("b", login("a", error=error), "a") == []
    assert kinds("b", login("a", error=error), "b") == ["login_failed"]


@pytest.mark.parametrize(
    "probes",
    [
        login("a", error="number of requested standby connections exceeds max_wal_senders"),
        login("a", from_file=True),
        login("a", role="rewind"),
        login(""),
    ],
)
def test_logins_that_the_change_does_not_need(probes: Probes) -> None:
    assert kinds("b", probes, "abc", switches_over=True) == []
