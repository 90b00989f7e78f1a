"""Tests that a new cluster gets pg_buffercache, and does not depend on it."""

from pathlib import Path

import psycopg
import pytest

from pgregent.member.server.datadir import buffercache
from pgregent.operations.upgrade.steps import buffercache as upgrade_buffercache
from pgregent.operations.upgrade.steps import facts
from pgregent.postgres.needs.model import Kind
from pgregent.postgres.needs.read import read_needs
from tests.operations.upgrade.check import examples
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.upgrades import UpgradeCluster
from tests.rigs.postgresql import pg
from tests.rigs.suites.postgresql import reachable

_CREATED = "SELECT count(*) FROM pg_extension WHERE extname = 'pg_buffercache'"


@pytest.mark.postgresql(18, 19)
def test_up_creates_the_extension_if_it_is_installed(bin_dir: Path) -> None:
    """The embedded PostgreSQL 18 lacks it."""
    with Cluster(bin_dir, nodes=1) as cluster:
        primary = cluster.wait_healthy()
        installed = "SELECT count(*) FROM pg_available_extensions WHERE name = 'pg_buffercache'"
        with psycopg.connect(cluster.superuser(primary), dbname="postgres") as conn:
            assert conn.execute(_CREATED).fetchall() == conn.execute(installed).fetchall()


@pytest.mark.postgresql(17)
def test_an_upgrade_drops_only_the_agents_extension_if_the_new_programs_lack_it(
    bin_dir: Path,
) -> None:
    upgrade = ("upgrade", "--to", str(reachable(18)))
    with UpgradeCluster(bin_dir) as cluster:
        primary = cluster.start().wait_healthy()
        cluster.sql(primary, "CREATE EXTENSION pg_buffercache")
        refused = cluster.cli(*upgrade, "--force", timeout=200)
        assert refused.code == 2 and "extension pg_buffercache" in refused.message, refused.message
        cluster.sql(primary, f"COMMENT ON EXTENSION pg_buffercache IS '{buffercache.MARK}'")
        checked = cluster.cli(*upgrade, "--check", timeout=200)
        assert checked.code == 0 and "lacks pg_buffercache" in checked.out, checked.message
        assert cluster.sql(primary, _CREATED) == [(1,)]
        done = cluster.cli(*upgrade, "--force", timeout=200)
        assert done.code == 0, done.message + cluster.tail()
        assert cluster.sql(cluster.wait_healthy(), _CREATED) == [(0,)]
        assert cluster.versions() == {18}


@pytest.mark.postgresql(14)
@pytest.mark.parametrize("is_operators", [False, True])
async def test_only_an_extension_that_the_agent_has_created_counts_as_its_own(
    servers: pg.Servers, is_operators: bool
) -> None:
    server = await servers.primary("a")
    config = examples.config(data_dir=server.data_dir, port=server.port, superuser=pg.ADMIN)
    if is_operators:  # As bootstrap.post_bootstrap may do.
        await server.execute("CREATE EXTENSION pg_buffercache")
    buffercache.request_creation(config.data_dir, None)
    await buffercache.create_if_requested(config)
    assert "pg_buffercache" in (await read_needs(config.local_session)).names(Kind.EXTENSION)
    databases = await facts.read_databases(config.local_session)
    assert upgrade_buffercache.is_own(databases) != is_operators
