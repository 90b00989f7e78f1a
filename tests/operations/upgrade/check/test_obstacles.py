"""Which objects and settings stop a major upgrade, and of which the operator is only told."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.operations.upgrade.check import obstacles
from pgregent.operations.upgrade.steps.facts import Slot
from pgregent.operations.upgrade.steps.programs import ORIGINS
from pgregent.postgres.needs.model import Kind, Need
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from tests.operations.upgrade.check.examples import cluster, config, database, expect

MEMBERS = ("a", "b")
IDLE = obstacles.Activity(
    is_standby=False,
    prepared=(),
    closed_databases=(),
    streaming=(),
    subscriptions=(),
    origins=(),
    is_delayed=False,
    is_paused=False,
)


def slot(name: str, database: str = "", *, active: bool = False) -> Slot:
    return Slot(
        name=name, database=database, plugin="", two_phase=False, active=active, confirmed_lsn=0
    )


def test_prepared_transactions_and_closed_databases_stop_the_upgrade() -> None:
    expect(obstacles.of_primary(IDLE))
    busy = replace(IDLE, prepared=["order 7"], closed_databases=["attic"])
    expect(obstacles.of_primary(busy), blockers=["order 7", "attic"])


def test_only_a_logical_slot_without_its_consumer_stops_the_upgrade() -> None:
    slots = [slot("idle", "shop"), slot("read", "shop", active=True)]
    found = obstacles.of_consumers(config(), MEMBERS, slots, ())
    expect(found, blockers=["slot idle"], notes=["slot read"])


def test_only_physical_consumers_outside_the_cluster_are_named() -> None:
    own = [slot(ARCHIVE_SLOT), slot(config().slot_of("b"))]
    expect(obstacles.of_consumers(config(), MEMBERS, own, ["b", "b@7"]))
    found = obstacles.of_consumers(config(), MEMBERS, [*own, slot("site")], ["b", "barman@b"])
    expect(found, notes=["to slot site, barman@b ends"])


@pytest.mark.parametrize(
    ("activity", "nostream", "notes"),
    [
        ({}, False, []),
        ({"is_paused": True}, False, ["pg_wal_replay_resume"]),
        ({"is_delayed": True}, False, ["cloned"]),
        ({}, True, ["cloned"]),
    ],
)
def test_a_late_standby_is_announced_as_a_clone(
    activity: dict[str, bool], nostream: bool, notes: list[str]
) -> None:
    state = replace(IDLE, **activity)
    expect(obstacles.of_standby(config(nostream=nostream), MEMBERS, state, (), ()), notes=notes)


def test_a_standby_loses_only_the_slots_that_no_agent_keeps() -> None:
    member = config(physical_slots=frozenset({"site"}))
    slots = list(map(slot, (ARCHIVE_SLOT, member.slot_of("b"), "site", "copied", "mine")))
    found = obstacles.of_standby(member, MEMBERS, IDLE, slots, {"copied"})
    expect(found, notes=["slots mine cannot"])


@pytest.mark.parametrize(
    ("count", "settings", "major", "blocks"),
    [
        (10, {}, 18, False),
        (11, {}, 18, True),
        (11, {}, 17, False),
        (11, {"unknown_parameters": {ORIGINS: 11}}, 18, False),
        (3, {"parameters": {ORIGINS: "2"}}, 19, True),
    ],
)
def test_subscriptions_need_origins_also_on_a_standby(
    count: int, settings: dict[str, Any], major: int, blocks: bool
) -> None:
    activity = replace(IDLE, is_standby=True, subscriptions=["feed"] * count, origins=["copier"])
    found = obstacles.of_subscriptions(config(**settings), cluster(), activity, 16, major)
    expect(found, blockers=[ORIGINS] * blocks)


def test_the_primary_says_what_logical_replication_loses() -> None:
    expect(obstacles.of_subscriptions(config(), cluster(), IDLE, 16, 18))
    activity = replace(IDLE, subscriptions=["feed"], origins=["copier"])
    stamped = cluster(track_commit_timestamp="on")
    for old, lost in ((16, ["feed"]), (17, [])):
        found = obstacles.of_subscriptions(config(), stamped, activity, old, 18)
        expect(found, notes=[*lost, "copier", "timestamps"])


@pytest.mark.parametrize(("tables", "advice"), [(100, []), (101, ["to 20 "]), (350, ["to 40 "])])
def test_the_largest_database_must_fit_the_lock_table(tables: int, advice: list[str]) -> None:
    databases = [database("small", tables=1), database(tables=tables)]
    expect(obstacles.of_lock_table(cluster(), databases), blockers=advice)


def test_a_configured_number_of_locks_is_questioned_only_on_the_way_to_19() -> None:
    name = "max_locks_per_transaction"
    expect(obstacles.of_lock_setting([name], 18, 19), notes=[name])
    for parameters, old, major in (([], 18, 19), ([name], 17, 18), ([name], 19, 20)):
        expect(obstacles.of_lock_setting(parameters, old, major))


@pytest.mark.parametrize(
    ("mode", "command", "waiting", "notes"),
    [
        ("off", "pgbackrest-wrapper", 9, ["only with the old version"]),
        ("on", "cp %p /archive", 4, ["base backup"]),
        ("on", "pgbackrest --stanza=demo archive-push %p", 5, ["base backup", "5 WAL files"]),
        ("always", "pgbackrest-wrapper %p", 0, ["base backup", "stanza-upgrade"]),
    ],
)
def test_what_the_archive_needs(mode: str, command: str, waiting: int, notes: list[str]) -> None:
    archiving = cluster(archive_mode=mode, archive_command=command)
    expect(obstacles.of_archive(archiving, waiting), notes=notes)


def test_objects_that_are_lost_or_take_long_are_named() -> None:
    databases = [database(large_objects=10_000), database("attic", undumped=["pg_catalog.f()"])]
    expect(obstacles.of_undumped(databases), notes=["pg_catalog.f() in database attic"])
    expect(obstacles.of_large_objects(databases))
    expect(obstacles.of_large_objects([*databases, database(large_objects=1)]), notes=["10001"])


def test_a_missing_extension_stops_the_upgrade_and_a_newer_one_needs_an_update() -> None:
    needs = [Need(Kind.EXTENSION, name, version="1") for name in ("same", "newer", "absent")]
    found = obstacles.of_extensions(needs, {"same": "1", "newer": "2"}, "18.1")
    expect(found, blockers=["absent"], notes=["ALTER EXTENSION newer UPDATE"])
