"""Tests `switch-cluster` on two real clusters, which the tests share and leave ready."""

import itertools
import json
import os
import shutil
import signal
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.operations.client.dynamic_config import read_stored, store_config
from pgregent.operations.client.target import find_target, poll_agents
from pgregent.operations.standby_cluster.switch import procedure
from pgregent.operations.standby_cluster.upstream_agents import NoAgents, find_upstream_agents
from pgregent.postgres.programs.installation import service_owner
from tests.member.server.archive.wal_archive_helpers import write_program
from tests.operations.standby_cluster.switch_helpers import (
    WRITES,
    Killed,
    checked_writes,
    config_of,
    interrupt,
    run_here,
    succeed,
    wait_commit,
)
from tests.rigs.cluster.configured import HOST
from tests.rigs.cluster.plain import own
from tests.rigs.cluster.two_sites import SLOT, TwoSites, address_of, two_sites
from tests.rigs.places import make_directory
from tests.rigs.waiting import until

_SEGMENT = "SELECT pg_walfile_name(pg_current_wal_lsn())"
_CDC = {"cdc": {"type": "logical", "database": "postgres", "plugin": "pgoutput"}}


@pytest.fixture(scope="module")
def archive() -> Iterator[Path]:
    place = make_directory("pgregent-archive-")
    (place / "wal").mkdir()
    for folder in (place, place / "wal"):
        own(folder)
    yield place / "wal"
    shutil.rmtree(place)


@pytest.fixture(scope="module")
def shared(bin_dir: Path, archive: Path) -> Iterator[TwoSites]:
    program = write_program(SimpleNamespace(owner=service_owner(), root=archive.parent))
    push = f"{program} wal-archive push --archive {archive} %p"
    parameters = {"wal_level": "logical", "archive_mode": "on", "archive_command": push}
    with two_sites(bin_dir, {"slots": _CDC, "postgresql": {"parameters": parameters}}) as sites:
        yield sites


@pytest.fixture
def sites(shared: TwoSites) -> TwoSites:
    shared.wait_ready()
    return shared


def test_the_sites_change_places_and_back(sites: TwoSites, archive: Path, tmp_path: Path) -> None:
    position = "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = 'cdc'"
    owners: list[str] = []
    with checked_writes(sites, tmp_path) as writers:
        for _ in range(2):
            primary = sites.old.wait_passing("/primary")
            sites.old.sql(
                primary, "SELECT pg_replication_slot_advance('cdc', pg_current_wal_lsn())"
            )
            consumed = sites.old.sql(primary, position)
            ((segment,),) = sites.old.sql(primary, _SEGMENT)
            succeed(sites)
            (primary,) = sites.old.passes("/primary")
            assert sites.old.sql(primary, position) == consumed
            assert list(archive.rglob(f"{segment}*"))
            (owner,) = (json.loads(file.read_text()) for file in archive.rglob("*owner*"))
            assert not owner.get("is_released") and owner["identity"] not in owners
            owners = [owner["identity"]]
            assert sites.old.status(primary)["register"]["promotion"]["kind"] == "replacement"
            assert config_of(sites.new)["standby_cluster"]["primary_slot_name"] == SLOT
            assert sites.old.cli("switch-cluster", "--force").code == 2
            wait_commit(writers)
            sites.wait_ready()
        ((lsn,),) = sites.old.sql(primary, "SELECT pg_current_wal_lsn()::text")
        passed = (
            f"SELECT restart_lsn > '{lsn}' FROM pg_replication_slots WHERE slot_name = '{SLOT}'"
        )
        for site in (sites.old, sites.new):
            for name in site.names:
                site.wait_sql(name, passed, [(True,)])


def test_each_repetition_continues_the_switch(sites: TwoSites, tmp_path: Path) -> None:
    with checked_writes(sites, tmp_path):
        for done in WRITES[:-1]:
            if done == "promote":
                _promote_during_a_cancellation(sites)
            else:
                interrupt(sites, 1)
            if done == "demote":
                assert sites.old.passes("/primary") == sites.new.passes("/primary") == []
                for site in (sites.old, sites.new):
                    until("why has the remedy", lambda s=site: "--cancel" in s.cli("why").message)
                assert "[wrong_cluster]" in sites.old.cli("switch-cluster", "--force").err
            if done == "promote":
                assert "[too_late]" in sites.switch("--cancel").err
        succeed(sites)


def _promote_during_a_cancellation(sites: TwoSites) -> None:
    """A repetition requests the promotion just before the cancellation's first write."""
    with pytest.raises(Refused) as refused:
        run_here(sites, lambda _: interrupt(sites, 1), cancel=True)
    assert refused.value.code == "too_late"


@pytest.mark.parametrize("last", WRITES[:3])
def test_a_cancellation_reopens_the_first_site(sites: TwoSites, tmp_path: Path, last: str) -> None:
    with checked_writes(sites, tmp_path):
        interrupt(sites, WRITES.index(last) + 1)
        interrupt(sites, 1, cancel=True)
        assert "[switch_cancelled]" in sites.switch().err
        succeed(sites, "--cancel")
        assert "[no_change]" in sites.switch("--cancel").err


