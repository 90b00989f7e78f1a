"""Tests how events become the history, and how a drill judges it."""

from typing import Any

import pytest

from pgregent.member.history.decisions.changes import changes
from pgregent.member.history.decisions.entries import Length, entries
from pgregent.operations.drill.record import compare


def event(ts: float, kind: str, member: str, **more: Any) -> Any:
    return {"v": 1, "ts": ts, "event": kind, "member": member, "term": 1, "why": "so", **more}


def test_a_change_names_its_keys_and_no_value() -> None:
    before = {"ttl": 30, "postgresql": {"parameters": {"work_mem": "4MB"}}, "loop_wait": 5}
    parameters = {"primary_conninfo": "password=hunter2"}
    after = {
        "ttl": 30,
        "pause": True,
        "postgresql": {"parameters": parameters},
        "slots": {"a": None},
    }
    paused, changed = changes(before, after)
    assert (paused.event, changed.event) == ("paused", "config")
    names = ("postgresql.parameters.primary_conninfo", "postgresql.parameters.work_mem")
    assert changed.keys == ("loop_wait", *names, "slots.a")
    assert "hunter2" not in repr(changed)
    assert not list(changes({"pause": False}, {}))


def test_a_key_that_may_hold_a_secret_is_not_named() -> None:
    after = {"zookeeper": {"set_acls": {"digest:admin:hunter2": ["ALL"]}}, "user hunter2": None}
    [changed] = changes({}, after)
    assert changed.keys == ("(hidden)", "zookeeper.set_acls.(hidden)")
    assert "hunter2" not in changed.why


def test_a_change_that_all_members_report_has_one_entry() -> None:
    first = [event(10 + n, "config", f"n{n}", config_version=2) for n in (1, 2, 3)]
    after_a_lost_dcs = [event(90 + n, "config", f"n{n}", config_version=2) for n in (1, 2)]
    reloads = [event(50, "reload", name) for name in ("n1", "n2")]
    found = entries([], [*first, *after_a_lost_dcs, *reloads])
    assert sorted((one.at, one.member) for one in found) == [
        (11, ""),
        (50, "n1"),
        (50, "n2"),
        (91, ""),
    ]


def test_an_event_of_release_0_6_keeps_its_number() -> None:
    [found] = entries([], [event(1, "primary", "n1", outage_ms=1200)])
    assert found.length == Length(min_ms=1200, max_ms=1200)


@pytest.mark.parametrize(
    ("bounds", "text"),
    [((20, 130), "130 ms"), ((2100, 3200), "2.10 s to 3.20 s"), ((0, 16000), "up to 16.0 s")],
)
def test_wide_bounds_are_shown_as_bounds(bounds: tuple[int, int], text: str) -> None:
    assert str(Length(min_ms=bounds[0], max_ms=bounds[1])) == text


@pytest.mark.parametrize(
    ("bounds", "clients_ms", "agrees"),
    [
        ((700, 750), 3200, False),
        ((5700, 5800), 1100, False),
        ((2800, 3200), 2400, False),
        ((2800, 3200), 3600, True),
        ((1000, 5000), 1100, True),
        (None, 40, True),
        (None, 900, False),
    ],
)
def test_a_drill_compares_only_the_new_events_with_its_clients(
    bounds: tuple[int, int] | None, clients_ms: int, agrees: bool
) -> None:
    old = [event(1, "primary", "n1", outage_ms=clients_ms)]
    new = (
        [event(2, "downtime", "n1", outage_min_ms=bounds[0], outage_ms=bounds[1])] if bounds else []
    )
    assert compare(old, [*old, *new], clients_ms).agrees is agrees
