"""Tests the data that the web page shows for prepared states of the core."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.state import State
from pgregent.core.types.register import Position, SyncSet, Term
from pgregent.member.api.node import Node
from pgregent.operations.web_page.last_hour import INTERVAL_S, LastHour
from pgregent.operations.web_page.view import view
from tests.rigs.api.members import (
    END,
    EPOCH,
    N1,
    N2,
    N3,
    NOW,
    node,
    primary,
    standby,
    with_register,
)

PARTS = {"detected": 60, "agreed": 10, "promoted": 120, "opened": 10}


def shown(made: State, events: list[dict[str, Any]] | None = None) -> dict[str, Any]:
    return view(node(made), events or [], {})


def by_name(found: dict[str, Any]) -> dict[str, Any]:
    return {member["name"]: member for member in found["members"]}


def event(ts: float, member: str, term: int, **more: Any) -> dict[str, Any]:
    return {"ts": ts, "event": "primary", "member": member, "term": term, "why": "asked", **more}


def test_who_is_the_primary_and_what_commits_wait_for() -> None:
    for made in (primary(), standby()):
        found = shown(made)
        members = by_name(found)
        assert [name for name, member in members.items() if member["primary"]] == ["n1"]
        assert members["n1"]["serving"]
        assert found["served_at"] is None
        assert members["n2"]["streams_from"] == "n1"
        assert [name for name, member in members.items() if member["waited_for"]] == ["n2"]
        assert (found["commits"]["k"], found["commits"]["members"]) == (1, ["n2"])
        assert members["n3"]["if_dies"] == "writes would continue: no commit waits for this member"
    assert members["n2"]["why"] == "all is well"


def test_asynchronous_replication_has_no_synchronous_standby() -> None:
    sync_set = SyncSet(primary=N1, k=0, members=(N2, N3), lease=5.0)
    found = shown(with_register(standby(), sync_sets=(sync_set,)))
    assert found["commits"]["asynchronous"]
    assert not any(member["waited_for"] for member in found["members"])


def test_a_standby_that_is_missing() -> None:
    made = primary()
    made.peers["n3"].heard_at = NOW - 90
    lost = by_name(shown(made))["n3"]
    assert (lost["silent"], lost["streams_from"], lost["heard_at"]) == (True, None, EPOCH - 90)


def test_an_election_shows_when_the_downtime_began() -> None:
    made = with_register(standby(), electing=True)
    reported = made.peers["n1"].record
    assert reported is not None
    made.peers["n1"].record = replace(reported, serving=False)
    made.served_at = NOW - 0.5
    found = shown(made)
    assert (found["electing"], found["served_at"]) == (True, EPOCH - 0.5)


def test_downtimes_combine_terms_with_their_primaries_events() -> None:
    terms = (
        Term(term=1, primary=N2, parent=0, start=0, why="n2 created the cluster", at=EPOCH - 3000),
        Term(term=2, primary=N3, parent=1, start=0x2000000, why="n2 was killed", at=EPOCH - 2000),
        Term(term=3, primary=N1, parent=2, start=0x3000060, why="n3 was killed", at=EPOCH - 1000),
    )
    events = [
        event(EPOCH - 500, "n1", 3, outage_ms=900),
        event(EPOCH - 999, "n1", 3, outage_ms=200, parts_ms=PARTS),
        event(EPOCH - 3000, "n2", 1, outage_ms=0),
    ]
    again, newest, unknown = shown(with_register(primary(), terms=terms), events[::-1])["history"][
        "list"
    ]
    assert (again["from"], again["to"], again["ms"]) == ("", "n1", 900)
    assert (newest["from"], newest["to"], newest["why"]) == ("n3", "n1", "n3 was killed")
    assert (newest["start"]["lsn"], newest["start"]["parent"], newest["at"]) == (
        "0/3000060",
        2,
        EPOCH - 999,
    )
    assert newest["ms"] == sum(newest["parts"].values()) == 200
    assert (unknown["from"], unknown["to"], unknown["ms"]) == ("n2", "n3", None)


def test_the_rate_is_that_of_the_last_seconds_and_the_lag_that_of_the_standbys() -> None:
    made = primary()
    seconds = 0.0
    hour = LastHour(Node(state=made, scope="demo", clock=lambda: NOW + seconds))
    assert hour.sample().written is None
    for _ in range(2 * INTERVAL_S):
        seconds += 1
        made.postgres = replace(made.postgres, position=Position(3, END + int(seconds) * 1000))
        reading = hour.sample()
    assert reading.written == 1000
    # n2 and n3 have stayed where they were. The smallest distance of the last seconds counts.
    assert reading.lag == {"n2": 512 + 5000, "n3": 512 + 5000}
    assert len(hour.readings) == 2


def test_a_reading_has_the_own_lag_without_building_a_heartbeat(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Every agent takes a reading each second, and a heartbeat is the costliest thing it builds."""
    made = standby()
    made.postgres = replace(made.postgres, replay_lsn=END - 100)
    subject = node(made)
    monkeypatch.delattr("pgregent.member.api.node.record_of")
    assert LastHour(subject).sample().lag[made.me.name] == 100
