"""The checks before a failback find running backups and unlogged tables on real servers."""

import psycopg
import pytest

from pgregent.core.effects import FindLosses
from pgregent.core.events import LossesFound
from tests.rigs.postgresql.members import Members, run, upstream
from tests.rigs.postgresql.pg import eventually


@pytest.mark.postgresql(14, 18)
async def test_backups_and_unlogged_tables_are_found(members: Members) -> None:
    n1, n2 = await members.add("n1"), await members.add("n2")
    await members.start_primary(n1)
    await n1.admit()
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    effect = FindLosses("n2", True, 0.0)

    async def found() -> LossesFound:
        return await n1.find_losses(effect, upstream(n2))

    async def is_clear() -> bool:
        return await found() == LossesFound(effect=effect)

    await eventually("the clone has ended", is_clear)
    for server in (n1, n2):
        async with server.config.local_session() as conn:
            is_14 = conn.info.server_version < 150000
            start = "pg_start_backup('b', true, false)" if is_14 else "pg_backup_start('b', true)"
            stop = "pg_stop_backup(false, false)" if is_14 else "pg_backup_stop(false)"
            await conn.execute("SET application_name = psql")
            for begin, end in (
                (f"SELECT {start}", f"SELECT {stop}"),
                ("SET application_name = nightly_backup", "SET application_name = psql"),
                (
                    "SELECT pg_advisory_lock(hashtext('pg_backup'))",
                    "SELECT pg_advisory_unlock_all()",
                ),
            ):
                await conn.execute(begin.encode())
                assert (await found()).backup.startswith(server.config.name), begin
                await conn.execute(end.encode())
                assert await is_clear(), end
            if is_14 and server is n1:
                await run(n1, "SELECT pg_start_backup('exclusive', true)")
                assert (await found()).backup
                await run(n1, "SELECT pg_stop_backup(true, false)")
            await conn.execute("SET track_activities = off")
            assert (await found()).failure
        await eventually("the session has ended", is_clear)

    await run(n1, "CREATE DATABASE other", "CREATE ROLE app LOGIN PASSWORD 'app'")
    login = f"host=127.0.0.1 port={n1.config.port} dbname=other user=app password=app"
    with psycopg.connect(login, application_name="backup_portal"):
        assert await is_clear()
    async with n1.config.local_session("other") as conn:
        await conn.execute("CREATE UNLOGGED TABLE public.u (i int)")
        assert await is_clear()
        await conn.execute("INSERT INTO public.u VALUES (1)")
    assert (await found()).has_unlogged
    await run(n1, "ALTER DATABASE other ALLOW_CONNECTIONS false")
    assert (await found()).has_unlogged is None
    await n2.stop(immediate=True)
    assert (await found()).failure
