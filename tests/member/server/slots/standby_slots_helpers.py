"""Helpers that test_standby_slots.py shares with other tests."""

from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from tests.member.server.storage.clone_helpers import session
from tests.rigs.postgresql.trio import RealTrio


async def query(trio: RealTrio, name: str, statement: str) -> list[tuple[object, ...]]:
    conn = await session(trio, name)
    try:
        cursor = await conn.execute(statement.encode())
        return (
            [tuple(row.values()) for row in await cursor.fetchall()] if cursor.description else []
        )
    finally:
        await sql.close(conn)


async def problems(server: LocalServer) -> set[str]:
    return {problem.kind for problem in (await server.observe()).problems}
