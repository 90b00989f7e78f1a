"""Tests that a standby's agent finds the collations whose indexes another version has built."""

from pathlib import Path

import pytest

from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.monitor import collations
from tests.rigs.postgresql.members import run, shown
from tests.rigs.postgresql.trio import real_standbys, real_trio
from tests.rigs.waiting import eventually

# The C library takes C_XX.utf8 for C.utf8, but PostgreSQL gives it a version.
LOCALE = "'C_XX.utf8'"


@pytest.fixture(autouse=True)
def often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(collations, "SURVEY_EVERY", 0.0)
    monkeypatch.setattr(collations, "CONFIRM_EVERY", 0.0)
    monkeypatch.setattr(collations, "SURVEY_SHARE", 1.0)


async def finds(standby: LocalServer, *named: str) -> None:
    async def is_so() -> bool:
        found = (await standby.observe()).collations.mismatches
        if found is None or len(found) != len(named):
            return False
        return all(name in one.text for name, one in zip(named, found, strict=True))

    await eventually(f"the mismatches are {named}", is_so)


async def run_in_shop(primary: LocalServer, statements: str) -> None:
    async with primary.config.local_session("shop") as conn:
        await conn.execute(statements.encode())


@pytest.mark.postgresql(14, 15, 19)
async def test_a_default_counts_while_it_orders_an_index(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        primary, standby, alike = await real_standbys(trio)
        versions = (await standby.observe()).collations.versions
        assert any(version.startswith("libc 2.") for version in versions)
        standby._collations._has_other_libraries = lambda: True
        create = f"CREATE DATABASE shop TEMPLATE template0 ENCODING UTF8 LOCALE {LOCALE}"
        is_14 = (standby.version() or 0) < 150000
        await run(primary, create if is_14 else f"{create} COLLATION_VERSION '2.1'")
        if is_14:
            stand_in = f"CREATE COLLATION pg_catalog.older (locale = {LOCALE}, version = '2.1')"
            await run_in_shop(primary, stand_in)
        await finds(standby)
        await run_in_shop(primary, "CREATE TABLE public.names (name text PRIMARY KEY)")
        await finds(standby, "shop")

        await run_in_shop(primary, "DROP TABLE public.names")
        await finds(standby)

        assert (await alike.observe()).collations.mismatches is None
        visits = "SELECT sum(sessions) FROM pg_stat_database WHERE datname = 'shop'"
        assert await shown(alike, visits) in ([(0,)], [(None,)])
