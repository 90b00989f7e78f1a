"""Tests `pgregent upgrade --check` on a real cluster, from PostgreSQL 14 to 18."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.operations.client.output import Steps
from pgregent.operations.client.target import find_target
from pgregent.operations.upgrade.client.checks import check_members
from tests.rigs.cluster.upgrades import UpgradeCluster
from tests.rigs.suites.postgresql import reachable

pytestmark = pytest.mark.postgresql(14)


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[UpgradeCluster]:
    with UpgradeCluster(bin_dir, slots={"second_site": {"type": "physical"}}) as made:
        made.start().wait_healthy()
        yield made


def test_the_check_names_each_obstacle_and_changes_nothing(cluster: UpgradeCluster) -> None:
    new = str(reachable(18))
    primary = cluster.wait_healthy()

    def refusal(to: str = new) -> str:
        done = cluster.cli("upgrade", "--to", to, "--force")
        assert done.code == 2, done.message
        assert cluster.versions() == {14} and cluster.upgrade(primary) == {}
        return done.message

    assert "a, b, c: /nowhere does not exist" in refusal("/nowhere")

    cluster.sql(primary, "SELECT pg_create_logical_replication_slot('idle', 'pgoutput')")
    cluster.wait_slot_copies("idle")
    cluster.sql(primary, "SELECT pg_replication_origin_create('copier')")
    cluster.sql("b", "ALTER SYSTEM SET vacuum_defer_cleanup_age = 1")
    (taken := cluster.base / "c" / "data.upgrade-new").mkdir()
    (taken / "mine").touch()
    said = refusal()
    assert "replication origins copier and their positions are lost" in said
    assert "logical slot idle cannot be kept" in said
    assert "physical replication to slot second_site ends" in said
    assert "b: PostgreSQL 18 would not start" in said and "vacuum_defer_cleanup_age" in said
    assert f"c: {taken} exists" in said and (taken / "mine").exists()
    cluster.sql(primary, "SELECT pg_drop_replication_slot('idle')")
    cluster.sql("b", "ALTER SYSTEM RESET ALL")
    shutil.rmtree(taken)

    cluster.sql(primary, "CREATE EXTENSION pg_trgm")  # The embedded PostgreSQL lacks it.
    said = refusal()
    assert "$libdir/pg_trgm" in said and "database postgres uses the extension pg_trgm" in said
    cluster.sql(primary, "DROP EXTENSION pg_trgm")

    # The embedded PostgreSQL lacks this library, too.
    cluster.sql(primary, "CREATE ROLE app LOGIN")
    cluster.sql(primary, "ALTER ROLE app SET session_preload_libraries = auto_explain")
    assert "auto_explain" in refusal()
    cluster.sql(primary, "DROP ROLE app")

    function = "CREATE FUNCTION {}(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT {}($1)'"
    cluster.sql(primary, function.format("tidy", "btrim"))
    cluster.sql(primary, function.format("key_of", "tidy"))
    cluster.sql(primary, "CREATE TABLE people (name text); CREATE INDEX ON people (key_of(name))")
    assert "tidy" in refusal()
    cluster.sql(primary, "DROP TABLE people")

    cluster.sql(primary, "CREATE TABLE callbacks (name regproc)")  # Only pg_upgrade knows this.
    assert "public.callbacks.name" in refusal()
    assert cluster.leftovers() == []
    cluster.sql(primary, "DROP TABLE callbacks; DROP FUNCTION key_of, tidy")
    cluster.sql(primary, "SELECT pg_replication_origin_drop('copier')")


def test_ctrl_c_cancels_the_check(cluster: UpgradeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def press_ctrl_c(*_: object) -> None:
        if cluster.leftovers():
            raise KeyboardInterrupt

    new = str(reachable(18))
    target = find_target(None, str(cluster.file("a")))
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(Steps, "show_of", press_ctrl_c)
        check_members(target, new)
    # A check that was still running would make its member refuse this one.
    assert not check_members(target, str(cluster.bin_dir)).is_major
    assert not cluster.leftovers()
