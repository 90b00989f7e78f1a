"""A site is lost, its standby cluster replaces it, and it comes back."""

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.operations.standby_cluster.replacement import second_sites
from tests.operations.backups.sites import LONG_S, Site
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.places import make_directory
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(15)

SLOTS = {"slots": {"other_site": {"type": "physical", "cluster_type": "primary"}}}
LOGICAL = {"postgresql": {"parameters": {"wal_level": "logical"}}}
OTHER_HOST = "127.0.0.2"
ROWS = "SELECT i FROM rows ORDER BY i"
LOGICAL_SLOTS = "SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical'"
TIMELINE = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"


def findings(site: ConfiguredCluster) -> list[dict[str, str]]:
    return json.loads(site.cli("doctor", "--format", "json", timeout=LONG_S).out)["findings"]


def kinds(site: ConfiguredCluster) -> list[str]:
    return [one["kind"] for one in findings(site)]


def problems(site: ConfiguredCluster, name: str) -> list[str]:
    members = site.get(name, "/pgregent/status")[1]["members"]
    return [one["kind"] for m in members if m["name"] == name for one in m["problems"]]


def succeed(site: ConfiguredCluster, *words: str) -> None:
    done = site.cli(*words, "--force", timeout=LONG_S)
    assert done.code == 0, done.message


def is_closed(site: ConfiguredCluster, name: str) -> bool:
    status = site.get(name, "/pgregent/status")[1]
    states = {one["name"]: one["state"] for one in status.get("members", ())}
    return status.get("state_code") == "replaced" and "stopping" not in states[name]


def wait_closed(site: ConfiguredCluster, name: str) -> None:
    """Wait until this member keeps the cluster closed, and check that no server takes writers."""
    until(f"{name} is closed", lambda: is_closed(site, name) and not takes_writers(site))
    assert not site.passes("/primary")


def takes_writers(site: ConfiguredCluster) -> bool:
    with suppress(psycopg.OperationalError), psycopg.connect(site.dsn):
        return True
    return False


def printed_demotion(site: ConfiguredCluster) -> list[str]:
    """Return the arguments of the command, which `doctor`, `why` and `list` each show once."""
    [text] = [one["text"] for one in findings(site) if one["kind"] == "replaced"]
    for command in ("why", "list"):
        assert site.cli(command).message.count(text) == 1
    return shlex.split(re.findall("`pgregent (demote-cluster [^`]+)`", text)[0])


@pytest.fixture
def sites(bin_dir: Path) -> Iterator[tuple[Site, Site]]:
    """They share a stanza. Their REST ports differ, so the agents do not reach each other."""
    repository = make_directory("pgregent-repository-")
    own(repository)
    with Site(bin_dir, repository) as first, Site(bin_dir, repository) as second:
        first.dynamic = SLOTS
        first.start().wait_passing("/primary")
        first.sql("a", "CREATE TABLE rows AS SELECT 1 AS i")
        first.run("backup", "run")
        follows = {"host": HOST, "port": first.ports["a"], "primary_slot_name": "other_site"}
        second.dynamic = {**SLOTS, "standby_cluster": follows}
        second.start().wait_passing("/standby-leader")
        second.wait_sql("a", ROWS, [(1,)])
        yield first, second
    shutil.rmtree(repository)


@pytest.mark.needs("pgbackrest")
def test_a_lost_site_learns_from_the_archive_and_leaves_it_alone(sites: tuple[Site, Site]) -> None:
    first, second = sites

    def files_of_timeline_1() -> set[Path]:
        return set(first.repository.glob("archive/main/*/00000001*/*"))

    first.kill("a")
    succeed(second, "promote-cluster", "--replace")
    second.sql("a", "INSERT INTO rows VALUES (2)")
    second.run("backup", "run", "--type", "full")
    second.assert_archives()
    assert not {"foreign_archive", "replaced"} & second.findings()
    backups, owner, archived = second.backups(), second.owner(), files_of_timeline_1()

    first.start()
    wait_closed(first, "a")
    until("it knows", lambda: problems(first, "a") == ["replaced"])
    demotion = printed_demotion(first)
    above_notes = {one["kind"] for one in findings(first) if one["severity"] != "note"}
    assert above_notes == {"replaced"}
    for command in (("backup", "run", "--type", "full"), ("claim-archive", "--force")):
        assert first.cli(*command, timeout=LONG_S).code != 0

    succeed(first, *demotion)
    first.wait_sql("a", ROWS, [(1,), (2,)])
    in_use = "SELECT active FROM pg_replication_slots WHERE slot_name = 'other_site'"
    second.wait_sql("a", in_use, [(True,)])
    first.wait_sql("a", "SHOW archive_command", [(first.archive_command,)])
    assert "replaced" not in first.findings()
    assert (second.backups(), second.owner(), files_of_timeline_1()) == (backups, owner, archived)
    second.run("backup", "test", "--member", "a")


