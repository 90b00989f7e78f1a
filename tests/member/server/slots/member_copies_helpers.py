"""Helpers that test_member_copies.py shares with other tests."""

from functools import partial

from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import copy_name
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries.slots import Slot
from tests.member.server.slots.standby_slots_helpers import query
from tests.member.server.storage.clone_helpers import NOBODY, configure, follow, member
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.trio import NAMES, RealTrio

ONLY_SLOTS_KEEP_WAL = {"wal_keep_size": "0", "hot_standby_feedback": "on"}
FOR_N1, FOR_N2, FOR_N3 = map(copy_name, NAMES)


async def three(trio: RealTrio, **of_n2: str) -> tuple[LocalServer, LocalServer, LocalServer]:
    """n2 and n3 stream from n1, and all have maintained their slots."""
    n1, n2, n3 = (member(trio, name) for name in NAMES)
    for server in (n1, n2, n3):
        configure(server, ONLY_SLOTS_KEEP_WAL)
    configure(n2, of_n2)
    await trio.make_primary("n1")
    await maintain(trio, "n1")
    for name in ("n2", "n3"):
        await member(trio, name).clone(trio.upstream("n1"))
        await follow(trio, name, "n1")
    await maintain(trio, "n2", "n3")
    return n1, n2, n3


async def maintain(trio: RealTrio, *names: str) -> None:
    for name in names:
        await member(trio, name).keep_slots(tuple(other for other in NAMES if other != name))


async def slots(trio: RealTrio, name: str) -> dict[str, Slot]:
    async with member(trio, name).config.local_session() as conn:
        return await slot_queries.physical_slots_by_name(conn)


async def work(trio: RealTrio, primary: str, *standbys: str) -> None:
    """Write some segments, and let all servers remove the WAL that no slot retains."""
    for _ in range(2):
        for _ in range(2):
            await query(trio, primary, "SELECT pg_logical_emit_message(false, '', '')")
            await query(trio, primary, "SELECT pg_switch_wal()")
        await query(trio, primary, "CHECKPOINT")
        ((end,),) = await query(trio, primary, "SELECT pg_current_wal_flush_lsn()")

        async def has_replayed(name: str, end: object = end) -> bool:
            return await query(trio, name, f"SELECT pg_last_wal_replay_lsn() >= '{end}'") == [
                (True,)
            ]

        for name in standbys:
            await pg.eventually(f"{name} replays", partial(has_replayed, name))
            await query(trio, name, "CHECKPOINT")
        await maintain(trio, primary, *standbys)


async def promote(trio: RealTrio, name: str, term: int, *standbys: str) -> None:
    server = member(trio, name)
    await server.seal(term, NOBODY)
    await server.promote(term, "", standbys)
    await server.apply_names("", False)
    await maintain(trio, name)
