"""`pgregent upgrade --check`, from PostgreSQL 14 to 18."""

import shutil
from pathlib import Path

import pytest

from tests.cluster.upgrades import UpgradeSite
from tests.suites.postgresql import reachable

pytestmark = pytest.mark.postgresql(14)


def test_the_check_names_each_obstacle_and_changes_nothing(bin_dir: Path) -> None:
    new = str(reachable(18))
    with UpgradeSite(bin_dir, slots={"second_site": {"type": "physical"}}) as site:
        primary = site.start().wait_healthy()

        def refusal(to: str = new) -> str:
            done = site.cli("upgrade", "--to", to, "--force")
            assert done.code == 2, done.message
            assert site.versions() == {14} and site.upgrade(primary) == {}
            return done.message

        assert "a, b, c: /nowhere does not exist" in refusal("/nowhere")

        site.sql(primary, "SELECT pg_create_logical_replication_slot('idle', 'pgoutput')")
        site.sql(primary, "SELECT pg_replication_origin_create('copier')")
        site.sql("b", "ALTER SYSTEM SET vacuum_defer_cleanup_age = 1")
        (taken := site.base / "c" / "data.upgrade-new").mkdir()
        (taken / "mine").touch()
        said = refusal()
        assert "replication origins copier and their positions are lost" in said
        assert "logical slot idle cannot be kept" in said
        assert "physical replication to slot second_site ends" in said
        assert "b: PostgreSQL 18 would not start" in said and "vacuum_defer_cleanup_age" in said
        assert f"c: {taken} exists" in said and (taken / "mine").exists()
        site.sql(primary, "SELECT pg_drop_replication_slot('idle')")
        site.sql("b", "ALTER SYSTEM RESET ALL")
        shutil.rmtree(taken)

        site.sql(primary, "CREATE EXTENSION pg_trgm")  # The embedded PostgreSQL lacks it.
        said = refusal()
        assert "$libdir/pg_trgm" in said and "database postgres uses the extension pg_trgm" in said
        site.sql(primary, "DROP EXTENSION pg_trgm")

        # The embedded PostgreSQL lacks this library, too.
        site.sql(primary, "CREATE ROLE app LOGIN")
        site.sql(primary, "ALTER ROLE app SET session_preload_libraries = auto_explain")
        assert "auto_explain" in refusal()
        site.sql(primary, "DROP ROLE app")

        function = "CREATE FUNCTION {}(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT {}($1)'"
        site.sql(primary, function.format("tidy", "btrim"))
        site.sql(primary, function.format("key_of", "tidy"))
        site.sql(primary, "CREATE TABLE people (name text); CREATE INDEX ON people (key_of(name))")
        assert "tidy" in refusal()
        site.sql(primary, "DROP TABLE people")

        site.sql(primary, "CREATE TABLE callbacks (name regproc)")  # Only pg_upgrade knows this.
        assert "public.callbacks.name" in refusal()
        assert site.leftovers() == []
