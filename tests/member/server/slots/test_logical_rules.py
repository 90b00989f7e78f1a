"""Tests the decisions about logical slots that need no server."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.problem_kinds import CONSUMER_GONE, SLOT_LOST, SLOT_UNPROTECTED
from pgregent.member.server.saved import slot_files
from pgregent.member.server.saved.slot_files import Disconnection, Promotion, Tracked
from pgregent.member.server.server_config import ServerConfig, copy_name
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.member.server.slots import logical_rules as rules
from pgregent.member.server.slots.logical import are_in_use
from pgregent.member.server.slots.logical_install import Room, in_order
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.slots import LogicalSlot
from tests.rigs.postgresql.configs import config_with

ROLE = sql.Credentials(user="postgres", password="")
CONFIG = ServerConfig(
    name="n1",
    data_dir=Path("data"),
    bin_dir=Path("bin"),
    log_file=Path("log"),
    listen_host="127.0.0.1",
    port=5432,
    superuser=ROLE,
    replication=ROLE,
    owner=None,
    user=None,
)
LISTING = config_with(
    CONFIG, logical_slots={"cdc": LogicalSlotConfig(database="shop", plugin="pgoutput")}
)
CDC = frozenset({"cdc"})
NONE = frozenset[str]()


def slot(name: str = "cdc", **changes: Any) -> dict[str, LogicalSlot]:
    usual = LogicalSlot(
        name=name,
        database="shop",
        active=False,
        confirmed_lsn=100,
        lost=False,
        failover=False,
        synced=False,
        restart_lsn=50,
        plugin="pgoutput",
    )
    return {name: replace(usual, **changes)}


def test_only_complete_valid_and_lasting_slots_must_survive() -> None:
    found = slot() | slot("unfinished", confirmed_lsn=0) | slot("invalid", lost=True)
    found |= slot("pg_16390_sync_16385_7301") | slot("pg_1_sync_2_3_mine")
    assert rules.slots_to_preserve(CONFIG.slots, found).keys() == {"cdc", "pg_1_sync_2_3_mine"}


@pytest.mark.parametrize(
    ("entry", "survives"),
    [
        ({"name": "cdc"}, False),
        ({"name": "cdc", "type": "logical", "database": "shop", "plugin": "pgoutput"}, False),
        ({"name": "cdc", "database": "other"}, True),
        ({"type": "physical"}, True),
    ],
)
def test_a_slot_is_ignored_if_all_of_one_entry_matches_unless_it_is_listed(
    entry: dict[str, str], survives: bool
) -> None:
    entries = ({"name": "another"}, entry)
    kept = rules.slots_to_preserve(config_with(CONFIG, ignore_entries=entries).slots, slot())
    assert bool(kept) == survives
    assert rules.slots_to_preserve(config_with(LISTING, ignore_entries=entries).slots, slot())


def missing(**given: Any) -> tuple[frozenset[str], ...]:
    """Return the new, lost and unreported slots of a primary that lists `cdc`, but lacks it."""
    usual = {"listed": CDC, "existing": NONE, "recorded": NONE, "before": Tracked(), "timeline": 2}
    found = rules.find_missing(**usual | given)
    return found.new, found.lost, found.unreported


def test_a_listed_slot_is_created_only_if_nothing_says_that_it_has_existed() -> None:
    assert missing() == (CDC, NONE, NONE)
    assert missing(recorded=CDC) == (NONE, CDC, CDC)
    assert missing(before=Tracked(names=CDC)) == (NONE, CDC, CDC)
    assert missing(before=Tracked(names=CDC, timeline=2)) == (NONE, CDC, CDC)
    assert missing(before=Tracked(lost=CDC, timeline=2)) == (NONE, CDC, NONE)
    assert missing(existing=CDC, recorded=CDC, before=Tracked(names=CDC)) == (NONE, NONE, NONE)


def test_an_unlisted_slot_counts_as_lost_only_after_a_change_of_primary() -> None:
    assert missing(listed=NONE, before=Tracked(names=CDC)) == (NONE, NONE, CDC)
    assert missing(listed=NONE, before=Tracked(names=CDC, timeline=2)) == (NONE, NONE, NONE)


def test_lost_and_invalidated_slots_are_reported_unless_they_are_ignored() -> None:
    assert rules.loss_problems(CONFIG.slots, slot(), NONE) == ()
    invalid = slot("old", lost=True) | slot("fine")
    lost, invalidated = rules.loss_problems(CONFIG.slots, invalid, CDC)
    assert lost.kind == invalidated.kind == SLOT_LOST
    assert "cdc" in lost.text and "old" in invalidated.text and "fine" not in invalidated.text
    ignoring = config_with(CONFIG, ignore_entries=({"name": "old"},))
    assert rules.loss_problems(ignoring.slots, invalid, NONE) == ()


def test_consumers_can_wait_from_17_on_if_the_standbys_slots_are_named() -> None:
    assert not rules.why_none_can_wait(CONFIG, 17)
    assert rules.why_none_can_wait(CONFIG, 16)
    assert "use_slots" in rules.why_none_can_wait(config_with(CONFIG, use_slots=False), 17)
    for value, can_wait in (("", False), ("n2", True)):
        config = replace(CONFIG, parameters={"synchronized_standby_slots": value})
        assert bool(rules.why_none_can_wait(config, 17)) != can_wait


ONCE = {"cdc": Disconnection(at=1000.0, count=1, confirmed_lsn=100)}
LATE = 1000.0 + rules.RETURN_TIMEOUT


@pytest.mark.parametrize(
    ("found", "is_settled", "is_gone"),
    [
        (slot(failover=True), False, True),
        (slot(), False, True),
        (slot(failover=True, active=True), True, False),
        (slot(failover=True, confirmed_lsn=101), True, False),
        (slot(active=True), False, False),
        ({}, True, False),
    ],
)
def test_a_disconnected_consumer_has_to_return(
    found: dict[str, LogicalSlot], is_settled: bool, is_gone: bool
) -> None:
    assert rules.unsettled(ONCE, found) == ({} if is_settled else ONCE)
    assert [p.kind for p in rules.gone_problems(ONCE, found, LATE)] == [CONSUMER_GONE] * is_gone
    assert rules.gone_problems(ONCE, found, LATE - 1) == ()


def test_each_unprotected_slot_is_reported_with_its_own_reason() -> None:
    assert rules.unprotected_problems({}) == ()
    first, second = rules.unprotected_problems({"a1": "why1", "b2": "why2", "c3": "why1"})
    assert first.kind == second.kind == SLOT_UNPROTECTED
    assert all(word in first.text for word in ("a1", "c3", "why1")) and "b2" not in first.text
    assert all(word in second.text for word in ("b2", "why2"))


def test_a_new_primary_skips_more_than_the_old_one_is_known_to_have_sent() -> None:
    margin = rules.UNREPORTED_BYTES
    assert rules.first_unsent_lsn(fork=1000, sent=0) == 1000 + margin
    assert rules.first_unsent_lsn(fork=1000, sent=1300) == 1600 + margin


def discarded(
    names: frozenset[str] = CDC, can_wait: bool = True, skipped: int = 5000, **noted: Any
) -> str:
    promotion = replace(Promotion(timeline=2, sent=2000), **noted)
    found = rules.discarded_wal_incident(
        promotion, names, can_wait=can_wait, fork=1000, skipped=skipped
    )
    return found.text if found else ""


def test_discarded_wal_is_reported_for_the_consumers_that_did_not_wait() -> None:
    assert not discarded()
    assert "cdc" in discarded(can_wait=False)
    assert not discarded(can_wait=False, sent=1000)
    only_one = discarded(CDC | {"waiting"}, unprotected=CDC)
    assert "cdc" in only_one and "waiting" not in only_one
    assert "miss" not in only_one and "miss" in discarded(can_wait=False, skipped=2000)


def test_an_accepted_loss_is_reported_for_all_consumers() -> None:
    assert "cdc" in discarded(accepts_loss=True, sent=0)
    assert not discarded(NONE, accepts_loss=True)


def room(limit: int, needed_as_primary: int = 0, **physical: int) -> Room:
    """A standby with the slot `cdc` and the copies of two members' slots."""
    copies = {copy_name("n1"): 10, copy_name("n3"): 20}
    return Room(
        limit=limit, logical=CDC, physical=copies | physical, needed_as_primary=needed_as_primary
    )


