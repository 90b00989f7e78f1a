"""Tests a real standby whose primary has a higher value of a parameter such as max_connections."""

from dataclasses import replace

from pgregent.postgres.connections import sql
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members, shown


async def test_automatic_replay_pause_is_distinguished_from_manual(
    members: Members,
) -> None:
    n1, n2 = await members.add("n1"), await members.add("n2")
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)

    async def paused() -> bool:
        return (await n2.observe()).replay_paused

    await shown(n2, "SELECT 1 AS one FROM (SELECT pg_wal_replay_pause()) p")
    await pg.eventually("somebody paused it", paused)
    assert not (await n2.observe()).needs_higher_parameters
    await shown(n2, "SELECT 1 AS one FROM (SELECT pg_wal_replay_resume()) p")

    more = {**n1.config.parameters, "max_connections": "150"}
    await n1.stop(immediate=False)
    await n1.reconfigure(replace(n1.config, parameters=more))
    await n1.start("", "", None, False, members.deadline)

    async def outgrown() -> bool:
        return (await n2.observe()).needs_higher_parameters

    await pg.eventually("PostgreSQL paused it", outgrown)
    await n2.stop(immediate=False)
    await members.restart_standby(n2, n1)
    assert await shown(n2, "SHOW max_connections") == [("150",)]
    assert not (await n2.observe()).needs_higher_parameters


async def test_alter_system_cannot_set_cluster_wide_parameters(members: Members) -> None:
    """Under Patroni it has no effect, and the standbys could not replay with less."""
    n1 = await members.add("n1")
    await members.start_primary(n1)
    conn = await sql.connect(n1.config.local, pg.ADMIN, timeout=5)
    await conn.execute("ALTER SYSTEM SET max_worker_processes = 12")
    await conn.execute("ALTER SYSTEM SET work_mem = '7MB'")
    await sql.close(conn)
    await n1.stop(immediate=False)
    await n1.start("", "", None, False, members.deadline)
    assert await shown(n1, "SHOW max_worker_processes") == [("8",)]
    assert await shown(n1, "SHOW work_mem") == [("7MB",)]
    removed = n1.config.state_dir / "alter-system.removed.conf"
    assert "max_worker_processes = '12'\n" in removed.read_text()


async def test_pending_restart_lists_only_real_changes(members: Members) -> None:
    """A standby that must keep its primary's higher value shows the lower one as pending. A
    parameter that was added and removed again is not pending."""
    more = {"dcs": {"postgresql": {"parameters": {"max_connections": 120}}}}
    n1, n2 = await members.add("n1", bootstrap=more), await members.add("n2", bootstrap=more)
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    less = {**n2.config.parameters, "max_connections": "110"}
    await n2.reconfigure(replace(n2.config, parameters=less))
    await n2.stop(immediate=False)
    await members.restart_standby(n2, n1)

    async def waits() -> bool:
        return await n2.pending_restart() == {"max_connections": ("120", "110")}

    await pg.eventually("the lower value waits", waits)

    before = n1.config
    given = {**before.parameters, "track_activity_query_size": "2048"}
    await n1.reconfigure(replace(before, parameters=given))

    async def pending() -> bool:
        return bool(await n1.pending_restart())

    async def none() -> bool:
        return not await pending()

    await pg.eventually("it waits", pending)
    await n1.reconfigure(before)
    await pg.eventually("it waits no more", none)