class ReachableSite(ConfiguredCluster):
    """Its first member also has an address of its own, with the other site's REST port."""

    def share_rest_port(self, port: int) -> None:
        self.rest["a1"] = port
        self.members["a1"] = replace(self.members["a1"], api_url=f"http://{OTHER_HOST}:{port}")

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        document["postgresql"]["parameters"] = {"archive_mode": "on", "archive_command": "true"}
        if name == "a1":
            document["restapi"]["listen"] = f"{OTHER_HOST}:{self.rest[name]}"
            document["postgresql"]["listen"] = f"{HOST},{OTHER_HOST}:{self.ports[name]}"
        return document


@pytest.fixture
def reachable(bin_dir: Path) -> Iterator[tuple[ReachableSite, ConfiguredCluster]]:
    """The second site reaches the agent of a1, and shares no archive."""
    with (
        ReachableSite(bin_dir, ("a1", "a2"), LOGICAL) as first,
        ConfiguredCluster(bin_dir, ("b1",)) as second,
    ):
        first.share_rest_port(second.rest["b1"])
        first.start("a1").wait_passing("/primary")
        first.start("a2").wait_passing("/replica", "a2")
        first.sql("a1", "CREATE TABLE rows AS SELECT 1 AS i")
        second.dynamic = {"standby_cluster": {"host": OTHER_HOST, "port": first.ports["a1"]}}
        second.start().wait_passing("/standby-leader")
        second.wait_sql("b1", ROWS, [(1,)])
        until("a1 knows b1", (first.base / "a1" / "data.pgregent" / second_sites.FILE).exists)
        yield first, second


def test_a_lost_site_asks_before_it_opens_and_follows_its_successor_s_word(
    reachable: tuple[ReachableSite, ConfiguredCluster],
) -> None:
    first, second = reachable
    first.sql("a1", "CREATE UNLOGGED TABLE cache AS SELECT 1 AS i")
    first.stop("a2")
    first.stop("a1")
    succeed(second, "promote-cluster")
    second.sql("b1", "INSERT INTO rows VALUES (2)")
    options = first.members["a1"].data_dir / "postmaster.opts"
    started_at = options.stat().st_mtime_ns
    first.start()
    wait_closed(first, "a1")
    assert options.stat().st_mtime_ns == started_at, "PostgreSQL was started"
    until("a2 knows", lambda: "replaced" in problems(first, "a2"))
    first.wait_sql("a2", ROWS, [(1,)])
    assert [one["kind"] for one in findings(first) if one["severity"] == "critical"] == ["replaced"]

    succeed(second, "promote-cluster", "--rehearsal")
    first.wait_passing("/primary", "a1")
    first.wait_sql("a1", "SELECT current_setting('archive_command')", [("true",)])
    assert first.sql("a1", "SELECT i FROM cache") == [(1,)]

    with psycopg.connect(first.dsn, autocommit=True) as session:
        session.execute("INSERT INTO rows VALUES (3)")
        succeed(second, "promote-cluster", "--replace")
        wait_closed(first, "a1")
        with pytest.raises(psycopg.OperationalError):
            session.execute("INSERT INTO rows VALUES (4)")

    second.stop("b1")
    first.stop(*first.names)
    first.start()
    until("it is closed", lambda: any(is_closed(first, name) for name in first.names))

    second.start().wait_passing("/primary")
    succeed(first, *printed_demotion(first))
    for name in first.names:
        first.wait_sql(name, ROWS, [(1,), (2,)])
        first.wait_sql(name, "SELECT current_setting('archive_command')", [("true",)])
        assert "replaced" not in problems(first, name)
    assert list(first.base.glob("*/*.lost-wal-*"))


def test_a_rehearsal_closes_nothing_and_one_command_reopens_a_site_after_its_failover(
    reachable: tuple[ReachableSite, ConfiguredCluster],
) -> None:
    first, second = reachable
    assert first.cli("promote-cluster", "--reopen", "--force").code == 2
    succeed(second, "promote-cluster", "--rehearsal")
    [(other_timeline,)] = second.sql("b1", TIMELINE)
    first.sql("a1", "SELECT pg_create_logical_replication_slot('consumer', 'pgoutput')")
    first.stop("a2")
    first.stop("a1")
    first.start().wait_passing("/primary", "a1")
    first.wait_sql("a2", LOGICAL_SLOTS, [("consumer",)])
    first.wait_passing("/replica", "a2")
    first.sql("a1", "INSERT INTO rows VALUES (2)")
    first.wait_sql("a2", ROWS, [(1,), (2,)])

    succeed(second, "promote-cluster", "--replace")
    wait_closed(first, "a1")
    until("a2 knows", lambda: "replaced" in problems(first, "a2"))
    second.kill("b1")
    first.kill("a1")
    wait_closed(first, "a2")

    succeed(first, "promote-cluster", "--reopen")
    assert first.sql("a2", LOGICAL_SLOTS) == [("consumer",)]
    assert first.sql("a2", TIMELINE)[0][0] > other_timeline
    first.sql("a2", "INSERT INTO rows VALUES (3)")
    first.start("a1").wait_sql("a1", ROWS, [(1,), (2,), (3,)])
    assert "replaced" not in kinds(first)
