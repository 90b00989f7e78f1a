"""What becomes of sessions when a gate restarts or stops, or a server or client falls silent."""

import asyncio
import logging
import os
import socket
import struct
from dataclasses import replace
from typing import cast

import pytest

from pgregent.core.errors import Refused
from pgregent.core.routing.routes import Routes
from pgregent.entry.gate.proxy import server
from pgregent.entry.gate.proxy.server import Gate, Session
from pgregent.entry.gate.proxy.sockets import listen, listen_addresses, peer_is_dead
from tests.entry.gate.stage import (
    LOOPBACK,
    SSL_REQUEST,
    TLS_RECORD,
    Fake,
    Raw,
    Stage,
    Staging,
    ro_address,
    rw_address,
    startup,
    within,
)
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, eventually

pytestmark = pytest.mark.event_loops("uvloop")

NEVER = 10 * LIMIT_S
FLOOD = 16_000_000
"""More than the kernel buffers for a connection."""


async def with_session(s: Stage) -> tuple[Fake, Raw]:
    primary = await s.fake("primary")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    client = await s.raw()
    await client.welcome()
    return primary, client


async def successor(stage: Staging, old: Stage, sessions: list[Session], routes: Routes) -> Stage:
    """Close the old gate, and return the one that has its read-write port and these sessions."""
    address, listeners = rw_address(old.gate), [one.dup() for one in old.gate.listeners]
    await within(old.gate.close())
    new = await stage({"rw": address, "inherited": listeners})
    new.gate.set_routes(routes)
    for session in sessions:
        await new.gate.adopt(session)
    return new


def flood(primary: Fake, client: Raw) -> bytes:
    """Let the server send more than fits between it and a client that has stopped reading."""
    cast(asyncio.Transport, client.writer.transport).pause_reading()
    [writer] = primary.writers
    writer.write(data := os.urandom(FLOOD))
    return data


async def stalled(primary: Fake) -> None:
    [writer] = primary.writers
    sizes: list[int] = []

    def is_stalled() -> bool:
        sizes.append(writer.transport.get_write_buffer_size())
        return sizes[-3:] == [sizes[-1]] * 3

    await eventually("the server waits for its client", is_stalled)
    assert sizes[-1], "the gate buffers without a limit"


# --- restarts ----------------------------------------------------------------------------------


async def test_a_restart_keeps_the_sessions_and_the_clients_in_the_queue(stage: Staging) -> None:
    old = await stage()
    _, client = await with_session(old)
    unused = ro_address(old.gate)
    sessions = await within(old.gate.hand_over(NEVER))
    assert sessions[0].client.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    assert not sessions[0].has_tls
    queued = await old.raw()
    new = await successor(stage, old, sessions, old.gate.routes)
    assert await client.echoes()
    assert await queued.welcome() == "primary"
    assert new.gate.sessions == 2
    with pytest.raises(ConnectionRefusedError):
        await new.raw_at(unused)


async def test_a_restart_in_an_election_keeps_writers_until_the_next_term(stage: Staging) -> None:
    old = await stage()
    _, client = await with_session(old)
    sessions = await within(old.gate.hand_over(NEVER))
    new = await successor(stage, old, sessions, Routes(primary=None, term=1))
    assert await client.echoes()
    new.gate.set_routes(Routes(primary=None, term=2))
    assert await client.closed()


async def test_a_restart_closes_the_writers_of_an_earlier_term(stage: Staging) -> None:
    old = await stage()
    primary, client = await with_session(old)
    sessions = await within(old.gate.hand_over(NEVER))
    await successor(stage, old, sessions, Routes(primary=primary.address, term=2))
    assert await client.closed()


async def test_a_restart_keeps_encrypted_readers_together(stage: Staging) -> None:
    old = await stage()
    one, two = [await old.fake(name, "takes TLS") for name in ("one", "two")]
    both = Routes(primary=None, term=1, standbys=(one.address, two.address))
    old.gate.set_routes(both)
    old.gate.set_number(1)
    first = await old.raw(SSL_REQUEST, ro=True)
    await first.until(b"S")
    new = await successor(stage, old, await within(old.gate.hand_over(NEVER)), both)
    second = await new.raw(SSL_REQUEST, ro=True)
    await second.until(b"S")
    assert (one.connections, two.connections) == (0, 2)
    second.writer.close()
    await eventually("one session is left", lambda: new.gate.sessions == 1)
    new.gate.set_routes(replace(both, standbys=(one.address,)))
    assert await first.closed(), "a reader's server was taken for the primary"
    new.gate.set_routes(both)
    await (await new.raw(SSL_REQUEST, ro=True)).until(b"S")
    assert one.connections == 1


