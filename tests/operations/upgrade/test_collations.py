"""Tests on real clusters that no index goes wrong in silence. Debian's PostgreSQL 15 has ICU 72,
and conda-forge's 17 and 18 have a newer one, which sorts some of the tests' keys differently."""

import pytest

from tests.operations.upgrade.collations_helpers import ACCEPT, expect, run, run_script, script_of
from tests.rigs import conda
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import PlainCluster
from tests.rigs.cluster.upgrades import ODD_DATABASE, UpgradeCluster
from tests.rigs.hosts.page import recipe
from tests.rigs.postgresql import pinned_debian
from tests.rigs.postgresql.versions import bin_dir_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("micromamba", "postgresql-15")

WITH_ICU_75 = ("postgresql=17.6", "icu=75")
USERS = """
CREATE TABLE copies AS SELECT chr(n) || 'x' AS name FROM generate_series(33, 12032) n;
CREATE TABLE users (name text COLLATE "en-x-icu" PRIMARY KEY, plain text UNIQUE);
INSERT INTO users TABLE copies; ANALYZE
"""
MISSED = """
SELECT count(*) FROM copies c
WHERE (SELECT 1 FROM users u WHERE u.name = c.name COLLATE "en-x-icu") IS NULL
"""


def upgrade(cluster: ConfiguredCluster, major: int, *options: str, code: int = 0) -> Finished:
    done = cluster.cli("upgrade", "--to", str(bin_dir_of(major)), "--force", *options, timeout=300)
    assert done.code == code, done.message + cluster.tail()
    return done


def test_a_major_upgrade_asks_and_is_reported_until_each_index_is_rebuilt() -> None:
    with UpgradeCluster(pinned_debian.bin_dir()) as cluster:
        primary = cluster.start().wait_healthy()
        odd = '"{}"'.format(ODD_DATABASE.replace('"', '""'))
        icu = "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en'"
        run(cluster, "postgres", USERS, f"CREATE DATABASE {odd} {icu}")
        many = (f"CREATE INDEX many_{n} ON t (name)" for n in range(25))
        run(cluster, ODD_DATABASE, "CREATE TABLE t (name text)", *many)
        run(cluster, "template1", 'CREATE TABLE pattern (name text COLLATE "de-x-icu" UNIQUE)')

        refused = upgrade(cluster, 18, code=2)
        assert "users_pkey" in refused.out and "users_plain_key" not in refused.out
        assert cluster.versions() == {15} and cluster.upgrade(primary) == {}

        script = script_of(upgrade(cluster, 18, ACCEPT))
        assert cluster.sql(primary, MISSED) != [(0,)]
        run(cluster, "postgres", 'ALTER COLLATION "en-x-icu" REFRESH VERSION')
        expect(cluster, "abc", "users_pkey", "many_0", "pattern_name_key")

        assert cluster.cli("upgrade", "--finish", "--force").code == 0
        cluster.kill(primary)
        until("a failover", lambda: set(cluster.passes("/primary")) - {primary})
        cluster.start(primary).wait_healthy()
        assert cluster.cli("reinit", cluster.scope, primary, "--force", "--wait").code == 0
        run(cluster, "template1", "REINDEX TABLE pattern")
        expect(cluster, "abc", "users_pkey", "many_0", not_named="pattern_name_key")

        run_script(cluster, script)
        assert cluster.sql(cluster.wait_healthy(), MISSED) == [(0,)]
        expect(cluster, "")


def test_a_second_upgrade_keeps_the_report() -> None:
    """One member is enough, because the record is in the catalogs, which standbys replicate."""
    with ConfiguredCluster(pinned_debian.bin_dir(), ("a",)) as cluster:
        cluster.start().wait_passing("/primary")
        ranged = 'CREATE TABLE ranged (name text COLLATE "de-x-icu") PARTITION BY RANGE (name)'
        run(cluster, "postgres", USERS, ranged)
        run_script(cluster, script_of(upgrade(cluster, 17, ACCEPT)).replace("REINDEX", "--"))
        expect(cluster, "a", "users_pkey", "de-x-icu")
        run(cluster, "postgres", 'ALTER COLLATION "de-x-icu" REFRESH VERSION')
        assert cluster.cli("upgrade", "--finish", "--force").code == 0

        upgrade(cluster, 18)  # It has the ICU of 17.
        expect(cluster, "a", "users_pkey", not_named="de-x-icu")
        run_script(cluster, recipe("upgrade.md", "Collations", "gexec"))
        expect(cluster, "")


def test_a_replaced_host_and_a_minor_update_with_another_icu_are_reported() -> None:
    with UpgradeCluster(conda.bin_dir(WITH_ICU_75)) as cluster:
        cluster.start("a").wait_passing("/primary")
        run(cluster, "postgres", USERS)
        cluster.start("b")
        cluster.postgresql = {"bin_dir": str(bin_dir_of(17))}
        cluster.start("c").wait_healthy()
        expect(cluster, "c", "en-x-icu")

        assert "users_pkey" in upgrade(cluster, 17, code=2).out
        script = script_of(upgrade(cluster, 17, ACCEPT))
        run(cluster, "postgres", 'ALTER COLLATION "en-x-icu" REFRESH VERSION')
        expect(cluster, "abc", "users_pkey")
        run_script(cluster, script)
        expect(cluster, "")


def test_a_standby_cluster_with_another_icu_is_reported_also_after_its_promotion() -> None:
    with ConfiguredCluster(conda.bin_dir(WITH_ICU_75), ("first",)) as upstream:
        upstream.start().wait_passing("/primary")
        run(upstream, "postgres", USERS)
        follows = {"standby_cluster": {"host": HOST, "port": upstream.ports["first"]}}
        with ConfiguredCluster(bin_dir_of(17), ("a",), follows) as cluster:
            cluster.start().wait_passing("/standby-leader")
            expect(cluster, "a", "en-x-icu")
            upstream.stop("first")
            done = cluster.cli("promote-cluster", "--force")
            assert done.code == 0, done.message
            expect(cluster, "a", "en-x-icu")


def test_a_restore_on_hosts_with_another_icu_is_reported() -> None:
    with PlainCluster(conda.bin_dir(WITH_ICU_75), 1) as lost:
        (server,) = lost.servers
        backups, archive = lost.root / "backups", lost.root / "archive"
        with server.connect() as conn:
            conn.execute(USERS)
            ((system_id,),) = conn.execute("SELECT system_identifier FROM pg_control_system()")
        server.run("pg_basebackup", "-c", "fast", "-d", server.upstream, "-D", f"{backups}/first")
        archive.mkdir()
        (archive / str(system_id)).symlink_to(backups / "first/pg_wal")
        with ConfiguredCluster(bin_dir_of(17), ("a",)) as cluster:
            cluster.start().wait_passing("/primary")
            source = ("--backup", str(backups), "--archive", str(archive))
            done = cluster.cli("restore", *source, "--force", timeout=300)
            assert done.code == 0, done.message
            expect(cluster, "a", "en-x-icu")
