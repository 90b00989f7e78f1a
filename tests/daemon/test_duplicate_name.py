"""Tests that an agent refuses a name that is in use, and a scope that another cluster has."""

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from aiohttp import web

from pgregent.common.ports.dcs import Versioned
from pgregent.core.codec import Keys, encode
from pgregent.core.errors import Refused
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register
from pgregent.daemon.identity_checks import (
    check_name_unused,
    check_slot_name_unused,
    check_system_id,
)

KEYS = Keys("/service/demo/pgregent")
ME = Incarnation(name="n2", id="b")


@pytest.fixture
async def url() -> AsyncIterator[str]:
    """Where the agent of n2 answers."""

    async def patroni(request: web.Request) -> web.Response:
        return web.json_response({"patroni": {"scope": "demo", "name": "n2"}})

    app = web.Application()
    app.add_routes([web.get("/patroni", patroni)])
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    host, port = runner.addresses[0][:2]
    yield f"http://{host}:{port}/patroni"
    await runner.cleanup()


def entries(name: str, url: str) -> dict[str, Versioned]:
    record = Record(Incarnation(name=name, id="b"), 1, PgState.STANDBY, api_url=url)
    return {KEYS.member(name): Versioned(encode(record), 1)}


async def test_a_name_that_is_in_use_is_refused(url: str) -> None:
    with pytest.raises(Refused, match=f"'n2'.*{url}") as refused:
        await check_name_unused("n2", "demo", KEYS, entries("n2", url), None)
    assert refused.value.code == "name_in_use"


async def test_a_copied_host_is_refused_without_the_dcs(url: str) -> None:
    with pytest.raises(Refused) as refused:
        await check_name_unused("n2", "demo", KEYS, {}, None, saved_url=url)
    assert refused.value.code == "name_in_use"


async def test_another_member_at_the_stored_address_is_not_a_duplicate(url: str) -> None:
    await check_name_unused("n3", "demo", KEYS, entries("n3", url), None)
    await check_name_unused("n2", "other", KEYS, entries("n2", url), None)


async def test_a_member_whose_old_agent_is_dead_starts(unused_tcp_port: int) -> None:
    dead = f"http://127.0.0.1:{unused_tcp_port}/patroni"
    await check_name_unused("n2", "demo", KEYS, entries("n2", dead), None)
    await check_name_unused("n2", "demo", KEYS, {}, None)
    corrupt = {KEYS.member("n2"): Versioned(b"nonsense", 1)}
    await check_name_unused("n2", "demo", KEYS, corrupt, None)


def test_two_members_do_not_share_a_slot() -> None:
    older = Register(
        seq=7, round=3, term=1, primary=ME, sync_sets=(), electing=False, system_id="4242", terms=()
    )
    newer, there = replace(older, plain_slots=True), entries("pg-1", "")
    with pytest.raises(Refused, match="slot pg_1 with member 'pg-1'"):
        check_slot_name_unused("PG.1", KEYS, there, newer)
    check_slot_name_unused("PG.1", KEYS, there, older)
    with pytest.raises(Refused, match="slot pg_1_885d3f5f with member 'pg-1'"):
        check_slot_name_unused("pg_1_885d3f5f", KEYS, there, older)
    check_slot_name_unused("pg-1", KEYS, there, newer)
    check_slot_name_unused("pg-2", KEYS, there, newer)


def test_a_scope_that_another_cluster_has_is_refused_with_both_identifiers() -> None:
    own = Register(
        seq=7, round=3, term=1, primary=ME, sync_sets=(), electing=False, system_id="4242", terms=()
    )
    other = Register(
        seq=9, round=3, term=1, primary=ME, sync_sets=(), electing=False, system_id="9999", terms=()
    )
    with pytest.raises(Refused, match=r"system ID mismatch.* 4242 != 9999"):
        check_system_id("n2", KEYS, own, other)
    check_system_id("n2", KEYS, own, own)
    check_system_id("n2", KEYS, None, other)
