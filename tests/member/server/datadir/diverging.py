"""Makes a real primary diverge from its successor."""

from pathlib import Path

from pgregent.member.server.local_server import LocalServer
from tests.member.server.archive.restore_command_helpers import rows
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY, Members, run, upstream
from tests.rigs.postgresql.trio import label

LOST = 666
"""The row that only the former primary has."""


async def start_pair(members: Members, n1: LocalServer, n2: LocalServer) -> None:
    await members.start_primary(n1)
    await n1.admit()
    await run(n1, "CREATE TABLE public.t (t int)", "INSERT INTO public.t VALUES (1)")
    await members.start_standby(n2, n1)


async def fork(n1: LocalServer, n2: LocalServer) -> None:
    """Promote n2, and let n1 go on as a primary."""
    await n2.seal(1, NOBODY)
    await run(n1, f"INSERT INTO public.t VALUES ({LOST})")
    await n2.promote(2, NOBODY)
    await n2.apply_names("", True)
    await run(n2, "INSERT INTO public.t VALUES (2)")


async def follows(members: Members, standby: LocalServer, primary: LocalServer) -> None:
    """Start the standby, and wait until it has exactly the primary's rows."""
    name = label(standby.config.name)
    await standby.start(name, NOBODY, upstream(primary), True, members.deadline)
    await run(primary, "INSERT INTO public.t VALUES (9)")

    async def has_all() -> bool:
        return (await standby.observe()).streaming and await rows(standby) == await rows(primary)

    await pg.eventually(f"{standby.config.name} has the primary's rows", has_all)


def files_of(data_dir: Path) -> dict[Path, tuple[int, int]]:
    """The size and the time of change of each file, apart from the WAL."""
    found = (p for p in data_dir.rglob("*") if p.is_file() and "pg_wal" not in p.parts)
    own = (p for p in found if "pgregent-disks" not in p.name)
    return {p.relative_to(data_dir): (p.stat().st_size, p.stat().st_mtime_ns) for p in own}
