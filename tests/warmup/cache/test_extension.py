"""Tests that a new cluster gets pg_buffercache, and does not depend on it."""

from pathlib import Path

import psycopg
import pytest

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.upgrades import UpgradeCluster
from tests.rigs.suites.postgresql import reachable

_CREATED = "SELECT count(*) FROM pg_extension WHERE extname = 'pg_buffercache'"


@pytest.mark.postgresql(15, 18)
def test_up_creates_the_extension_if_it_is_installed(bin_dir: Path) -> None:
    """The embedded PostgreSQL 18 lacks it."""
    with Cluster(bin_dir, nodes=1) as cluster:
        primary = cluster.wait_healthy()
        installed = "SELECT count(*) FROM pg_available_extensions WHERE name = 'pg_buffercache'"
        with psycopg.connect(cluster.superuser(primary), dbname="postgres") as conn:
            assert conn.execute(_CREATED).fetchall() == conn.execute(installed).fetchall()


@pytest.mark.postgresql(17)
def test_an_upgrade_drops_the_extension_if_the_new_programs_lack_it(bin_dir: Path) -> None:
    upgrade = ("upgrade", "--to", str(reachable(18)))
    with UpgradeCluster(bin_dir) as cluster:
        primary = cluster.start().wait_healthy()
        cluster.sql(primary, "CREATE EXTENSION pg_buffercache")
        checked = cluster.cli(*upgrade, "--check", timeout=200)
        assert checked.code == 0 and "lacks pg_buffercache" in checked.out, checked.message
        assert cluster.sql(primary, _CREATED) == [(1,)]
        done = cluster.cli(*upgrade, "--force", timeout=200)
        assert done.code == 0, done.message + cluster.tail()
        assert cluster.sql(cluster.wait_healthy(), _CREATED) == [(0,)]
        assert cluster.versions() == {18}
