"""Tests the agent's SQL on real servers with unusual defaults, encodings, locks and locales."""

from typing import LiteralString

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.types.problem_kinds import DURABILITY_REDUCED, LOCALE_MISSING
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.monitor import catalog_locks, locales, unsafe_settings
from pgregent.operations.doctor.queries import server_facts
from pgregent.postgres.connections import sql
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY, SMALL, Members, shown, upstream
from tests.rigs.postgresql.trio import any_of

pytestmark = pytest.mark.postgresql(15)

DEFAULTS = {
    "statement_timeout": "1",
    "lock_timeout": "1",
    "idle_session_timeout": "1",
    "idle_in_transaction_session_timeout": "1",
    "default_transaction_read_only": "on",
    "default_transaction_isolation": "serializable",
    "synchronous_commit": "off",
    "search_path": "public, pg_catalog",
    "role": "pg_signal_backend",
    "client_encoding": "SJIS",
    "client_min_messages": "debug5",
    "DateStyle": "SQL, DMY",
    "standard_conforming_strings": "off",
    "array_nulls": "off",
    "exit_on_error": "on",
    "jit_above_cost": "0",
}


async def run(server: LocalServer, *statements: str, database: str = "") -> None:
    async with server.config.local_session(database) as conn:
        for statement in statements:
            await conn.execute(statement.encode())


async def problem_texts(server: LocalServer, kind: str) -> list[str]:
    return [one.text for one in (await server.observe()).problems if one.kind == kind]


async def test_a_failover_and_a_rewind_under_unusual_defaults(members: Members) -> None:
    parameters = {**SMALL, "archive_mode": "on", "archive_command": " true # for now"}
    n1 = await members.add("n1", postgresql={"parameters": parameters})
    n2 = await members.add("n2", postgresql={"parameters": parameters})
    await members.start_primary(n1)
    await run(
        n1,
        "CREATE FUNCTION public.pg_is_in_recovery() RETURNS bool RETURN 1 / 0 = 1",
        "CREATE VIEW public.pg_replication_slots AS SELECT",
        # The name of a role that was created from a database with another encoding.
        "CREATE ROLE latin; ALTER ROLE latin SET synchronous_commit = off",
        "CREATE DATABASE latin TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'",
    )
    await run(n1, 'ALTER ROLE latin RENAME TO "andré"', database="latin")
    defaults = DEFAULTS | ({"standard_conforming_strings": "on"} if n1.config.major >= 19 else {})
    await run(n1, *(f"ALTER ROLE ALL SET {n} = '{value}'" for n, value in defaults.items()))
    await n1.stop(immediate=False)
    await n1.start("", "", None, False, members.deadline)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    await n1.apply_names(any_of("n2"), checkpoint=True)
    await n1.barrier(any_of("n2"))

    await n2.seal(1, NOBODY)
    await run(n1, "SET synchronous_commit = local", "CREATE TABLE public.lost ()")
    await n1.stop(immediate=True)
    await n2.promote(2, any_of("n1"), ("n1",))
    await n1.rewind(upstream(n2))
    await members.restart_standby(n1, n2)
    await n2.apply_names(any_of("n1"), checkpoint=False, all_walsenders=True)
    await n2.barrier(any_of("n1"))
    assert await shown(n1, "SELECT to_regclass('public.lost')") == [(None,)]

    facts = await server_facts(n2.config, ["archive_mode"])
    assert facts.discards_wal and len(facts.oldest_ids) == 2
    (text,) = await pg.eventually("a report", lambda: problem_texts(n2, DURABILITY_REDUCED))
    assert "andr" in text


async def test_background_queries_do_not_wait_for_a_locked_catalog(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The monitoring connection must survive, because the same lock blocks every login."""
    monkeypatch.setattr(unsafe_settings, "CHECK_AFTER", 0.0)
    monkeypatch.setattr(unsafe_settings, "CHECK_EVERY", 0.0)
    monkeypatch.delitem(catalog_locks.SESSION_SETTINGS, "log_min_messages")
    server = await members.add("n1")
    await members.start_primary(server)
    await server.apply_names(NOBODY, checkpoint=False)
    sessions: LiteralString = "SELECT pid FROM pg_stat_activity WHERE application_name = 'pgregent'"
    login = (server.config.local, server.config.superuser)
    async with sql.session(*login, timeout=5, application_name="dba") as dba:
        await server.observe()
        before = await sql.fetch(dba, sessions, timeout=5)
        async with dba.transaction(force_rollback=True):
            await dba.execute("LOCK pg_database, pg_db_role_setting")
            with pytest.raises(Unavailable):
                await server.keep_slots(("n2",))

            async def has_given_up_twice() -> bool:
                await server.observe()
                return server.config.log_file.read_text().count("due to lock timeout") > 3

            await pg.eventually("the checks give up", has_given_up_twice)
        await server.keep_slots(("n2",))
        after = await sql.fetch(dba, sessions, timeout=5)
        assert any(row in after for row in before)


async def test_a_missing_locale_is_reported_until_it_is_installed(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(locales, "LIST_EVERY", 0.0)
    monkeypatch.setattr(locales, "TEST_EVERY", 0.0)
    installed = members.root / "locales"
    installed.mkdir(mode=0o755)
    monkeypatch.setenv("LOCPATH", f"{installed}:/usr/lib/locale")
    server = await members.add("n1")
    await members.start_primary(server)
    # As if a host with this locale had created it.
    rename = "UPDATE pg_database SET datctype = 'xx_XX.utf8' WHERE datname = 'shop'"
    await run(server, "CREATE DATABASE shop", rename)
    with pytest.raises(Unavailable, match="locale"):
        await run(server, database="shop")
    (text,) = await pg.eventually("a report", lambda: problem_texts(server, LOCALE_MISSING))
    assert "xx_XX.utf8" in text and "shop" in text

    async def is_over() -> bool:
        return not await problem_texts(server, LOCALE_MISSING)

    (installed / "xx_XX.utf8").symlink_to("/usr/lib/locale/C.utf8")
    await pg.eventually("it is over", is_over)
    await run(server, database="shop")


async def test_an_abandoned_wait_ends_for_a_lock_but_not_for_a_standby(members: Members) -> None:
    """The former would use up the connections. The latter would make the commit visible."""
    server = await members.add("n1")
    await members.start_primary(server)
    await run(server, "CREATE TABLE public.locked ()")
    await server.apply_names(NOBODY, checkpoint=True)

    async def waits() -> list[tuple[object, ...]]:
        query = "SELECT wait_event FROM pg_stat_activity WHERE wait_event ~ 'SyncRep|relation'"
        return await shown(server, query)

    async def only_the_commit_waits() -> bool:
        return await waits() == [("SyncRep",)]

    async with server.config.local_session() as dba, dba.transaction(force_rollback=True):
        await dba.execute("LOCK public.locked")
        for statement in ("CREATE TABLE public.waiting ()", "TABLE public.locked"):
            async with server.config.local_session() as conn:
                with pytest.raises(Unavailable):
                    await sql.fetch(conn, statement, timeout=0.3)
        await pg.eventually("only the commit waits", only_the_commit_waits)
