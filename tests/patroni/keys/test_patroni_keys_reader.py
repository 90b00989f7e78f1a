"""Tests the parsing of the DCS keys that Patroni 4.1 and older versions write."""

from typing import Any

import pytest

from pgregent.member.agent.patroni_keys.reader import running_agents, running_patronis
from pgregent.setup.adoption.decisions.adoption import EndedTimeline, PatroniState
from pgregent.setup.adoption.patroni_state import read_patroni_state
from tests.patroni.keys.patroni_keys_reader_helpers import BASE, entries


def test_all_keys_are_parsed() -> None:
    found = read_patroni_state(
        entries(
            initialize="7",
            history='[[1,100,"no recovery target","2026-01-02T03:04:05.5+00:00","b"],[2,200,"x"]]',
            sync='{"leader":"a","sync_standby":"b"}',
            status='{"optime":300,"slots":{"b":300}}',
        ),
        BASE,
    )
    ended = (
        EndedTimeline(
            timeline=1, at_lsn=100, why="no recovery target", at=1767323045.5, successor="b"
        ),
        EndedTimeline(timeline=2, at_lsn=200, why="x"),
    )
    assert found == PatroniState(running=(), system_id="7", primary="a", wal_end=300, history=ended)
    assert (found.timeline, found.last_primary) == (3, "a")


@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"history": "", "sync": "", "status": ""},
        {"history": "{}", "sync": "[]", "status": "{}"},
        {"history": '[["1",2,"x"],[1],7]', "sync": '{"leader":null}', "status": '{"optime":"x"}'},
        {"history": "[[[", "sync": "{", "status": "x"},
    ],
)
def test_missing_or_malformed_keys_are_ignored(keys: dict[str, str]) -> None:
    assert read_patroni_state(entries(**keys), BASE) == PatroniState()


def test_running_patronis_and_agents() -> None:
    ours, theirs = '{"api_url":"x","pgregent":"1"}', '{"api_url":"x"}'
    there: Any = {"members__a": ours, "members__b": theirs, "leader": "c"}
    assert running_patronis(entries(**there), BASE) == ("b", "c")
    assert running_patronis(entries(**there), BASE, leader_counts=False) == ("b",)
    assert running_agents(entries(**there), BASE) == ("a",)
    assert running_patronis(entries(leader="a", members__a=ours), BASE) == ()
    assert read_patroni_state(entries(**there), BASE).last_primary == "c"
    assert read_patroni_state(entries(**there), BASE, leader_counts=False).last_primary == ""
