"""Tests that a rehearsal on real servers leaves production alone, and that one command ends it."""

import json
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg
import pytest

from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.cluster.pglogical import COUNTS, PARAMETERS, running_provider
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(17), pytest.mark.slow]

WORKERS = "SELECT count(*) FROM pg_stat_activity WHERE backend_type LIKE 'logical replication%'"
TIMELINE = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"


@dataclass(frozen=True)
class Sites:
    first: ConfiguredCluster
    second: ConfiguredCluster
    archive: Path

    def run(self, *words: str) -> None:
        done = self.second.cli(*words, "--force", timeout=180)
        assert done.code == 0, done.message + self.second.tail()

    def offered(self) -> set[str]:
        """Return the files that the second site has given to archive_command."""
        return set((self.archive / "second").read_text().split())

    def findings(self) -> set[str]:
        report = json.loads(self.second.cli("doctor", "-f", "json").out)
        return {one["kind"] for one in report["findings"] if one["severity"] != "note"}

    def write_a_segment(self, site: ConfiguredCluster, name: str, row: int) -> str:
        site.sql(name, f"INSERT INTO rows VALUES ({row})")
        ((segment,),) = site.sql(name, "SELECT pg_walfile_name(pg_switch_wal())")
        return segment


@contextmanager
def two_sites(bin_dir: Path, archive_mode: str, **parameters: str) -> Generator[Sites]:
    """Both use one archive. In the second site, ALTER SYSTEM has set the command."""
    small = {"wal_keep_size": 0, "min_wal_size": "32MB", "archive_mode": archive_mode}
    shared = {"synchronous_mode": True, "postgresql": {"parameters": small | parameters}}
    slot = {"slots": {"second": {"type": "physical"}}}
    with (
        ConfiguredCluster(bin_dir, ("a1",), {**shared, **slot}) as first,
        ConfiguredCluster(bin_dir, ("b1", "b2")) as second,
    ):
        archive = first.base / "archive"
        archive.mkdir(mode=0o700)
        (archive / "second").touch()
        own(archive)
        own(archive / "second")
        push = f"cp %p {archive}/%f"
        first.postgresql = second.postgresql = {"parameters": {"archive_command": push}}
        first.start().wait_passing("/primary")
        first.make_logins_cheap("a1")
        first.sql("a1", "CREATE TABLE rows (i int)")
        follows = {"host": HOST, "port": first.ports["a1"], "primary_slot_name": "second"}
        second.dynamic = {**shared, "standby_cluster": follows}
        second.start("b1").wait_passing("/standby-leader", "b1")
        second.start("b2").wait_passing("/replica", "b2")
        for name in second.names:
            command = f"echo %f >> {archive}/second && {push}"
            second.sql(name, f"ALTER SYSTEM SET archive_command = '{command}'")
            second.sql(name, "SELECT pg_reload_conf()")
        yield Sites(first, second, archive)


@pytest.mark.parametrize(
    ("archive_mode", "rehearsals"),
    [("on", [[]]), ("always", [["--rehearsal"], []])],
    ids=["on", "always"],
)
def test_rehearsals_leave_no_trace(
    bin_dir: Path, archive_mode: str, rehearsals: list[list[str]], tmp_path: Path
) -> None:
    """`rehearsals` has the options of each promotion."""
    with two_sites(bin_dir, archive_mode) as sites:
        first, second = sites.first, sites.second
        configuration = second.get("b1", "/config")[1]
        findings = sites.findings()
        for number, options in enumerate(rehearsals, 1):
            sites.run("promote-cluster", *options)
            primary = second.wait_passing("/primary")
            agents = [f"--agent=http://{HOST}:{port}" for port in second.rest.values()]
            with local_gate(tmp_path, *agents) as gate:
                login = {"host": HOST, "port": gate.port, "user": "postgres", "password": PASSWORD}
                with psycopg.connect(**login) as conn:
                    conn.execute("INSERT INTO rows VALUES (-1)")
            # Checkpoints would remove the WAL that the rewind needs, on both sites.
            for _ in range(3):
                for site, name in ((first, "a1"), (second, primary)):
                    sites.write_a_segment(site, name, 1 if site is first else -1)
                    site.sql(name, "CHECKPOINT")
            assert sites.findings() - findings == {"rehearsal"}
            if not options:
                second.stop("b2")
                second.start("b2").wait_passing("/replica", "b2")

            sites.run("demote-cluster")
            assert second.get("b1", "/config")[1] == configuration
            for name in second.names:
                second.wait_sql(name, "SELECT sum(i) FROM rows", [(3 * number,)])
            until("the findings are gone", lambda: sites.findings() <= findings, every=1.0)

        for _ in range(2):
            last = sites.write_a_segment(first, "a1", 0)
            first.sql("a1", "CHECKPOINT")
            ((end,),) = first.sql("a1", "SELECT pg_current_wal_lsn()")
            for name in second.names:
                second.wait_sql(name, f"SELECT pg_last_wal_replay_lsn() >= '{end}'", [(True,)])
                second.sql(name, "CHECKPOINT")
        until("production archives", (sites.archive / last).exists)
        if archive_mode == "always":
            until("the standbys archive again", lambda: last in sites.offered())
        second.stop(*second.names)
        names = {path.name for path in sites.archive.glob("0*")}
        assert not {name for name in names if "." in name and not name.endswith(".backup")}
        assert all(name.startswith("00000001") for name in names)
        assert archive_mode == "always" or not sites.offered()
        assert {path.name for path in second.base.glob("*/data.*")} == {"data.pgregent"}


