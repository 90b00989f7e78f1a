"""Tests that autovacuum learns what was due when the primary changed."""

import json
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.nodes import execute
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(15)

DELETED = 'gelöscht "%s'
_QUOTED = '"gelöscht ""%s"'
_ROWS = "SELECT generate_series(1, 20000) AS id"
_COUNTS = """
SELECT coalesce('toast of ' || m.relname, s.relname), analyze_count, vacuum_count, autovacuum_count
FROM pg_stat_all_tables s LEFT JOIN pg_class m ON m.reltoastrelid = relid WHERE relid >= 16384
"""
_OWNERS_INDEX = """
CREATE ROLE owner; CREATE SCHEMA own AUTHORIZATION owner; SET ROLE owner;
CREATE TABLE own.t AS SELECT generate_series(1, 1000) AS id;
CREATE FUNCTION own.f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN $1; END $$;
CREATE INDEX ON own.t (own.f(id));
"""
_REPLACE = """
CREATE OR REPLACE FUNCTION own.f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql
AS $$ BEGIN {}; RETURN $1; END $$
"""
_SLEEPING = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"


class Shop(ConfiguredCluster):
    @property
    def shop(self) -> str:
        return make_conninfo(self.dsn, dbname="shop", client_encoding="utf8")

    def run(self, *statements: str) -> None:
        for statement in statements:
            execute(self.shop, statement)

    def counts(self) -> dict[str, list[int]]:
        return {name: counts for name, *counts in execute(self.shop, _COUNTS)}

    def is_pending(self) -> bool:
        return self.status(self.primary())["warmup"]["autovacuum_pending"]

    def set_parameter(self, name: str, value: str) -> None:
        change = {"postgresql": {"parameters": {name: value}}}
        assert self.patch(self.primary(), "/config", change) == 200

    def crash(self) -> None:
        until("the first statistics are noted", lambda: [*self.base.glob("n1/*/lost-statistics*")])
        self.kill("n1")
        if len(self.names) == 1:
            self.start()
        self.wait_passing("/primary", self.names[-1])


@contextmanager
def shop(bin_dir: Path, members: int, **parameters: str) -> Generator[Shop]:
    """Yield a cluster whose autovacuum does not come round by itself."""
    dynamic = {
        "synchronous_mode": "quorum",
        "postgresql": {"parameters": {"autovacuum_naptime": "1d", **parameters}},
        "warmup": {"interval": 0.5},
    }
    with Shop(bin_dir, ("n1", "n2")[:members], dynamic) as cluster:
        cluster.start("n1").wait_passing("/primary", "n1")
        if members > 1:
            cluster.start("n2").wait_healthy()
            until("a failover is possible", lambda: cluster.can_fail_over("n1"))
        cluster.sql("n1", "CREATE DATABASE shop TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'")
        yield cluster


@pytest.mark.every_version
@pytest.mark.parametrize("members", [2, 1], ids=["failover", "crash recovery"])
def test_tables_get_what_was_due(bin_dir: Path, members: int) -> None:
    with shop(bin_dir, members) as cluster:
        cluster.run(
            *(f"CREATE TABLE {name} AS {_ROWS}" for name in (_QUOTED, "appended", "unchanged")),
            f"CREATE TABLE exempt WITH (autovacuum_enabled = 'off') AS {_ROWS}",
            f"CREATE TABLE pinned WITH (autovacuum_analyze_threshold = 2000000000) AS {_ROWS}",
            "CREATE TABLE large (v text); ALTER TABLE large ALTER v SET STORAGE EXTERNAL",
            "INSERT INTO large SELECT repeat('x', 100000) FROM generate_series(1, 10)",
            "VACUUM ANALYZE",
            "CHECKPOINT",
            "CREATE TABLE replayed ()",
        )
        last = make_conninfo(cluster.direct(cluster.names[-1]), dbname="shop")
        replayed = "SELECT 1 FROM pg_class WHERE relname = 'replayed'"
        until("replay", lambda: execute(last, replayed), ignoring=psycopg.OperationalError)
        execute(last, "CHECKPOINT")
        cluster.run(
            *(f"DELETE FROM {name} WHERE id <= 3000" for name in (_QUOTED, "exempt", "pinned")),
            "INSERT INTO appended SELECT generate_series(1, 4000)",
            "DELETE FROM large",
        )
        cluster.crash()
        until("the work begins", lambda: cluster.counts()["appended"][0])
        cluster.run("CHECKPOINT")
        until("the work ends", lambda: not cluster.is_pending())
        # PostgreSQL 14 shows statistics that are up to half a second old.
        until("the counts", lambda: sum(one[0] for one in cluster.counts().values()) >= 2)
        done = {DELETED: [1, 0, 0], "appended": [1, 0, 0]}
        assert {table: c for table, c in cluster.counts().items() if any(c)} == done
        cluster.run(f"DELETE FROM {_QUOTED} WHERE id <= 4400")
        cluster.set_parameter("autovacuum_naptime", "1s")
        until("autovacuum knows of both deletions", lambda: cluster.counts()[DELETED][2])


def test_the_work_gives_way_to_ddl_and_to_a_switchover(bin_dir: Path) -> None:
    def wait_for_analyze() -> None:
        until("ANALYZE runs", lambda: execute(cluster.dsn, _SLEEPING))

    with shop(bin_dir, 2) as cluster:
        cluster.run(_OWNERS_INDEX, _REPLACE.format("PERFORM pg_sleep(3600)"))
        for _ in range(2):
            until("a candidate", lambda: cluster.can_fail_over(cluster.primary()))
            assert cluster.cli("switchover", "--force").code == 0
            cluster.wait_healthy()
            wait_for_analyze()
        cluster.run("SET lock_timeout = '60s'; ALTER TABLE own.t ADD added int")
        wait_for_analyze()
        cluster.run("CREATE TABLE other (id int)", "CREATE INDEX CONCURRENTLY ON other (id)")
        wait_for_analyze()
        execute(cluster.dsn, "DROP DATABASE shop")
        execute(cluster.dsn, "CHECKPOINT")
        until("the work ends", lambda: not cluster.is_pending())


def test_it_waits_for_autovacuum_to_be_on_and_reports_a_failing_table(bin_dir: Path) -> None:
    def failures() -> list[str]:
        report = json.loads(cluster.cli("doctor", "--format=json").out)
        return [one["text"] for one in report["findings"] if one["kind"] == "warmup_failing"]

    rights = (
        "RAISE 'secret % % %', current_user, current_setting('session_replication_role'), "
        "current_setting('vacuum_cost_delay')"
    )
    with shop(bin_dir, 1, autovacuum="off") as cluster:
        cluster.run(_OWNERS_INDEX, _REPLACE.format(rights), f"CREATE TABLE sound AS {_ROWS}")
        cluster.run("ALTER TABLE own.t SET (autovacuum_vacuum_cost_delay = 7)")
        cluster.crash()
        until("the loss is noticed", cluster.is_pending)
        assert not failures() and cluster.counts()["sound"] == [0, 0, 0]
        cluster.set_parameter("autovacuum", "on")
        [text] = until("a finding", failures)
        assert "own.t" in text and "secret" not in text
        assert "secret owner origin 7ms" in (cluster.base / "n1/log/postgresql.log").read_text()
        assert cluster.counts()["sound"][0] == 1
        cluster.run(_REPLACE.format("NULL"))
        until("the work ends", lambda: not cluster.is_pending())
        assert not failures() and cluster.counts()["t"][0] == 1
