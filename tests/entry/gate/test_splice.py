"""A session ends cleanly and loses no byte, at whichever moment one of its ends acts."""

import asyncio
import socket
import struct
from collections.abc import AsyncGenerator
from contextlib import ExitStack, asynccontextmanager, suppress

import pytest

from pgregent.entry.gate.proxy.splice import Splice
from tests.entry.gate.stage import LOOPBACK, message, within

pytestmark = pytest.mark.event_loops("asyncio", "uvloop")

GREETING = message("K", b"key")
MOMENTS = range(8)
"""Opening a session takes fewer turns of the event loop than this."""


class Session:
    """`client` and `server` are the far ends of the splice's connections."""

    def __init__(self, exits: ExitStack, greeting: bytes, drain_seconds: float) -> None:
        with socket.create_server((LOOPBACK, 0)) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
            far = [socket.create_connection(listener.getsockname()) for _ in range(2)]
            near = [listener.accept()[0] for _ in range(2)]
        for sock in (*far, *near):
            exits.enter_context(sock).setblocking(False)
        self.client, self.server = far
        self.keys: list[bytes] = []
        self.ends = asyncio.Queue[None]()
        self.splice = Splice(
            client=near[0],
            server=near[1],
            greeting=greeting,
            on_end=lambda: self.ends.put_nowait(None),
            on_key=self.keys.append,
            drain_seconds=drain_seconds,
        )
        self.opening = asyncio.create_task(self.splice.open())


@asynccontextmanager
async def session(
    moment: int = len(MOMENTS), greeting: bytes = GREETING, drain_seconds: float = 3600
) -> AsyncGenerator[Session]:
    """Yield a session that has been opening for some turns. It must end once, without an error."""
    errors: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))
    with ExitStack() as exits:
        one = Session(exits, greeting, drain_seconds)
        await turns(moment)
        yield one
        with suppress(asyncio.CancelledError, ConnectionError):
            await one.opening
        await within(one.ends.get())
        one.splice.abort()
        one.splice.abort_if_dead(0)
        assert one.splice.detach() is None
        await turns(2)
        assert one.ends.empty() and not errors


async def turns(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def rest(sock: socket.socket) -> bytes:
    """Read up to the end of the connection."""
    data = b""
    with suppress(ConnectionResetError):
        while chunk := await within(asyncio.get_running_loop().sock_recv(sock, 1 << 20)):
            data += chunk
    return data


def reset(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


@pytest.mark.parametrize("query", [b"", b"query"])
async def test_a_client_that_half_closes_gets_its_answer(query: bytes) -> None:
    for moment in MOMENTS:
        async with session(moment) as one:
            one.server.send(b"notice, ")
            one.client.send(query)
            one.client.shutdown(socket.SHUT_WR)
            assert await rest(one.server) == query
            assert one.splice.detach() is None, "the next process would not know of the EOF"
            one.server.send(b"answer")
            one.server.close()
            assert await rest(one.client) == GREETING + b"notice, answer"
            assert one.keys == [b"key"]


@pytest.mark.parametrize("half_closes", [False, True])
async def test_the_last_words_of_a_server_reach_the_client(half_closes: bool) -> None:
    for moment in MOMENTS:
        async with session(moment, error := message("E", b"refused")) as one:
            one.server.close()
            if half_closes:
                await turns(1)
                one.client.shutdown(socket.SHUT_WR)
            assert (await rest(one.client), one.keys) == (error, [])


async def test_a_reset_at_one_end_closes_the_other() -> None:
    for moment in MOMENTS:
        async with session(moment) as one:
            reset(one.client)
            assert await rest(one.server) == b""
        async with session(moment) as one:
            reset(one.server)
            assert await rest(one.client) == GREETING


async def test_a_session_that_is_cut_while_it_opens_forwards_no_query() -> None:
    for moment in MOMENTS:
        async with session(moment) as one:
            one.splice.abort()
            one.client.send(b"COMMIT")
            assert await rest(one.server) == b""
            assert await rest(one.client) in (b"", GREETING)


async def test_a_gate_that_stops_closes_a_session_that_still_opens() -> None:
    for moment in MOMENTS[1:]:
        async with session(moment) as one:
            if one.opening.done():
                one.splice.abort()
                continue
            assert one.splice.detach() is None
            one.opening.cancel()
            assert (await rest(one.server), await rest(one.client)) == (b"", b"")
            await asyncio.wait([one.opening])
            assert one.opening.cancelled()


async def test_a_client_that_reads_nothing_has_limited_time_after_its_server_has_gone() -> None:
    result = GREETING + bytes(60_000)
    for reads in (True, False):
        async with session(0, result * 8, drain_seconds=3600 if reads else 0.001) as one:
            await one.opening
            one.client.send(b"Terminate")
            reset(one.server)
            await turns(len(MOMENTS))
            assert one.splice.detach() is None
            if reads:
                assert len(await rest(one.client)) == len(result) * 8


async def test_a_session_that_is_closing_is_not_passed_on() -> None:
    for moment in MOMENTS:
        async with session() as one:
            one.splice.abort()
            await turns(moment)
            assert one.splice.detach() is None


@pytest.mark.parametrize("uploads", [False, True])
async def test_a_session_is_passed_on_between_two_bytes_of_a_transfer(uploads: bool) -> None:
    loop = asyncio.get_running_loop()
    async with session(greeting=b"") as one:
        source, sink = (one.client, one.server) if uploads else (one.server, one.client)
        sent = received = 0
        with suppress(BlockingIOError):
            while sent < 50_000_000:
                sent += source.send(bytes(500_000))
                await turns(3)
        assert sent < 50_000_000, "the gate buffers without a limit"
        one.splice.abort_if_dead(0)
        assert one.splice.detach() is None
        sink.send(b"late")
        while (copies := one.splice.detach()) is None:
            with suppress(BlockingIOError):
                while True:
                    await turns(3)
                    received += len(sink.recv(1 << 20))
        from_source, to_sink = copies if uploads else copies[::-1]
        source.shutdown(socket.SHUT_WR)
        with from_source, to_sink:
            assert await within(loop.sock_recv(to_sink, 100)) == b"late"
            left = await rest(from_source)
        assert left and received + len(await rest(sink)) + len(left) == sent