@pytest.mark.parametrize("delayed", WRITES[1:4])
def test_a_cancellation_overtakes_a_write(sites: TwoSites, tmp_path: Path, delayed: str) -> None:
    def cancel(number: int) -> None:
        if number == WRITES.index(delayed):
            succeed(sites, "--cancel")

    with checked_writes(sites, tmp_path):
        with pytest.raises(Refused) as refused:
            run_here(sites, cancel)
        assert refused.value.code == "switch_cancelled"


def test_both_leaders_die_before_the_promotion(sites: TwoSites, tmp_path: Path) -> None:
    with checked_writes(sites, tmp_path):
        interrupt(sites, WRITES.index("promote"))
        lost = [(site, site.wait_passing("/standby-leader")) for site in (sites.old, sites.new)]
        for site, name in lost:
            site.kill(name)
        succeed(sites)
        for site, name in lost:
            site.start(name)


@pytest.mark.parametrize("leader_returns", [True, False])
def test_a_member_without_the_last_commit_is_not_promoted(
    sites: TwoSites, tmp_path: Path, leader_returns: bool
) -> None:
    """It was down during the proof, and is the only member that runs after the request."""
    with checked_writes(sites, tmp_path) as writers:
        new = sites.new
        leader = new.wait_passing("/standby-leader")
        (behind,) = set(new.names) - {leader}
        new.stop(behind)
        wait_commit(writers)

        def hooked(target: Any, stored: Any, config: Any) -> None:
            if config.get("cluster_switch", {}).get("phase") != "promoted":
                return store_config(target, stored, config)
            new.kill(leader)
            sites.old.stop(*sites.old.names)  # The member would stream the rest from there.
            new.start(behind).wait_passing("/standby-leader", behind)
            store_config(target, read_stored(target), config)
            raise Killed

        with pytest.raises(Killed):
            run_here(sites, lambda _: None, store=hooked)
        new.wait_json(behind, "/pgregent/status", "state_code", "lacks_last_commit")
        if leader_returns:
            new.start(leader).wait_passing("/primary", leader)
        sites.old.start().wait_passing("/standby-leader")
        if not leader_returns:
            _fetch_the_rest(sites, behind)
            new.start(leader)
        succeed(sites)


def _fetch_the_rest(sites: TwoSites, member: str) -> None:
    """Follow the manual's remedy for `lacks_last_commit`."""
    options = [f"--{key}={value}" for key, value in address_of(sites.old).items()]
    demoted = sites.new.cli("demote-cluster", "--force", *options)
    assert demoted.code == 0, demoted.message
    needed = config_of(sites.new)["cluster_switch"]["lsn"]
    sites.new.wait_sql(member, f"SELECT pg_last_wal_replay_lsn() - '0/0' >= {needed}", [(True,)])
    promoted = sites.new.cli("promote-cluster", "--force", "--replace")
    assert promoted.code == 0, promoted.message


def test_the_primary_dies_before_it_shuts_down(sites: TwoSites, tmp_path: Path) -> None:
    """No shutdown checkpoint exists then, and its standby is down too."""
    with checked_writes(sites, tmp_path):
        interrupt(sites, WRITES.index("demote"))
        old = sites.old
        primary = old.wait_passing("/primary")
        (standby,) = set(old.names) - {primary}
        old.stop(standby)
        old.wait_sql(primary, "SHOW synchronous_standby_names", [("",)])
        # This keeps the demotion from beginning before the primary has died.
        assert old.patch(primary, "/config", {"pause": True}) == 200
        old.wait_json(primary, "/pgregent/status", "paused", True)
        stored = config_of(old)["cluster_switch"] | {"phase": "demoted"}
        section = {**address_of(sites.new), "primary_slot_name": SLOT}
        changes = {"cluster_switch": stored, "standby_cluster": section}
        assert old.patch(primary, "/config", changes) == 200
        old.kill(primary)
        old.start(primary)
        until("its agent answers", lambda: old.get(primary, "/config")[0] == 200)
        assert old.patch(primary, "/config", {"pause": None}) == 200
        old.wait_passing("/standby-leader", primary)
        assert "checkpoint_lsn" not in old.status(primary)["register"]["demotion"]
        succeed(sites)
        old.start(standby)


