"""Tests on real clusters that no query misses rows in silence because the new version of PostgreSQL
reads stored text differently. The libraries are the same, or order nothing."""

from pathlib import Path

import psycopg
import pytest

from tests.operations.upgrade.collations_helpers import ACCEPT, expect, run, run_script, script_of
from tests.rigs import conda
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.upgrades import UpgradeCluster
from tests.rigs.postgresql.versions import bin_dir_of

pytestmark = pytest.mark.needs("micromamba")

FIRST_18 = ("postgresql=18.0", "icu=75")
LATER_18 = ("postgresql=18.6",)
TURKISH = "CREATE DATABASE shop TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'tr-TR'"
PLACES = """
CREATE EXTENSION pg_trgm;
CREATE TABLE places (name text UNIQUE,
                     words tsvector GENERATED ALWAYS AS (to_tsvector('simple', name)) STORED);
INSERT INTO places SELECT 'IRMAK ' || n FROM generate_series(1, 1000) n;
CREATE INDEX trigrams ON places USING gin (name gin_trgm_ops);
CREATE INDEX parsed ON places USING gin (to_tsvector('simple', name))
"""
SEARCHES = (
    "name LIKE '%IRMAK%'",
    "to_tsvector('simple', name) @@ plainto_tsquery('simple', 'IRMAK')",
    "words @@ plainto_tsquery('simple', 'IRMAK')",
)
UNICODE = "CREATE DATABASE shop TEMPLATE template0 ENCODING UTF8 LOCALE 'C.utf8'"
PATHS = """
CREATE EXTENSION ltree;
CREATE TABLE places AS SELECT ('top.Äpfel.' || n)::ltree AS path FROM generate_series(1, 1000) n;
CREATE TABLE ordered AS TABLE places; CREATE INDEX not_btree ON ordered (path);
CREATE TABLE hashed AS TABLE places; CREATE INDEX not_hash ON hashed USING hash (path);
CREATE INDEX signatures ON places USING gist (path)
"""


def upgrade(cluster: UpgradeCluster, to: Path, *options: str, code: int = 0) -> Finished:
    done = cluster.cli("upgrade", "--to", str(to), "--force", *options, timeout=300)
    assert done.code == code, done.message + cluster.tail()
    return done


def counts(cluster: UpgradeCluster, *conditions: str, table: str = "places") -> list[int]:
    """Return how many rows the primary finds, with an index wherever there is one."""
    with psycopg.connect(cluster.dsn, dbname="shop") as conn:
        conn.execute("SET enable_seqscan = off")
        queries = (f"SELECT count(*) FROM {table} WHERE {one}" for one in conditions)
        return [conn.execute(query.encode()).fetchall()[0][0] for query in queries]


def test_a_major_upgrade_names_indexes_and_columns_and_a_rollback_needs_no_repair() -> None:
    new = conda.bin_dir(LATER_18)
    with UpgradeCluster(bin_dir_of(17)) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.start("b", "c").wait_healthy()
        run(cluster, "postgres", TURKISH)
        run(cluster, "shop", PLACES)

        refused = upgrade(cluster, new, "--check", code=2).out
        assert all(f"public.{name}" in refused for name in ("trigrams", "parsed", "places.words"))
        assert "places_name_key" not in refused

        upgrade(cluster, new, ACCEPT, "--keep", "c")
        expect(cluster, "ab", "trigrams", "parsed", not_named="places_name_key")
        assert cluster.cli("upgrade", "--rollback", "--force").code == 0
        cluster.wait_healthy()
        assert counts(cluster, *SEARCHES) == [1000, 1000, 1000]
        expect(cluster, "")

        done = upgrade(cluster, new, ACCEPT)
        assert counts(cluster, *SEARCHES) == [0, 0, 0]
        expect(cluster, "abc", "trigrams", "parsed")
        run_script(cluster, script_of(done))
        assert counts(cluster, *SEARCHES) == [1000, 1000, 0]
        expect(cluster, "")
        assert "places.words" in done.out.rpartition("REINDEX INDEX")[2]
        run(cluster, "shop", "UPDATE places SET name = name")
        assert counts(cluster, *SEARCHES) == [1000, 1000, 1000]


def test_a_minor_update_records_the_indexes_that_it_reads_differently() -> None:
    new = conda.bin_dir(LATER_18)
    with UpgradeCluster(conda.bin_dir(FIRST_18)) as cluster:
        cluster.start().wait_healthy()
        run(cluster, "postgres", UNICODE)
        run(cluster, "shop", PATHS)
        assert "signatures" in upgrade(cluster, new, code=2).out

        script = script_of(upgrade(cluster, new, ACCEPT))
        assert counts(cluster, "path ~ '*.Äpfel.*'") != [1000]
        for table in ("ordered", "hashed"):
            assert counts(cluster, "path = 'top.Äpfel.7'", table=table) == [1]
        expect(cluster, "abc", "signatures", not_named="not_")
        run_script(cluster, script)
        assert counts(cluster, "path ~ '*.Äpfel.*'") == [1000]
        expect(cluster, "")
