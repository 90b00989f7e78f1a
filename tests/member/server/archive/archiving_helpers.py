"""Helpers that test_archiving.py shares with other tests."""

from collections.abc import Callable

from pgregent.member.server.archive import saved_state
from pgregent.member.server.local_server import LocalServer
from tests.member.server.storage.clone_helpers import NOBODY
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import shown

COPY = "cp %p {0}/%f"


async def observe_until(server: LocalServer, what: str, check: Callable[[], object]) -> None:
    async def holds() -> bool:
        await server.observe()
        return bool(check())

    await pg.eventually(what, holds, every=0.05)


async def switch_wal(server: LocalServer) -> str:
    """Complete a segment, and return its name."""
    await shown(server, "INSERT INTO public.writes VALUES (1) RETURNING 1")
    return str((await shown(server, "SELECT pg_walfile_name(pg_switch_wal())"))[0][0])


async def promote(server: LocalServer, term: int) -> None:
    """Promote it, and wait until it has archived all that it has inherited."""
    await server.seal(1, NOBODY)
    await server.promote(term, "")

    async def done() -> bool:
        await server.observe()
        slots = await shown(server, "SELECT slot_name FROM pg_replication_slots")
        return saved_state.read(server.config.state_dir).history == term and not slots

    await pg.eventually("all is archived", done, every=0.05)
