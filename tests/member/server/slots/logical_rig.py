"""Helps tests with logical slots on real servers."""

from dataclasses import replace
from typing import Any

from pgregent.common.ports.postgres import Upstream
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.saved import incidents
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.member.server.slots.logical import LogicalSlots
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries.slots import LogicalSlot
from tests.member.server.storage.clone_helpers import NOBODY, configure, member
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import replace_hooks
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio, label

_READ = "'proto_version', '1', 'publication_names', 'p'"


async def run(server: LocalServer, *statements: str) -> list[tuple[Any, ...]]:
    """Return the rows of the last statement."""
    rows: list[tuple[Any, ...]] = []
    async with server.config.local_session() as conn:
        for statement in statements:
            cursor = await conn.execute(statement.encode())
            found = await cursor.fetchall() if cursor.description else []
            rows = [tuple(row.values()) for row in found]
    return rows


async def primary(trio: RealTrio, **parameters: str) -> LocalServer:
    """Start n1, which publishes the table t. All members get the parameters."""
    for name in trio.servers:
        configure(member(trio, name), {"wal_level": "logical", **parameters})
    await trio.make_primary("n1")
    n1 = member(trio, "n1")
    await run(n1, "CREATE TABLE public.t (i int); CREATE PUBLICATION p FOR TABLE public.t")
    return n1


def publisher(trio: RealTrio, name: str) -> Upstream:
    return replace(trio.upstream(name), has_logical_slots=True)


async def start_standby(trio: RealTrio, name: str, of: str = "n1") -> None:
    """Start or restart a standby, and wait until it has replayed all WAL."""
    server = member(trio, name)
    await server.stop(False)
    await server.start(label(name), NOBODY, publisher(trio, of), True, None)
    await replayed(server, member(trio, of))


async def replayed(standby: LocalServer, source: LocalServer) -> None:
    ((end,),) = await run(source, "SELECT pg_current_wal_flush_lsn()::text")

    async def has_all() -> bool:
        seen = await standby.observe()
        query = f"SELECT pg_last_wal_replay_lsn() >= '{end}'"
        return seen.streaming and await run(standby, query) == [(True,)]

    await pg.eventually(f"{standby.config.name} has replayed all WAL", has_all)


async def add_standby(trio: RealTrio, name: str, of: str = "n1") -> LocalServer:
    await member(trio, name).clone(trio.upstream(of))
    await start_standby(trio, name, of)
    return member(trio, name)


async def fail_over(old: LocalServer, new: LocalServer, term: int = 2, sent: int = 0) -> None:
    await old.stop(False)
    end = (await new.seal(term, NOBODY)).position.lsn
    await new.promote(term, "", sent=end + sent)
    await new.apply_names("", False)


def list_slots(server: LocalServer, *names: str, database: str = "postgres") -> None:
    slot = LogicalSlotConfig(database=database, plugin="pgoutput")
    server.config = config_with(server.config, logical_slots=dict.fromkeys(names, slot))


def restart_agent(server: LocalServer) -> None:
    """Forget all about a primary's logical slots that is not saved."""
    server.slots.logical = LogicalSlots(server._files)


def restart_requests(server: LocalServer) -> list[str]:
    """Return a list that gets the reasons for the restarts that the server requests."""
    asked: list[str] = []
    replace_hooks(server, request_restart=asked.append)
    return asked


def clear_incidents(server: LocalServer) -> None:
    (server.config.state_dir / incidents.FILE).unlink()


async def create(server: LocalServer, *names: str) -> None:
    for name in names:
        await run(server, f"SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')")


async def drop(server: LocalServer, name: str) -> None:
    await run(server, f"SELECT pg_drop_replication_slot('{name}')")


async def slots(server: LocalServer) -> dict[str, LogicalSlot]:
    async with server.config.local_session() as conn:
        return await slot_queries.logical_slots(conn)


async def read_inserts(server: LocalServer, name: str) -> int:
    """Consume the slot's changes, and return the number of inserted rows."""
    changes = f"pg_logical_slot_get_binary_changes('{name}', NULL, NULL, {_READ})"
    query = f"SELECT count(*) FROM {changes} WHERE get_byte(data, 0) = ascii('I')"
    return (await run(server, query))[0][0]


async def problems(server: LocalServer) -> list[str]:
    return sorted(problem.kind for problem in (await server.observe()).problems)


async def report(server: LocalServer) -> str:
    return "\n".join(problem.text for problem in (await server.observe()).problems)
