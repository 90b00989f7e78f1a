"""Tests without a server which physical slots and copies a member keeps."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.ports.postgres import FOLLOWED, Upstream
from pgregent.core.types.problem_kinds import SLOT_MISSING, WORK_FAILING
from pgregent.member.server.server_config import ServerConfig, UpstreamCluster, copy_name
from pgregent.member.server.slots import physical_copies, physical_rules
from pgregent.member.server.slots.manager import REPORTED_AFTER, IdleSlots, SyncFailure
from pgregent.member.server.slots.member_copies import copies_to_give_up
from pgregent.member.server.slots.physical_rules import Changes, Owners
from pgregent.member.server.slots.slot_owners import record_managed
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from pgregent.postgres.queries.retained_wal import Retention
from pgregent.postgres.queries.slots import Slot
from tests.rigs.postgresql.configs import config_with

MB = 1 << 20
NOBODY = sql.Credentials(user="postgres", password="")
FOR_N1, FOR_N2, FOR_N3 = map(copy_name, ("n1", "n2", "n3"))
OTHERS = Owners(members={"n2", "n3"})
BARMAN = frozenset({"barman"})


def config(folder: Path = Path("/nowhere"), **changes: Any) -> ServerConfig:
    usual = ServerConfig(
        name="n1",
        data_dir=folder / "data",
        bin_dir=folder,
        log_file=folder / "log",
        listen_host="127.0.0.1",
        port=5432,
        superuser=NOBODY,
        replication=NOBODY,
        owner=None,
        user=None,
    )
    return config_with(usual, **changes)


def idle(name: str, lsn: int = 100) -> Slot:
    return Slot(name=name, active=False, restart_lsn=lsn, wal_status="reserved")


def active(name: str, lsn: int = 100) -> Slot:
    return replace(idle(name, lsn), active=True)


def lost(name: str, lsn: int = 0) -> Slot:
    return replace(idle(name, lsn), wal_status="lost")


def named(*slots: Slot) -> dict[str, Slot]:
    return {slot.name: slot for slot in slots}


def test_a_primary_has_slots_for_the_members_and_the_listed_consumers() -> None:
    listed = config(physical_slots=BARMAN | {"n1"})
    changes = physical_rules.changes_on_primary(listed, named(active("n2")), OTHERS)
    assert changes == Changes(create={"n3", "barman"})
    changes = physical_rules.changes_on_primary(listed, named(idle("n2"), idle("barman")), OTHERS)
    assert changes == Changes(create={"n3"}, advance={"n2", "barman"})


def test_a_primary_replaces_its_own_lost_slots_but_not_a_users() -> None:
    in_use = replace(lost("n3"), active=True)
    slots = named(lost("n2"), in_use, lost("mine"))
    changes = physical_rules.changes_on_primary(config(), slots, OTHERS)
    assert (changes.drop.keys(), changes.create, changes.advance) == ({"n2"}, {"n2"}, set())


def test_without_use_slots_no_server_has_slots_for_members() -> None:
    without = config(use_slots=False)
    changes = physical_rules.changes_on_primary(without, named(idle("n2")), OTHERS)
    assert (changes.drop.keys(), changes.create) == ({"n2"}, set())
    cascading = replace(OTHERS, downstream={"n3"})
    assert physical_rules.changes_on_standby(without, {}, cascading) == Changes()


@pytest.mark.parametrize(
    ("is_limited", "settings", "dropped"),
    [
        (True, {}, "removed"),
        (False, {}, "removed barman"),
        (False, {"physical_slots": BARMAN}, "removed"),
        (False, {"ignored_slots": BARMAN}, "removed"),
        (True, {"ignored_slots": frozenset({"removed"})}, ""),
        (False, {"ignored_slots": frozenset("*")}, ""),
    ],
)
def test_a_users_idle_slot_stays_while_its_wal_is_limited(
    is_limited: bool, settings: Any, dropped: str
) -> None:
    slots = named(
        *map(idle, ("removed", "barman", ARCHIVE_SLOT)), active("reading"), active("leaving")
    )
    owners = Owners(members=set(), former={"removed", "leaving"}, keeps_users_slots=is_limited)
    on_primary = physical_rules.changes_on_primary(config(**settings), slots, owners).drop
    on_standby = physical_rules.expiring_on_standby(config(**settings), slots, owners, set())
    assert on_primary.keys() == on_standby.keys() == set(dropped.split())
    assert all(on_primary.values()) and all(on_standby.values()), "the log gets a reason"
    assert physical_rules.changes_on_standby(config(**settings), slots, owners) == Changes()


def test_a_standby_has_slots_only_for_the_members_that_stream_from_it() -> None:
    owners = Owners(members={"n2", "n3", "n4", "n5", "n6", "n7"}, downstream={"n4", "n5", "n6"})
    slots = named(idle("n2"), active("n3"), idle("n4"), active("n5"), idle("n7"))
    changes = physical_rules.changes_on_standby(config(physical_slots={"n7"}), slots, owners)
    assert changes == Changes(release={"n2"}, create={"n6"}, advance={"n4"})


def test_only_copies_that_follow_no_original_expire() -> None:
    slots = named(idle(FOR_N2), idle(FOR_N3), idle("n4"))
    owners = Owners(members={"n2", "n3", "n4"}, downstream={"n4"}, keeps_users_slots=False)
    for ignored in (frozenset[str](), frozenset("*")):
        given = config(ignored_slots=ignored)
        assert list(physical_rules.expiring_on_standby(given, slots, owners, {FOR_N2})) == [FOR_N3]


def test_a_slot_expires_only_after_being_unused_without_a_break() -> None:
    slots = IdleSlots()
    assert slots.expired({"a": "why", "b": ""}, 60.0, 1000.0) == {}
    assert slots.expired({"a": "why"}, 60.0, 1059.0) == {}
    assert slots.expired({"a": "why", "b": ""}, 60.0, 1060.0) == {"a": "why"}


@pytest.mark.parametrize(
    ("slots", "lsn"),
    [
        ((), 0),
        ((idle("n2", 70), idle("n3", 10)), 70),
        ((active("n2", 70), idle(FOR_N2, 50)), 50),
        ((idle("n2", 70), lost(FOR_N2, 50)), 70),
    ],
)
def test_a_member_needs_the_wal_of_its_slot_and_of_its_copy(slots: Any, lsn: int) -> None:
    assert physical_rules.needed_lsn(named(*slots), "n2") == lsn


@pytest.mark.parametrize(
    ("slots", "replayed", "stays"),
    [
        ((idle(FOR_N2),), 0, True),
        ((lost(FOR_N2),), 0, False),
        ((idle(FOR_N2), idle("n2", 101)), 0, True),
        ((idle(FOR_N2), idle("n2", 100)), 0, False),
        ((idle(FOR_N2), idle("n2", 200)), 199, True),
        ((idle(FOR_N2), idle("n2", 200)), 200, False),
        ((idle(FOR_N2), active("n2", 200)), 0, False),
        ((idle(FOR_N2), lost("n2")), 0, True),
        ((active(FOR_N2), idle("n2")), 0, True),
    ],
)
def test_a_copy_stays_until_the_members_own_slot_has_its_wal(
    slots: Any, replayed: int, stays: bool
) -> None:
    here = named(idle("a_users"), *slots, idle(FOR_N3))
    found = physical_rules.unneeded_copies(here, {"n2"}, {"n2": replayed})
    assert found.keys() == ({FOR_N3} if stays else {FOR_N2, FOR_N3})


@pytest.mark.parametrize(
    ("lacking", "dropped"), [(-1, []), (0, []), (1, [FOR_N3]), (5, [FOR_N3, FOR_N2])]
)
def test_the_copy_with_the_least_wal_makes_room_first(lacking: int, dropped: list[str]) -> None:
    slots = (idle(FOR_N2, 10), idle(FOR_N3, 20), idle("mine", 30))
    assert copies_to_give_up(slots, lacking) == dropped


STANDBY = Retention(
    in_recovery=True,
    wal_end=2000 * MB,
    redo_lsn=1608 * MB,
    segment_size=16 * MB,
    keep_size=128 * MB,
    max_wal_size=256 * MB,
    limits_slots=False,
)


@pytest.mark.parametrize(
    ("slot", "free_mb", "goes"),
    [
        (idle(FOR_N3, 1000 * MB), 5000, False),
        (idle(FOR_N3, 1000 * MB), 1064, False),
        (idle(FOR_N3, 1000 * MB), 1063, True),
        (idle("barman", 1000 * MB), 500, True),
        (active("barman", 1000 * MB), 500, False),
        (idle("a_users", 1000 * MB), 500, False),
        (idle("barman", 0), 500, False),
        (idle(FOR_N3, 1599 * MB), 0, True),
        (idle(FOR_N3, 1600 * MB), 0, False),  # The last restartpoint needs this segment.
    ],
)
def test_a_copy_takes_at_most_half_of_the_room(slot: Slot, free_mb: int, goes: bool) -> None:
    assert bool(physical_rules.copies_beyond_room([slot], BARMAN, STANDBY, free_mb * MB)) is goes


@pytest.mark.parametrize(
    ("slot", "free_mb", "size_mb", "goes"),
    [
        (idle("n3", 1000 * MB), 321, 2000, False),
        (idle("n3", 1000 * MB), 320, 2000, True),
        (idle("n3", 1000 * MB), 565, 10_000, False),
        (idle("n3", 1000 * MB), 564, 10_000, True),
        (idle("n3", 1000 * MB), 2000, 100_000, False),
        (idle(FOR_N3, 1000 * MB), 100, 2000, True),
        (active("n3", 1000 * MB), 100, 2000, False),
        (idle("barman", 1000 * MB), 100, 2000, False),
        (idle("n3", 1536 * MB), 0, 2000, True),
        (idle("n3", 1537 * MB), 0, 2000, False),
    ],
)
def test_a_primary_gives_up_a_members_slot_only_to_keep_writing(
    slot: Slot, free_mb: int, size_mb: int, goes: bool
) -> None:
    primary = replace(STANDBY, in_recovery=False)
    found = physical_rules.members_beyond_room(
        [slot], {"n3"}, primary, free=free_mb * MB, size=size_mb * MB
    )
    assert bool(found) is goes


def test_a_copy_within_wal_keep_size_takes_no_room() -> None:
    keeping = replace(STANDBY, keep_size=1024 * MB)
    assert physical_rules.copies_beyond_room([idle(FOR_N3, 1000 * MB)], BARMAN, keeping, 0) == []


@pytest.mark.parametrize(
    ("needed", "replayed", "stays_away"),
    [
        ({FOR_N3: 1}, 100, True),
        ({FOR_N3: 99}, 500, True),
        ({FOR_N3: 100}, 500, False),
        ({FOR_N2: 50}, 500, False),
        ({FOR_N3: 50}, 99, False),
    ],
)
def test_a_dropped_copy_returns_when_its_original_has_caught_up_or_is_gone(
    needed: dict[str, int], replayed: int, stays_away: bool
) -> None:
    found = physical_rules.still_dropped({FOR_N3: 100}, needed, replayed)
    assert found == ({FOR_N3: 100} if stays_away else {})


def test_a_rewound_server_copies_the_idle_slots_whose_wal_it_has() -> None:
    given = config(physical_slots=BARMAN, ignored_slots=frozenset({"theirs"}))
    skipped = (*map(idle, ("n1", FOR_N1, "barman", "theirs", ARCHIVE_SLOT)), active("n4"))
    slots = (*skipped, idle("n5", 49), lost("n6", 60), idle("n2", 50), idle("n3"), idle(FOR_N3, 60))
    assert physical_rules.copies_after_rewind(given, slots, 50) == {FOR_N2: "n2", FOR_N3: FOR_N3}
    assert physical_rules.copies_after_rewind(given, slots, 0) == {}


def test_a_slot_counts_as_a_former_members_until_it_is_gone(tmp_path: Path) -> None:
    given = config(tmp_path)
    given.state_dir.mkdir()
    assert record_managed(given, {"n2", "n3"}, {"mine"}) == set()
    for _ in range(2):
        assert record_managed(given, {"n2"}, {"mine", "n2", "n3"}) == {"n3"}
    assert record_managed(given, {"n2"}, {"mine", "n2"}) == set()
    assert record_managed(given, {"n2"}, {"mine", "n2", "n3"}) == set(), "a user has made this one"


def test_the_slots_that_are_read_at_a_standby_leader_are_no_copies(tmp_path: Path) -> None:
    upstream = UpstreamCluster(host="a", port="5432", slot="link")
    given = config(tmp_path, physical_slots=BARMAN | {"link", "far"}, upstream_cluster=upstream)
    given.state_dir.mkdir()
    seen = (active("barman"), active("link"), idle("far"), active("n2"))
    assert physical_copies.record_consumers(given, seen) == BARMAN
    other_cluster = Upstream(name=FOLLOWED, host="a", port=5432)
    physical_copies.forget_consumers(given)
    assert physical_copies.followers(given, ("n2",), other_cluster) == {"link", "far"}
    leader = replace(other_cluster, name="n3")
    assert physical_copies.followers(given, ("n2",), leader) == {"barman", "link", "far", "n2"}
    for _ in range(2):
        physical_copies.forget_consumers(replace(given, upstream_cluster=None))
    assert physical_copies.followers(given, (), other_cluster) == {"barman", "link", "far"}


def test_a_failure_to_update_the_copies_is_reported_while_it_lasts(
    caplog: pytest.LogCaptureFixture,
) -> None:
    failure = SyncFailure()

    def kinds(now: float, **settings: Any) -> list[str]:
        return [problem.kind for problem in failure.problems(config(**settings), now)]

    failure.note("", 900.0)
    for reason, now in (("no login", 1000.0), ("no login", 1005.0), ("no route", 1010.0)):
        failure.note(reason, now)
    due = 1000.0 + REPORTED_AFTER
    assert (kinds(due), kinds(due + 1)) == ([], [WORK_FAILING])
    assert kinds(due + 1, physical_slots=BARMAN) == [SLOT_MISSING]
    failure.excuse(due)
    assert (kinds(due + 1), kinds(2000.0)) == ([], [WORK_FAILING])
    failure.note("", 2000.0)
    assert kinds(3000.0) == []
    assert len(caplog.records) == 2, "each reason is logged once"
