"""Helpers that test_sick_servers.py shares with other tests."""

from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql


async def lock(server: LocalServer, catalogs: str) -> sql.Connection:
    conn = await sql.connect(server.config.local, server.config.superuser, timeout=5)
    await conn.execute(f"BEGIN; LOCK {catalogs} IN ACCESS EXCLUSIVE MODE".encode())
    await conn.execute("SELECT pg_switch_wal()")  # This sends the lock to the standbys.
    return conn
