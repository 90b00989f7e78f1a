"""Finds the unlogged tables that have rows. Standbys lack them, so a switchover loses them."""

import asyncio
from functools import partial

from pgregent.common.ports.postgres import UnloggedTables
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.unlogged_files import unlogged_relations
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries.databases import OpenSession, Session, all_databases

TIMEOUT_S = 2.0
LIMIT_S = 10.0
"""Seconds for the next database's result, and for all: a switchover must not wait for long."""
NAMES_MAX = 10
_SESSIONS = 4
_READ_MAX = 20
"""How many tables of a database are read. For the others, the size of the file decides."""
_READ_BYTES_MAX = 4 << 20
"""A larger table is taken to have rows, because a table can only be read whole."""
_files = FileRunner("unlogged")
"""A disk that hangs holds up only this thread."""


async def find_unlogged_tables(
    instance: Instance, server: sql.Server | None = None
) -> UnloggedTables:
    """Return what is found in time, on this member's server or another one. The search ends when it
    has more names than it would return. On this member, it logs in only to the databases whose
    files show unlogged pages, so that most clusters need no session for it."""
    connect = (
        instance.local_session if server is None else partial(_remote_session, instance, server)
    )
    names: list[str] = []
    unchecked: dict[str, str] = {}
    late = "no result in time"
    sessions = asyncio.Semaphore(_SESSIONS)
    loop = asyncio.get_running_loop()
    next_result_s = time_limit(TIMEOUT_S)
    until = loop.time() + time_limit(LIMIT_S)
    timeout = asyncio.timeout_at(until)

    async def search(database: str, oid: int) -> None:
        try:
            async with sessions:
                if len(names) <= NAMES_MAX:
                    await _search_by_oid(connect, database, oid, names)
            del unchecked[database]
            if not timeout.expired():
                timeout.reschedule(min(until, loop.time() + next_result_s))
        except (Refused, Unavailable) as error:
            unchecked[database] = str(error)

    try:
        async with timeout:
            oids = await (_databases(connect) if server else _databases_with_pages(instance))
            timeout.reschedule(min(until, loop.time() + next_result_s))
            unchecked = dict.fromkeys(oids, late)
            await asyncio.gather(*map(search, oids, oids.values(), strict=True))
        failure = ""
    except TimeoutError:
        failure = late
    except (Refused, Unavailable, OSError) as error:
        failure = str(error)
    if unchecked:
        database, why = next(iter(unchecked.items()))
        others = f" and {len(unchecked) - 1} more" if len(unchecked) > 1 else ""
        failure = f'database "{database}"{others}: {why}'
    return UnloggedTables(tuple(sorted(names)[:NAMES_MAX]), len(names) > NAMES_MAX, failure)


async def _databases(connect: OpenSession) -> dict[str, int]:
    async with connect("") as conn:
        found = await all_databases(conn, TIMEOUT_S)
    # A closed database is tried too, so that the result says that it was not checked.
    return {
        one.name: one.oid
        for one in found
        if one.is_open or not (one.is_template or one.is_half_dropped)
    }


async def _databases_with_pages(instance: Instance) -> dict[str, int]:
    relations = await _files(unlogged_relations, instance.data_dir, instance.major)
    if not (oids := {relation.database for relation in relations if relation.has_grown}):
        return {}
    databases = await _databases(instance.local_session)
    return {name: oid for name, oid in databases.items() if oid in oids}


def _remote_session(instance: Instance, server: sql.Server, database: str) -> Session:
    return sql.session(
        server, instance.superuser, timeout=TIMEOUT_S, dbname=database, superuser=True
    )


async def _search_by_oid(connect: OpenSession, database: str, oid: int, names: list[str]) -> None:
    """Follow a database that was renamed meanwhile. One that was dropped has no rows to lose."""
    try:
        await _search(connect, database, names)
    except Refused, Unavailable:
        async with connect("") as conn:
            query = t"""
                SELECT convert_to(datname, getdatabaseencoding()) FROM pg_database
                WHERE oid = {oid}::int8::oid AND datconnlimit <> -2
            """
            name = await sql.value(conn, query, timeout=TIMEOUT_S)
        if name is None:
            return
        if (renamed := name.decode(errors="replace")) == database:
            raise
        await _search_by_oid(connect, renamed, oid, names)


async def _search(connect: OpenSession, database: str, names: list[str]) -> None:
    async with connect(database) as conn:
        await _limit_statements(conn, TIMEOUT_S)
        limit = _READ_MAX + NAMES_MAX + 1
        # Unlike pg_relation_size(), these functions do not lock the table.
        query = t"""
            SELECT nspname, relname,
                   format('%I.%I.%I', current_database(), nspname, relname) AS name, size
            FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, LATERAL (
                SELECT CASE WHEN relpersistence = 'u' AND relkind = 'r'
                            THEN (pg_stat_file(pg_relation_filepath(c.oid), true)).size END AS size
            ) file
            WHERE size > 0
            LIMIT {limit}
        """
        tables = await sql.fetch(conn, query, timeout=TIMEOUT_S)
        await _limit_statements(conn, TIMEOUT_S / _READ_MAX)
        for number, table in enumerate(tables):
            if len(names) > NAMES_MAX:
                break
            is_read = number < _READ_MAX and table["size"] <= _READ_BYTES_MAX
            if not is_read or await _may_have_rows(conn, table["nspname"], table["relname"]):
                names.append(table["name"])


async def _limit_statements(conn: sql.Connection, seconds: float) -> None:
    """Have the server end slow statements itself, because the agent only abandons them."""
    limit = f"{time_limit(seconds)}s"
    query = t"""
        SELECT set_config('statement_timeout', {limit}, false),
               set_config('lock_timeout', '1ms', false)
    """
    await sql.fetch(conn, query, timeout=TIMEOUT_S)


async def _may_have_rows(conn: sql.Connection, schema: str, table: str) -> bool:
    """False if all rows are deleted. A table that is locked or slow to read may have some."""
    # A SELECT could run the owner's code; see utilities/superuser_sessions.py.
    statement = t"COPY {schema:i}.{table:i} TO '/dev/null'"
    try:
        return await sql.count_rows(conn, statement, timeout=TIMEOUT_S) > 0
    except Refused, Unavailable:
        return True
