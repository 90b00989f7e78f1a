"""Tests on real servers that an unlogged sequence works after a promotion."""

import asyncio

import pytest

from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.promotion.unlogged_sequences import prepare_promotion
from pgregent.postgres.formats.unlogged_files import unlogged_relations
from tests.rigs.postgresql.members import NOBODY, Members, run, shown
from tests.rigs.postgresql.pg import eventually

pytestmark = pytest.mark.postgresql(15, 18)

COUNT = 300
"""So many records that some cross a page's boundary."""
CREATE = f"""
DO $$ BEGIN FOR n IN 1..{COUNT} LOOP
    EXECUTE format('CREATE UNLOGGED SEQUENCE public.%I START %s', 's' || n, n);
    PERFORM pg_logical_emit_message(true, 'padding', repeat('x', n * 37 % 997));
END LOOP; END $$
"""


async def standby_with_new_sequences(members: Members) -> LocalServer:
    n1, n2 = await members.add("n1"), await members.add("n2")
    await members.start_primary(n1)
    await n1.admit()
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    await run(
        n1,
        CREATE,
        "SELECT pg_switch_wal()",
        "CREATE UNLOGGED TABLE public.carts (id serial)",
        "ALTER SEQUENCE public.carts_id_seq RESTART WITH 7000",
        "CREATE TABLE public.last ()",
    )

    async def has_replayed() -> bool:
        return await shown(n2, "SELECT to_regclass('public.last') IS NULL") == [(False,)]

    await eventually("the standby has replayed all", has_replayed)
    return n2


async def assert_sequences_work(server: LocalServer) -> None:
    assert await shown(server, "SELECT nextval('public.carts_id_seq')") == [(7000,)]
    query = f"SELECT nextval('public.s' || n) FROM generate_series(1, {COUNT}) n"
    assert await shown(server, query) == [(n,) for n in range(1, COUNT + 1)]


async def test_new_sequences_work_as_soon_as_the_standby_is_promoted(members: Members) -> None:
    server = await standby_with_new_sequences(members)
    await server.seal(1, NOBODY)
    assert (await server.promote(2, "")).has_unlogged_tables
    await assert_sequences_work(server)


async def test_the_written_pages_are_those_of_postgresql(members: Members) -> None:
    server = await standby_with_new_sequences(members)
    config = server.config
    sealed = await server.seal(1, NOBODY)
    await asyncio.to_thread(prepare_promotion, config.data_dir, config.major, sealed.position)
    forks = [relation.init_fork for relation in unlogged_relations(config.data_dir, config.major)]
    written = [fork.read_bytes() for fork in forks]
    await server.promote(2, "")
    await run(server, "CHECKPOINT")
    assert await shown(server, "SHOW data_checksums") == [("on",)]
    assert len(forks) > COUNT and [fork.read_bytes() for fork in forks] == written


async def test_a_start_repairs_what_another_promotion_has_broken(members: Members) -> None:
    server = await standby_with_new_sequences(members)
    await run(server, "SELECT pg_promote()")
    await server.stop(immediate=False)
    await server.start("", "", None, False, members.deadline)
    await server.admit()
    await assert_sequences_work(server)
