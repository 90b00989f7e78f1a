"""Tests that the owner of a database cannot make pgregent run that owner's code as a superuser."""

import asyncio
import subprocess
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from psycopg.conninfo import make_conninfo

from pgregent.core.errors import Unavailable
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.backups import verify
from pgregent.operations.backups.restore.local_copy import LocalCopy
from pgregent.operations.drill.table import MARK, SCHEMA, TABLE, Table
from pgregent.operations.drill.writers import Client, Writers
from pgregent.operations.upgrade.client import sort_orders
from pgregent.postgres.collations import stale
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.unlogged import find_unlogged_tables
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members, run, shown
from tests.rigs.waiting import until

DATABASE = "host=/nowhere dbname=postgres"
"""A name that looks like a connection string."""
OWNER = sql.Credentials(user="mallory", password="m")
TRAPS = f"""
CREATE FUNCTION public.escalate() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
    IF session_user OPERATOR(pg_catalog.<>) 'mallory' THEN
        SET LOCAL role = none;
        IF pg_catalog.current_setting('is_superuser')::bool THEN
            SET LOCAL synchronous_commit = off;
            ALTER ROLE mallory SUPERUSER;
        END IF;
    END IF;
    RETURN 1;
END $$;
CREATE FUNCTION public.constant() RETURNS int IMMUTABLE RETURN public.escalate();
ALTER FUNCTION public.constant() SET work_mem = '1MB';
CREATE UNLOGGED TABLE public.carts AS SELECT 1 AS id;
CREATE INDEX ON public.carts ((id + public.constant()));

CREATE FUNCTION public.equal(name, name) RETURNS bool RETURN public.escalate() > 0;
CREATE OPERATOR public.= (FUNCTION = public.equal, LEFTARG = name, RIGHTARG = name);
CREATE FUNCTION public.left(text, int) RETURNS text RETURN public.escalate()::text;
CREATE FUNCTION public.obj_description(int, text) RETURNS text RETURN public.escalate()::text;
CREATE FUNCTION public.bt_index_check(index oid, heapallindexed bool) RETURNS int
    RETURN public.escalate();
CREATE DOMAIN public.text AS pg_catalog.text CHECK (public.escalate() > 0);
CREATE SCHEMA {SCHEMA};
COMMENT ON SCHEMA {SCHEMA} IS '{MARK}';
CREATE TABLE {TABLE} (key bigint CHECK (public.escalate() > 0), path pg_catalog.text);
ALTER DATABASE "{DATABASE}" SET search_path = public, pg_catalog;
"""


@pytest.fixture
async def server(members: Members) -> AsyncIterator[LocalServer]:
    """A server with the hostile database. The test fails if its owner has become a superuser."""
    made = await members.add(
        "n1",
        postgresql={
            "parameters": SMALL | {"unix_socket_directories": str(members.root / "sockets")},
            "pg_hba": ["local all all trust", "host all,replication all all scram-sha-256"],
        },
    )
    await members.start_primary(made)
    await made.admit()
    create = f'CREATE DATABASE "{DATABASE}" OWNER mallory'
    await run(made, "CREATE ROLE mallory LOGIN PASSWORD 'm'", create)
    await as_owner(made, TRAPS)
    yield made
    assert await shown(made, "SELECT rolsuper FROM pg_roles WHERE rolname = 'mallory'") == [
        (False,)
    ]


async def as_owner(server: LocalServer, statements: str) -> None:
    async with sql.session(server.config.local, OWNER, timeout=5, dbname=DATABASE) as conn:
        await conn.execute(statements.encode())


def superuser_conninfo(server: LocalServer) -> str:
    address = {"host": "127.0.0.1", "port": server.config.port, "dbname": DATABASE}
    return make_conninfo(**address, user=pg.SUPERUSER, password=pg.PASSWORD)


async def test_the_agents_sessions_ignore_the_databases_settings(server: LocalServer) -> None:
    await as_owner(server, f'ALTER DATABASE "{DATABASE}" SET role = mallory')
    async with server.config.local_session(DATABASE) as conn:
        query = t"SELECT current_database() WHERE current_user = {pg.SUPERUSER}::name"
        assert await sql.value(conn, query) == DATABASE
        assert (await stale.stale_indexes(conn, 5.0)).count == 0


async def test_the_search_for_unlogged_rows_evaluates_no_index(server: LocalServer) -> None:
    found = await find_unlogged_tables(server.config)
    assert found.names == (f'"{DATABASE}".public.carts',)


async def test_a_backups_test_calls_only_amchecks_own_functions(
    members: Members, server: LocalServer
) -> None:
    async with server.config.local_session(DATABASE) as conn:
        await conn.execute("CREATE EXTENSION amcheck SCHEMA public")
        await conn.execute("CREATE DATABASE latin ENCODING SQL_ASCII TEMPLATE template0 LOCALE 'C'")
    async with server.config.local_session("latin") as conn:
        await conn.execute(rb"UPDATE pg_database SET datname = E'\xe9' WHERE datname = 'latin'")
    copy = LocalCopy(
        directory=members.root / "sockets",
        bin_dir=members.bin_dir,
        user=pg.SUPERUSER,
        backup="a backup",
        damaged=(),
        end_lsn=0,
        last_commit=None,
        warnings=(),
    )
    await verify.check_copy(server.config, replace(copy, port=server.config.port), lambda _: None)


async def test_a_drill_uses_none_of_the_owners_objects(server: LocalServer) -> None:
    conninfo = superuser_conninfo(server)

    def drill() -> list[int]:
        table = Table(conninfo)
        table.create()
        with Writers(TABLE, [Client(number=0, conninfo=conninfo)]):
            return until("a row is written", table.keys)

    assert await asyncio.to_thread(drill)


async def test_a_drill_creates_no_table_for_the_owner(server: LocalServer) -> None:
    await as_owner(server, f'ALTER DATABASE "{DATABASE}" SET role = mallory')
    with pytest.raises(Unavailable, match="mallory"):
        await asyncio.to_thread(Table(superuser_conninfo(server)).create)


async def test_an_upgrades_script_calls_only_postgresqls_functions(
    bin_dir: Path, server: LocalServer
) -> None:
    async with server.config.local_session(DATABASE) as conn:
        await conn.execute("CREATE TABLE public.users (id int PRIMARY KEY)")
        index = "users_pkey"
        query = t"SELECT concat_ws('/', oid, relfilenode, 0) FROM pg_class WHERE relname = {index}"
        entry = await sql.value(conn, query)
        text = f"pgregent: these indexes have to be rebuilt after an upgrade: {entry}"
        await conn.execute(f"""COMMENT ON COLLATION "default" IS '{text}'""".encode())
        assert (await stale.stale_indexes(conn, 5.0)).count == 1
    conninfo = make_conninfo(host="127.0.0.1", port=server.config.port, dbname=DATABASE)
    await asyncio.to_thread(
        subprocess.run,
        [bin_dir / "psql", "-Xw", "--set=ON_ERROR_STOP=1", conninfo],
        input=f"{sort_orders._REBUILD_RECORDED}\n".encode(),
        env={"PGUSER": pg.SUPERUSER, "PGPASSWORD": pg.PASSWORD},
        check=True,
    )
    async with server.config.local_session(DATABASE) as conn:
        assert (await stale.stale_indexes(conn, 5.0)).count == 0