async def test_a_restart_waits_for_a_client_that_is_about_to_get_a_server(stage: Staging) -> None:
    old = await stage()
    primary = await old.fake("primary")
    client = await old.raw()
    await eventually("it is held", lambda: old.gate.held)
    handing_over = asyncio.create_task(old.gate.hand_over(NEVER))
    assert not (await asyncio.wait([handing_over], timeout=0.02))[0]
    old.gate.set_routes(Routes(primary=primary.address, term=1))
    await successor(stage, old, await within(handing_over), old.gate.routes)
    assert await client.welcome() == "primary"
    assert await client.echoes()


@pytest.mark.slow
async def test_a_restart_loses_no_byte_of_a_slow_reader(stage: Staging) -> None:
    old = await stage()
    primary, client = await with_session(old)
    data = flood(primary, client)
    await stalled(primary)
    handing_over = asyncio.create_task(old.gate.hand_over(NEVER))
    assert not (await asyncio.wait([handing_over], timeout=0.02))[0]
    cast(asyncio.Transport, client.writer.transport).resume_reading()
    reading = asyncio.create_task(client.reader.readexactly(FLOOD))
    sessions = await within(handing_over)
    assert not reading.done(), "the restart has waited for the end of the result"
    await successor(stage, old, sessions, old.gate.routes)
    is_intact = await within(reading) == data
    assert is_intact


@pytest.mark.slow
async def test_clients_that_are_stuck_do_not_prevent_a_restart(stage: Staging) -> None:
    old = await stage()
    primary, stuck = await with_session(old)
    flood(primary, stuck)
    await stalled(primary)
    await old.raw(startup()[:3])
    primary.behaviour = "deaf"
    leaving = await old.raw()
    await leaving.welcome()
    leaving.writer.write_eof()
    primary.behaviour = "echo"
    healthy = await old.raw()
    await healthy.welcome()
    [session] = await within(old.gate.hand_over(0.3))
    await successor(stage, old, [session], old.gate.routes)
    assert await healthy.echoes()


async def test_inherited_sessions_count_against_the_limit(stage: Staging) -> None:
    old, new = await stage(), await stage(max_sessions=1)
    _, client = await with_session(old)
    new.gate.set_routes(old.gate.routes)
    await new.gate.adopt(*await within(old.gate.hand_over(NEVER)))
    waiting = asyncio.create_task((await new.raw()).welcome())
    assert not (await asyncio.wait([waiting], timeout=0.03))[0]
    client.writer.close()
    assert await within(waiting) == "primary"


# --- stopping ----------------------------------------------------------------------------------


async def test_a_gate_drains_until_its_last_session_ends(stage: Staging) -> None:
    s = await stage()
    await within(s.gate.drain(NEVER))
    _, earlier = await with_session(s)
    earlier.writer.close()
    await eventually("no session is left", lambda: not s.gate.sessions)
    (_, one), two = await with_session(s), await s.raw()
    await two.welcome()
    await within(s.gate.drain(0.001))
    draining = asyncio.create_task(s.gate.drain(NEVER))
    one.writer.close()
    await eventually("one session is left", lambda: s.gate.sessions == 1)
    assert await two.echoes() and not draining.done()
    two.writer.close()
    await within(draining)


async def test_a_closed_gate_leaves_no_client_and_no_port(stage: Staging) -> None:
    s = await stage(max_sessions=2)
    primary, client = await with_session(s)
    address = rw_address(s.gate)
    s.gate.set_routes(Routes(primary=None, term=1))
    held, beyond_the_limit = await s.raw(), await s.raw()
    await eventually("one is held", lambda: s.gate.held)
    await s.gate.close()
    assert (s.gate.sessions, s.gate.held) == (0, 0)
    assert [await one.closed() for one in (client, held, beyond_the_limit)] == [True] * 3
    await eventually("the server has no session", lambda: not primary.writers)
    with pytest.raises(ConnectionRefusedError):
        await s.raw_at(address)


async def test_a_gate_that_cannot_start_keeps_no_port() -> None:
    gate, first = Gate(), (LOOPBACK, free_port())
    with socket.create_server((LOOPBACK, 0)) as taken, pytest.raises(Refused):
        await gate.start(first, taken.getsockname())
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(*first)