@pytest.mark.parametrize(
    ("last", "victim"),
    [
        ("prepare", "old host"),
        ("demote", "old host"),
        ("demote", "old agent"),
        ("demote", "old postmaster"),
        ("promote", "new host"),
    ],
)
def test_a_leader_crashes_after_a_step(
    sites: TwoSites, archive: Path, tmp_path: Path, last: str, victim: str
) -> None:
    """The crash races with what the step has asked for."""
    side, part = victim.split()
    site = sites.old if side == "old" else sites.new
    name = site.wait_passing("/primary" if side == "old" else "/standby-leader")
    numbers = itertools.count()

    def crash(*arguments: Any) -> None:
        store_config(*arguments)
        if next(numbers) == WRITES.index(last):
            if part == "host":
                site.kill(name)
            else:
                os.kill(getattr(site.node(name), part), signal.SIGKILL)
            raise Killed

    with checked_writes(sites, tmp_path):
        ((segment,),) = sites.old.sql(sites.old.wait_passing("/primary"), _SEGMENT)
        with pytest.raises(Killed):
            run_here(sites, lambda _: None, store=crash)
        if part != "postmaster":
            site.restart_agent(name)
        if last == "prepare":
            sites.wait_ready()
        succeed(sites)
        until("the last WAL is archived", lambda: list(archive.rglob(f"{segment}*")))


def test_the_promotion_waits_for_the_last_commit(sites: TwoSites, tmp_path: Path) -> None:
    with checked_writes(sites, tmp_path) as writers:
        interrupt(sites, WRITES.index("demote"))
        leader = sites.new.wait_passing("/standby-leader")
        sites.new.sql(leader, "SELECT pg_wal_replay_pause()")
        wait_commit(writers)
        show = procedure.Switch._show_wait
        resumed: list[str] = []

        def resume(switch: procedure.Switch, why: str) -> None:
            if "last commit" in why and not resumed:
                resumed.append(why)
                sites.new.sql(leader, "SELECT pg_wal_replay_resume()")
            show(switch, why)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(procedure.Switch, "_show_wait", resume)
            run_here(sites, lambda _: None)
        assert resumed
        sites.exchange()


def test_obstacles_refuse_the_switch_and_change_nothing(sites: TwoSites, tmp_path: Path) -> None:
    old, new = sites.old, sites.new
    primary = old.wait_passing("/primary")
    old.sql(primary, "CREATE UNLOGGED TABLE cache AS SELECT 1")
    old.sql(primary, "SELECT pg_create_logical_replication_slot('unlisted', 'pgoutput')")
    assert old.patch(primary, "/config", {"slots": {"barman": {"type": "physical"}}}) == 200
    kinds = ("unlogged_tables", "logical_slots", "physical_slots", "gates")
    with sites.gate(tmp_path, old) as gate:
        gate.wait_logged(str(old.ports[primary]))
        before = [config_of(old), config_of(new)]
        refused = sites.switch()
        assert refused.code == 2, refused.message
        assert [kind for kind in kinds if f"--accept {kind}" not in refused.err] == []
        assert [config_of(old), config_of(new)] == before
        accepted = [f"--accept={kind}" for kind in kinds]
        assert (done := sites.switch("--check", *accepted)).code == 0, done.message
        for site in (old, new):
            assert site.cli("pause", "--wait").code == 0
            assert sites.switch(*accepted).code == 2
            assert site.cli("resume", "--wait").code == 0
    old.sql(primary, "DROP TABLE cache")
    old.sql(primary, "SELECT pg_drop_replication_slot('unlisted')")
    assert old.patch(primary, "/config", {"slots": {"barman": None}}) == 200


def test_a_slot_that_appears_after_the_check_is_not_lost(sites: TwoSites, tmp_path: Path) -> None:
    with checked_writes(sites, tmp_path):
        interrupt(sites, WRITES.index("demote"))
        primary = sites.old.wait_passing("/primary")
        sites.old.sql(primary, "SELECT pg_create_logical_replication_slot('late', 'pgoutput')")
        with pytest.raises(Refused) as refused:
            run_here(sites, lambda _: None)
        assert refused.value.code == "slot_missing"
        succeed(sites, "--cancel")
        sites.old.sql(sites.old.wait_passing("/primary"), "SELECT pg_drop_replication_slot('late')")


def test_an_upstream_with_agents_is_not_taken_for_a_plain_server(sites: TwoSites) -> None:
    refused = sites.new.cli("switch-cluster", "--force")
    assert refused.code == 2 and "--upstream" in refused.err, refused.message
    itself = sites.new.cli("switch-cluster", f"--upstream={sites.new.file(sites.new.names[0])}")
    assert "[wrong_cluster]" in itself.err


def test_the_upstreams_agents_are_found_at_this_clusters_port(sites: TwoSites) -> None:
    """These sites share a host, so the test pretends that the standby cluster has another."""
    target = find_target(None, str(sites.new.file(sites.new.names[0])))
    statuses, section = poll_agents(target), address_of(sites.old)
    assert isinstance(find_upstream_agents(target, statuses, section), NoAgents)
    moved = replace(target, agents={"b": ("elsewhere", sites.old.rest[sites.old.names[0]])})
    found = find_upstream_agents(moved, statuses, section)
    assert found.agents == {name: (HOST, port) for name, port in sites.old.rest.items()}
    other = {"host": HOST, "port": 1}
    assert isinstance(find_upstream_agents(moved, statuses, other), NoAgents)
