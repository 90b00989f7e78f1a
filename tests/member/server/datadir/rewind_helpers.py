"""Helpers that test_rewind.py shares with other tests."""

from pathlib import Path

from pgregent.member.server.local_server import LocalServer
from tests.member.server.archive.restore_command_helpers import add
from tests.member.server.datadir.diverging import fork, start_pair
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members

LOGINS = {
    "superuser": {"username": pg.SUPERUSER, "password": pg.PASSWORD},
    "replication": {"username": "replicator", "password": "r"},
    "rewind": {"username": "rewinder", "password": "w"},
}


async def diverged(members: Members, *, restores: bool = True) -> tuple[LocalServer, LocalServer]:
    copy = f"cp {members.root}/archive/%f %p" if restores else ""
    n1 = await add(members, "n1", copy, authentication=LOGINS)
    n2 = await add(members, "n2", copy, authentication=LOGINS)
    await start_pair(members, n1, n2)
    await fork(n1, n2)
    return n1, n2


def segments(server: LocalServer) -> set[Path]:
    return set((server.config.data_dir / "pg_wal").rglob("0*"))