# --- silence -----------------------------------------------------------------------------------


@pytest.mark.slow
async def test_readers_leave_a_frozen_standby_soon_and_writers_wait_for_their_primary(
    stage: Staging, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "_LOST_STANDBY_SECONDS", 0.05)
    s = await stage(connect_timeout=0.1, dead_after=0.05)
    primary, writer = await with_session(s)
    standby, other = await s.fake("standby"), (LOOPBACK, free_port())
    s.gate.set_routes(replace(s.gate.routes, standbys=(standby.address,)))
    reader = await s.raw(ro=True)
    await reader.welcome()
    silent = Routes(primary=None, term=1, silent=(primary.address, standby.address))

    primary.behaviour = standby.behaviour = "frozen"
    s.gate.set_routes(silent)
    probed = standby.connections
    await eventually("it is probed", lambda: standby.connections > probed)
    await asyncio.sleep(0.5)  # Without any agent, the gate itself may be cut off.
    assert await reader.echoes()
    s.gate.set_routes(replace(silent, heard=(other,)))
    assert await reader.closed()
    assert await writer.echoes()


@pytest.mark.slow
async def test_the_pooler_beside_a_silent_primary_keeps_its_sessions_until_a_failover(
    stage: Staging, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "_LOST_STANDBY_SECONDS", 0.02)
    port, pooled, other = free_port(), (LOOPBACK, free_port()), ("127.0.0.2", free_port())
    s = await stage({"ro": None, "pooled": pooled}, pooler_port=port, connect_timeout=0.1)
    pooler = await s.fake("pooler", port=port)
    primary, _ = await with_session(s)
    client = await s.raw_at(pooled)
    await client.welcome()
    pooler.behaviour = "frozen"
    s.gate.set_routes(Routes(primary=None, term=1, silent=(primary.address,), heard=(other,)))
    await asyncio.sleep(0.5)  # This is longer than the limit for other silent servers.
    assert await client.echoes()
    s.gate.set_routes(Routes(primary=other, term=2, heard=(other,)))
    assert await client.closed()


async def test_keepalives_outlast_the_agents_longer_timeout(stage: Staging) -> None:
    s = await stage(hold_timeout=1.0)
    await with_session(s)
    [client] = s.gate._clients
    assert client.server is not None
    for seconds in (30, 130):
        s.gate.suggest_hold_timeout(seconds)
        count = client.server.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT)
        interval = client.server.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL)
        assert seconds <= (count - 1) * interval < seconds + interval


@pytest.mark.slow
async def test_sessions_without_news_last_as_long_as_their_server_responds(stage: Staging) -> None:
    s = await stage(connect_timeout=0.1, dead_after=0.5, hold_timeout=0.5)
    primary, client = await with_session(s)
    confirmed = s.gate.routes
    remembered = replace(confirmed, silent=(primary.address,))
    s.gate.set_routes(remembered)
    await eventually("it is probed twice", lambda: primary.connections >= 3)
    assert await client.echoes()
    primary.behaviour = "frozen"
    s.gate.set_routes(confirmed)
    probes = primary.connections
    await asyncio.sleep(1)  # This is longer than a probe may take.
    assert await client.echoes() and primary.connections <= probes + 1
    s.gate.set_routes(remembered)
    assert await client.closed()


@pytest.mark.slow
async def test_a_slow_reader_gets_all_that_a_server_has_sent_before_closing(stage: Staging) -> None:
    s = await stage()
    primary, client = await with_session(s)
    data = flood(primary, client)
    await stalled(primary)
    next(iter(primary.writers)).close()
    cast(asyncio.Transport, client.writer.transport).resume_reading()
    is_intact = await within(client.reader.read()) == data
    assert is_intact


async def test_a_client_that_is_reset_frees_its_server_connection(stage: Staging) -> None:
    def reset(client: Raw) -> None:
        sock = client.writer.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.writer.transport.abort()

    s = await stage()
    primary, client = await with_session(s)
    reset(client)
    await eventually("the session ends", lambda: not (primary.writers or s.gate.sessions))
    primary.behaviour = "silent"
    held = await s.raw()
    await eventually("the attempt arrives", lambda: len(primary.received) == 2)
    reset(held)
    await eventually("the attempt ends", lambda: not (primary.writers or s.gate.held))


