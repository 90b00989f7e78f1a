"""The regular probes find a changed sort order at once, also among many databases."""

from pathlib import Path

import pytest

from pgregent.operations.doctor.probes import rotation
from pgregent.operations.doctor.probes.databases import visit_databases
from pgregent.postgres.collations import stale
from tests.operations.upgrade.check.examples import config_of, run
from tests.rigs.cluster.plain import PlainCluster

pytestmark = pytest.mark.postgresql(17)


@pytest.mark.parametrize("cause", ["upgrade", "column", "predicate"])
async def test_the_first_probe_of_an_agent_reaches_the_affected_database(
    bin_dir: Path, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    """`unicode` is the collation whose uses pg_depend does not list."""
    monkeypatch.setattr(rotation, "PER_PROBE", 0)
    older = "UPDATE pg_collation SET collversion = '1.0' WHERE collprovider = 'i'"
    uses = {
        "upgrade": "CREATE TABLE public.t (name text COLLATE unicode PRIMARY KEY)",
        "column": f"CREATE TABLE public.t (name text COLLATE unicode PRIMARY KEY); {older}",
        "predicate": "CREATE TABLE public.t (n int, name text);"
        f"CREATE INDEX ON public.t (n) WHERE name COLLATE unicode > 'm'; {older}",
    }
    with PlainCluster(bin_dir, 1, {"fsync": "off"}, segment_mb=1) as cluster:
        (server,) = cluster.servers
        config = config_of(server)
        run(server, "CREATE DATABASE shop")
        async with config.local_session("shop") as conn:
            await conn.execute(uses[cause].encode())
            if cause == "upgrade":
                await stale.record(conn, ["pg_catalog.unicode"])
            else:
                run(server, older)
        found = await visit_databases(config, [], rotation.Rotation(), is_regular=True)
    (text,) = found.stale_indexes if cause == "upgrade" else found.changed_collations
    assert "shop" in text