def test_copies_of_members_slots_make_way_for_a_logical_slot() -> None:
    assert room(5).displaced_by("new") == room(4).displaced_by("new") == []
    assert room(3).displaced_by("new") == [copy_name("n3")]
    assert room(3, barman=99).displaced_by("new") == [copy_name("n3"), copy_name("n1")]
    assert room(1).displaced_by("cdc") == []


def test_a_logical_slot_takes_no_room_that_other_slots_need() -> None:
    assert room(4, needed_as_primary=2).displaced_by("new") == []
    for full in (room(1), room(2, barman=1), room(3, needed_as_primary=2)):
        with pytest.raises(Refused, match="max_replication_slots"):
            full.displaced_by("new")
    with pytest.raises(Refused, match="physical"):
        room(9, barman=1).displaced_by("barman")


def test_listed_slots_are_copied_first_and_then_those_with_the_least_wal() -> None:
    found = slot("old", restart_lsn=2) | slot("new", restart_lsn=3) | slot("cdc", restart_lsn=1)
    assert in_order(LISTING.slots, found.values()) == ["cdc", "new", "old"]


def test_slots_are_in_use_if_they_are_listed_or_tracked(tmp_path: Path) -> None:
    config = replace(CONFIG, data_dir=tmp_path / "data")
    config.state_dir.mkdir()
    assert not are_in_use(config)
    assert are_in_use(replace(LISTING, data_dir=config.data_dir))
    slot_files.write_tracked(config, CDC)
    assert are_in_use(config)