def test_a_replacement_archives_and_subscribes(bin_dir: Path) -> None:
    logical = {"postgresql": {"parameters": {"wal_level": "logical"}}}
    with (
        ConfiguredCluster(bin_dir, ("p1",), logical) as publisher,
        two_sites(bin_dir, "on") as sites,
    ):
        first, second = sites.first, sites.second
        publisher.start().wait_passing("/primary")
        publisher.sql("p1", "CREATE TABLE items (i int); CREATE PUBLICATION items FOR ALL TABLES")
        first.sql("a1", "CREATE TABLE items (i int)")
        source = f"host={HOST} port={publisher.ports['p1']} user=postgres password=''{PASSWORD}''"
        first.sql("a1", f"CREATE SUBSCRIPTION items CONNECTION '{source}' PUBLICATION items")
        for name in second.names:
            second.wait_sql(name, "SELECT srsubstate FROM pg_subscription_rel", [("r",)])
        first.stop("a1")  # The publisher's slot is now free for the taking.
        publisher.sql("p1", "INSERT INTO items VALUES (1)")

        sites.run("promote-cluster", "--rehearsal")
        before = second.wait_passing("/primary")
        ((timeline,),) = second.sql(before, TIMELINE)
        segment = sites.write_a_segment(second, before, 1)
        assert second.sql(before, WORKERS) == [(0,)]
        sites.run("switchover")
        (primary,) = {*second.names} - {before}
        second.wait_passing("/primary", primary)
        assert second.sql(primary, WORKERS) == second.sql(primary, "SELECT count(*) FROM items")
        first.start("a1").wait_sql("a1", "SELECT i FROM items", [(1,)])
        first.stop("a1")
        assert not sites.offered()

        sites.run("promote-cluster", "--replace")
        publisher.sql("p1", "INSERT INTO items VALUES (2)")
        # Row 1 comes too if the first site has stopped before it confirmed that to the publisher.
        second.wait_sql(primary, "SELECT i FROM items WHERE i > 1", [(2,)])
        held = {segment, f"{timeline}.history", "00000002.history"}
        until("the rehearsal's WAL is archived", lambda: held <= sites.offered())
        second.wait_sql(before, "SHOW max_logical_replication_workers", [("4",)])
        until("the finding is gone", lambda: "rehearsal" not in sites.findings(), every=1.0)
        assert second.cli("demote-cluster", "--force").code == 2


@pytest.mark.postgresql(15)
@pytest.mark.needs("pg_cron", "pglogical")
def test_only_a_replacement_runs_jobs_and_the_subscriptions_of_extensions(bin_dir: Path) -> None:
    parameters = PARAMETERS | {
        "shared_preload_libraries": "pg_cron, pg_stat_statements, pglogical",
        "cron.use_background_workers": "on",
    }
    runs = "SELECT count(*) FROM rows"
    workers = "SELECT backend_type FROM pg_stat_activity WHERE backend_type ~ 'cron|pglogical'"
    with (
        two_sites(bin_dir, "on", **parameters) as sites,
        running_provider(sites.first.base, bin_dir) as provider,
    ):
        first, second = sites.first, sites.second
        provider.add_subscriber(first.dsn)
        first.sql("a1", "CREATE EXTENSION pg_cron")
        first.sql("a1", "SELECT cron.schedule('@reboot', 'INSERT INTO rows VALUES (1)')")
        for name in second.names:
            second.wait_sql(name, "SELECT count(*) FROM cron.job", [(1,)])
        first.stop("a1")  # The provider's slot is now free for the taking.
        provider.publish()
        ((before,),) = second.sql("b1", runs)

        sites.run("promote-cluster", "--rehearsal")
        primary = second.wait_passing("/primary")
        log = second.base / primary / "agent.log"
        for name in second.names:
            second.wait_sql(name, "SHOW shared_preload_libraries", [("pg_stat_statements",)])
        assert not {"subscription_gap", "subscription_unprotected"} & sites.findings()
        assert not second.sql(primary, workers)
        assert second.sql(primary, COUNTS) == [(1, 1)]
        assert second.sql(primary, runs) == [(before,)]

        sites.run("promote-cluster", "--replace")
        second.wait_sql(primary, COUNTS, [(2, 2)])
        second.wait_sql(primary, runs, [(before + 1,)])
        until("the gap is reported", lambda: "subscription_gap" in sites.findings(), every=1.0)
        until("the rehearsal has ended", lambda: "rehearsal" not in sites.findings(), every=1.0)
        assert log.read_text().count(": restart (term") == 2, "one at the start, one at the end"


def test_no_rehearsal_begins_while_a_standby_might_archive_it(bin_dir: Path) -> None:
    with two_sites(bin_dir, "always") as sites:
        second = sites.second
        second.kill("b2")
        done = second.cli("promote-cluster", "--rehearsal", "--force")
        assert done.code == 2 and "b2" in done.err, done.message
        segment = sites.write_a_segment(sites.first, "a1", 1)
        until("the leader archives again", lambda: segment in sites.offered())
        assert second.passes("/standby-leader") == ["b1"]
        until("the finding is gone", lambda: "rehearsal" not in sites.findings(), every=1.0)
