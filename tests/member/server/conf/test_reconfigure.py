"""Tests changing the parameters and pg_hba.conf of a real server while it runs."""

from pgregent.core.errors import Unavailable
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import SMALL, Members, shown

CLIENT = sql.Credentials(user="client", password="c")
HBA = ("host all all 127.0.0.1/32 scram-sha-256", "host replication all all scram-sha-256")
OTHER_HBA = (*HBA, "host all all ::1/128 scram-sha-256")


async def reconfigure(server: LocalServer, **parameters: str) -> None:
    await server.reconfigure(
        config_with(server.config, parameters={**SMALL, **parameters}, pg_hba=OTHER_HBA)
    )


async def can_connect(server: LocalServer) -> bool:
    try:
        address = sql.Server("127.0.0.1", server.config.port)
        await sql.close(await sql.connect(address, CLIENT, timeout=5))
    except Unavailable as error:
        assert "pg_hba.conf" in error.reason
        return False
    return True


async def rules(server: LocalServer) -> int:
    """How many records the server has in force that name ::1."""
    (row,) = await shown(
        server, "SELECT count(*) FROM pg_hba_file_rules WHERE address LIKE '%:1' AND error IS NULL"
    )
    return int(str(row[0]))


async def in_force(server: LocalServer, value: str) -> None:
    async def now() -> bool:
        return await shown(server, "SHOW work_mem") == [(value,)]

    await pg.eventually(f"work_mem is {value}", now)


async def test_reload_keeps_a_closed_primary_closed(members: Members) -> None:
    """Also if a later agent applies the change."""
    server = await members.add("n1", postgresql={"pg_hba": list(HBA)})
    await members.start_primary(server)
    conn = await sql.connect(sql.Server("127.0.0.1", server.config.port), pg.ADMIN, timeout=5)
    await conn.execute("CREATE ROLE client LOGIN PASSWORD 'c'")
    await sql.close(conn)
    await reconfigure(server, work_mem="5MB")
    await in_force(server, "5MB")
    assert not await can_connect(server)
    await server.close()
    successor = server_alone(server.config)
    members.made.append(successor)
    await successor.open(lambda why, **_: None)
    await pg.eventually("it sees the server", lambda: answers(successor))
    await reconfigure(successor, work_mem="6MB")
    await in_force(successor, "6MB")
    assert not await can_connect(successor)
    await successor.admit()
    assert await can_connect(successor)
    await reconfigure(successor, work_mem="7MB")
    await in_force(successor, "7MB")
    assert await can_connect(successor)
    assert await rules(successor) == 1


async def answers(server: LocalServer) -> bool:
    return (await server.observe()).position is not None


async def test_a_standby_that_an_earlier_agent_started_takes_pg_hba_too(members: Members) -> None:
    primary = await members.add("n1", postgresql={"pg_hba": list(HBA)})
    await members.start_primary(primary)
    await primary.admit()
    standby = await members.add("n2", postgresql={"pg_hba": list(HBA)})
    await primary.keep_slots(("n2",))
    await members.start_standby(standby, primary)
    await standby.close()
    successor = server_alone(standby.config)
    members.made.append(successor)
    await successor.open(lambda why, **_: None)
    await pg.eventually("it sees the server", lambda: answers(successor))
    await reconfigure(successor, work_mem="6MB")
    await in_force(successor, "6MB")
    assert await rules(successor) == 1


async def test_pending_restart(members: Members) -> None:
    server = await members.add("n1", postgresql={"pg_hba": list(HBA)})
    assert await server.pending_restart() == {}
    await members.start_primary(server)
    assert await server.pending_restart() == {}
    await reconfigure(server, work_mem="5MB", max_connections="33", wal_buffers="1MB")

    async def waits() -> bool:
        return bool(await server.pending_restart())

    await pg.eventually("the pending restart is reported", waits)
    found = await server.pending_restart()
    assert found["max_connections"] == ("100", "33")
    assert found.keys() == {"max_connections", "wal_buffers"}
    await server.stop(immediate=False)
    assert await server.pending_restart() == {}
    await server.start("", "", None, False, members.deadline)
    assert await shown(server, "SHOW max_connections") == [("33",)]
    assert await server.pending_restart() == {}
