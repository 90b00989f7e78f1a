"""Tests a major upgrade on a real cluster with obstacles. These are a long query on a standby, a
table that cannot be analyzed, an index that pg_upgrade warns of, a login trigger, a third-party
plugin, and objects that pg_dumpall leaves out."""

import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest

from tests.operations.upgrade.collations_helpers import ACCEPT
from tests.rigs.cluster.upgrades import THIRD_PARTY, UpgradeCluster
from tests.rigs.postgresql.versions import bin_dir_of

pytestmark = pytest.mark.postgresql(17)

_CONTENT = (
    "CREATE TABLE names (name text COLLATE pg_c_utf8)",
    "CREATE INDEX names_lower ON names (lower(name))",
    "CREATE FUNCTION fails_later(i int) RETURNS int IMMUTABLE LANGUAGE plpgsql"
    " AS $$BEGIN RETURN i / (18 - current_setting('server_version_num')::int / 10000); END$$",
    "CREATE TABLE broken AS SELECT generate_series(1, 10) AS i",
    "CREATE INDEX ON broken (fails_later(i))",
    "CREATE TABLE later AS SELECT generate_series(1, 10) AS i",
    "CREATE TABLE parts (i int) PARTITION BY RANGE (i)",
    "CREATE TABLE part PARTITION OF parts DEFAULT",
    "INSERT INTO parts VALUES (1)",
    "CREATE FUNCTION pg_catalog.forgotten() RETURNS int RETURN 1",
    """ALTER ROLE ALL SET search_path = public, "it's, odd" """,
    "CREATE FUNCTION admit() RETURNS event_trigger LANGUAGE plpgsql"
    " AS $$BEGIN ASSERT EXISTS (SELECT FROM public.parts); END$$",
    "CREATE EVENT TRIGGER admit ON login EXECUTE FUNCTION admit()",
    "ALTER EVENT TRIGGER admit ENABLE ALWAYS",
    f"SELECT pg_create_logical_replication_slot('feed', '{THIRD_PARTY}')",
)
_REPLAY_WAITS = "SELECT wait_event_type FROM pg_stat_activity WHERE backend_type = 'startup'"


@contextmanager
def _consumer(cluster: UpgradeCluster, primary: str) -> Generator[None]:
    """Read the slot until the old primary stops."""
    program = (
        cluster.bin_dir / "pg_recvlogical",
        "--start",
        "--no-loop",
        "--slot=feed",
        "--file=-",
    )
    options = ("--status-interval=1", "--fsync-interval=1", "--dbname", cluster.superuser(primary))
    with subprocess.Popen([*program, *options], stdout=subprocess.DEVNULL) as process:
        try:
            active = "SELECT active FROM pg_replication_slots WHERE slot_name = 'feed'"
            cluster.wait_sql(primary, active, [(True,)])
            yield
        finally:
            process.kill()


def test_nothing_is_cloned_and_nothing_is_kept_from_the_operator(bin_dir: Path) -> None:
    with UpgradeCluster(bin_dir) as cluster:
        parameters = {"max_standby_streaming_delay": "15min", "autovacuum": "off"}
        cluster.postgresql = {"parameters": parameters | {"output_plugin_libraries": THIRD_PARTY}}
        primary = cluster.start().wait_healthy()
        standby = next(name for name in cluster.names if name != primary)
        for statement in _CONTENT:
            cluster.sql(primary, statement)
        cluster.wait_slot_copies("feed")
        cluster.wait_sql(standby, "SELECT count(*) FROM later", [(10,)])
        report = psycopg.connect(cluster.superuser(standby))
        try:
            report.execute("SELECT * FROM later")
            cluster.sql(primary, "ALTER TABLE later ADD note text")
            cluster.wait_sql(standby, _REPLAY_WAITS, [("Lock",)])

            with _consumer(cluster, primary):
                options = ("--to", str(bin_dir_of(18)), "--force", ACCEPT)
                done = cluster.cli("upgrade", *options, timeout=200)
        finally:
            report.close()

        assert done.code == 1 and "public.broken" in done.message, done.message + cluster.tail()
        assert "names_lower" in done.out and "pg_catalog.forgotten()" in done.out
        assert cluster.wait_healthy() == primary and cluster.versions() == {18}
        assert not list(cluster.base.glob("*/data.aside-*"))
        analyzed = "SELECT count(*) FROM pg_stats WHERE tablename = 'later'"
        assert cluster.sql(primary, analyzed) == [(2,)]
        counts = "SELECT analyze_count FROM pg_stat_user_tables WHERE relname ~ 'later|part'"
        assert cluster.sql(primary, counts) == [(1,)] * 3
        for name in cluster.names:
            assert cluster.sql(name, "SHOW search_path") == [("""public, "it's, odd\"""",)]
        cluster.sql(primary, "INSERT INTO later VALUES (4711)")
        changes = "SELECT data FROM pg_logical_slot_peek_changes('feed', NULL, NULL)"
        assert [data for (data,) in cluster.sql(primary, changes) if "INSERT" in data] == [
            "table public.later: INSERT: i[integer]:4711 note[text]:null"
        ]
