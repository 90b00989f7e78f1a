"""Helpers that test_restore_command.py shares with other tests."""

from pathlib import Path
from typing import LiteralString

from pgregent.core.types.register import Position
from pgregent.member.server.local_server import LocalServer
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members, run, shown

NO_SLOTS: dict[str, object] = {"dcs": {"postgresql": {"use_slots": False}}}


async def rows(server: LocalServer) -> list[object]:
    return [row[0] for row in await shown(server, "SELECT t FROM public.t ORDER BY t")]


async def add(members: Members, name: str, restore: str, **postgresql: object) -> LocalServer:
    """A member with the common archive, which keeps no more WAL than it needs."""
    archive = members.root / "archive"
    if not archive.exists():
        archive.mkdir()
        archive.chmod(0o777)
    parameters = {
        **SMALL,
        "archive_mode": "on",
        "archive_command": f"cp %p {archive}/new.%f && mv {archive}/new.%f {archive}/%f",
        "wal_keep_size": 0,
        "min_wal_size": "32MB",
    }
    own = {"parameters": parameters, "recovery_conf": {"restore_command": restore}, **postgresql}
    return await members.add(name, postgresql=own, bootstrap=NO_SLOTS)


async def recycle_wal(server: LocalServer, *, segments: int = 3) -> None:
    """Write so much, and archive it, that the present segment is removed."""
    query: LiteralString = "SELECT pg_walfile_name(pg_current_wal_lsn())"
    ((present,),) = await shown(server, query)
    for _ in range(segments):
        await run(server, "INSERT INTO public.t VALUES (0)", "SELECT pg_switch_wal()")

    async def removed() -> bool:
        await server.checkpoint()
        return not (server.config.data_dir / "pg_wal" / str(present)).exists()

    await pg.eventually(f"{server.config.name} has removed {present}", removed)


async def archived(server: LocalServer, archive: Path, at: Position) -> str:
    """Wait until the segment with this position is in the archive; returns its name."""
    number = at.lsn // 16777216
    name = f"{at.timeline:08X}{number // 256:08X}{number % 256:08X}"
    await pg.eventually(f"{server.config.name} archives {name}", (archive / name).exists)
    return name