# --- clients without a session -----------------------------------------------------------------


async def test_what_a_held_client_sends_early_reaches_the_server(stage: Staging) -> None:
    s = await stage()
    primary, client = await s.fake("primary"), await s.raw()
    await eventually("it is held", lambda: s.gate.held)
    client.writer.write(b"early")
    client.writer.write_eof()
    await s.raw()
    await eventually("another is held", lambda: s.gate.held == 2)
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    assert await client.welcome() == "primary"
    assert await within(client.reader.read()) == b"earlyBYE"


@pytest.mark.parametrize("moves", [False, True])
async def test_a_refusal_of_tls_binds_no_client_to_a_former_primary(
    stage: Staging, moves: bool
) -> None:
    s = await stage()
    old, new = [await s.fake(name, "has no TLS") for name in ("old", "new")]
    s.gate.set_routes(Routes(primary=old.address, term=1))
    client = await s.raw(SSL_REQUEST)
    await client.until(b"N")
    if moves:
        s.gate.set_routes(Routes(primary=new.address, term=2))
    client.writer.write(startup())
    assert await client.welcome() == ("new" if moves else "old")
    assert (old.connections, new.connections) == (1, moves)
    assert startup() not in old.received


async def test_an_attempt_continues_through_changes_that_do_not_concern_it(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake("primary", "silent")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    client = await s.raw()
    await eventually("the attempt arrives", lambda: primary.received)
    s.gate.set_routes(replace(s.gate.routes, standbys=((LOOPBACK, free_port()),)))
    next(iter(primary.writers)).write(b"late answer")
    assert await client.until(b"answer")
    assert primary.connections == 1


async def test_what_is_not_postgresql_is_offered_to_the_server_once(stage: Staging) -> None:
    s = await stage()
    primary = await s.fake()
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    assert await within((await s.raw(b"GET / HTTP/1.1\r\n\r\n")).reader.read()) == b""
    assert primary.connections == 1


async def test_rejections_are_counted_and_each_cause_is_logged_once(
    stage: Staging, caplog: pytest.LogCaptureFixture
) -> None:
    async def rejection(first: bytes | None = None) -> bytes:
        return await within((await s.raw(first)).reader.read())

    s = await stage(hold_timeout=0, connect_timeout=NEVER)
    s.gate.suggest_hold_timeout(NEVER)
    electing = Routes(primary=None, term=1, reason="an election")
    s.gate.set_routes(electing)
    assert b"an election" in await rejection()
    assert await rejection(TLS_RECORD) == b"", "a TLS client cannot read an error"
    leaving = await s.raw(SSL_REQUEST)
    await leaving.until(b"N")
    leaving.writer.write_eof()
    assert await leaving.closed()
    assert (s.gate.rejected, caplog.text.count("an election")) == (3, 1)
    await with_session(s)
    s.gate.set_routes(electing)
    await rejection()
    assert (s.gate.rejected, caplog.text.count("an election")) == (4, 2)
    assert max(record.levelno for record in caplog.records) == logging.WARNING


async def test_without_its_own_hold_timeout_a_gate_takes_the_agents(stage: Staging) -> None:
    s = await stage(hold_timeout=None)
    s.gate.suggest_hold_timeout(0.002)
    assert b"0.002 s" in await within((await s.raw()).reader.read())


async def test_a_cancel_request_opens_no_session_and_outlives_no_session(stage: Staging) -> None:
    s = await stage()
    one, two = await s.fake("one", "has no TLS"), await s.fake("two")
    s.gate.set_routes(Routes(primary=None, term=1, standbys=(one.address, two.address)))
    reader = await s.raw(ro=True)
    assert await reader.welcome() == "one"
    reader.writer.close()
    await eventually("no session is left", lambda: not s.gate.sessions)
    request = struct.pack("!II", 8 + len(one.key), 80877102) + one.key
    client = await s.raw(SSL_REQUEST, ro=True)
    await client.until(b"N")
    client.writer.write(request)
    assert await client.closed()
    assert (one.received.count(request), two.received.count(request)) == (1, 1)
    await eventually("no connection is left", lambda: not one.writers)


# --- ports and the log -------------------------------------------------------------------------


async def test_the_pooler_port_leads_to_a_members_pooler(stage: Staging) -> None:
    port, pooled = free_port(), (LOOPBACK, free_port())
    s = await stage({"ro": None, "pooled": pooled}, pooler_port=port)
    await s.fake("pooler", port=port)
    await with_session(s)
    assert await (await s.raw_at(pooled)).welcome() == "pooler"
    assert len(s.gate.listeners) == 2


async def test_a_gate_listens_only_where_it_is_told_to() -> None:
    assert listen_addresses(("db", 1)) == [("db", 1)]
    assert {host for host, _ in listen_addresses(("localhost", 1))} - {"::1"} == {LOOPBACK}
    for host, bound in (("*", "0.0.0.0"), (LOOPBACK, LOOPBACK)):
        with await listen((host, 0)) as listener:
            assert (listener.getsockname()[0], listener.getblocking()) == (bound, False)


def test_an_idle_or_closed_connection_is_not_taken_for_a_dead_peer() -> None:
    with socket.create_server((LOOPBACK, 0)) as listener:
        with socket.create_connection(listener.getsockname()) as sock:
            assert not peer_is_dead(sock, 0)
        assert not peer_is_dead(sock, 0)


async def test_the_log_has_one_line_for_each_change_of_the_writers_route(
    stage: Staging, caplog: pytest.LogCaptureFixture
) -> None:
    s = await stage()
    caplog.set_level(logging.INFO, "pgregent")
    primary, standby = (LOOPBACK, free_port()), (LOOPBACK, free_port())
    serving = Routes(primary=primary, term=1)
    s.gate.set_routes(serving)
    s.gate.set_routes(replace(serving, standbys=(standby,)))
    s.gate.set_routes(replace(serving, silent=(primary,)))
    s.gate.set_routes(Routes(primary=None, term=1, reason="an election"))
    confirmed, remembered, holding = caplog.messages
    assert str(primary[1]) in confirmed and "no news" in remembered and "an election" in holding


# --- events that cross each other --------------------------------------------------------------


async def test_a_held_client_follows_two_changes_however_close_they_are(stage: Staging) -> None:
    s = await stage()
    frozen, new = await s.fake("frozen", "silent"), await s.fake("new")
    for turns in range(5):
        s.gate.set_routes(Routes(primary=frozen.address, term=1))
        frozen.received.clear()
        client = await s.raw()
        await eventually("the attempt arrives", lambda: frozen.received)
        s.gate.set_routes(Routes(primary=None, term=1))
        for _ in range(turns):
            await asyncio.sleep(0)
        s.gate.set_routes(Routes(primary=new.address, term=2))
        assert await client.welcome() == "new"


async def test_an_answer_that_crosses_a_failover_leaves_no_session_behind(stage: Staging) -> None:
    s = await stage()
    old, new = await s.fake("old", "silent"), await s.fake("new")
    for turns in range(8):
        s.gate.set_routes(Routes(primary=old.address, term=1))
        old.received.clear()
        client = await s.raw()
        await eventually("the attempt arrives", lambda: old.received)
        next(iter(old.writers)).write(b"welcome")
        for _ in range(turns):
            await asyncio.sleep(0)
        s.gate.set_routes(Routes(primary=new.address, term=2))
        await eventually("the old primary has no session", lambda: not old.writers)
        client.writer.close()


async def test_a_client_that_the_gate_cannot_read_gets_the_servers_own_refusal(
    stage: Staging,
) -> None:
    s = await stage()
    primary = await s.fake("primary", "starting")
    s.gate.set_routes(Routes(primary=primary.address, term=1))
    client = await s.raw(startup() + b"more")
    assert b"starting up" in await within(client.reader.read())


async def test_a_held_reader_gets_the_first_server_that_answers_again(stage: Staging) -> None:
    s = await stage(connect_timeout=NEVER)
    primary, standby = await s.fake("primary", "closes"), await s.fake("standby", "closes")
    s.gate.set_routes(Routes(primary=primary.address, term=1, standbys=(standby.address,)))
    first = await s.raw(ro=True)
    await eventually("both have failed", lambda: primary.connections and standby.connections)
    primary.behaviour = "echo"
    assert await (await s.raw()).welcome() == "primary"
    assert await first.welcome() == "primary"


async def test_a_session_whose_client_left_during_a_restart_is_closed(stage: Staging) -> None:
    old = await stage()
    primary, client = await with_session(old)
    sessions = await within(old.gate.hand_over(NEVER))
    client.writer.transport.abort()
    new = await successor(stage, old, sessions, old.gate.routes)
    await eventually("the session ends", lambda: not (primary.writers or new.gate.sessions))
