"""What `adopt` and `release` conclude from Patroni's keys, and which settings `adopt` changes."""

from typing import Any

import pytest

from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.setup.adoption.decisions.adoption import PatroniState
from pgregent.setup.adoption.patroni_state import read_patroni_state
from pgregent.setup.adoption.plan import dynamic_config_changes
from tests.patroni.keys.patroni_keys_reader_helpers import BASE, entries


def read(**keys: str) -> PatroniState:
    return read_patroni_state(entries(**keys), BASE)


@pytest.mark.parametrize(
    ("status", "end"), [('{"optime":300}', 300), ("300", 300), ('{"optime":"x"}', 0), ("{}", 0)]
)
def test_the_primarys_last_position(status: str, end: int) -> None:
    assert read(status=status).wal_end == end


def test_the_history_tells_the_timeline_and_its_primary() -> None:
    state = read(history='[[1,100,"x"],7,[2,200,"y","2026-01-02T03:04:05+00:00","b"]]')
    assert (state.timeline, state.last_primary) == (3, "b")
    assert [ended.at for ended in state.history] == [0.0, 1767323045.0]


def test_keys_that_name_nothing_are_like_missing_keys() -> None:
    assert read(sync='{"leader":null}', history="7") == read() == PatroniState()


def test_the_key_leader_is_patronis_unless_an_agent_may_have_left_it() -> None:
    keys = entries(leader="a", sync='{"leader":"b"}')
    assert read_patroni_state(keys, BASE) == PatroniState(running=("a",), leader="a", primary="b")
    assert read_patroni_state(keys, BASE, leader_counts=False) == PatroniState(primary="b")


UNLIMITED = {"max_slot_wal_keep_size": -1}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (None, UNLIMITED),
        ({"max_slot_wal_keep_size": "5GB"}, {"max_slot_wal_keep_size": "5GB"}),
        ({"synchronous_commit": "local"}, UNLIMITED),
        (
            {"synchronous_commit": "remote_apply"},
            {"synchronous_commit": "remote_apply", **UNLIMITED},
        ),
    ],
)
def test_slots_keep_their_wal_and_commits_wait_after_an_adoption(
    before: dict[str, Any] | None, after: dict[str, Any]
) -> None:
    document = {"postgresql": {"parameters": before}} if before else {}
    changed = merge_patch(document, dynamic_config_changes(document))
    assert changed == {"postgresql": {"parameters": after}}
