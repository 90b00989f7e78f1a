"""Faults that the tests of several network stores inject in the same way."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

import pytest

from pgregent.core.errors import Unavailable
from pgregent.ports.dcs import CasConflict, CasUnknown, Dcs, Versioned
from tests.conformance.etcd_servers import proxy_to
from tests.conformance.server_process import ServerProcess
from tests.conformance.test_dcs import KEY, cas_must_succeed

PATIENCE_S = 60.0


async def read_when_back(dcs: Dcs, prefix: str = KEY) -> Mapping[str, Versioned]:
    async with asyncio.timeout(PATIENCE_S):
        while True:
            with suppress(Unavailable):
                return await dcs.read(prefix)
            await asyncio.sleep(0.05)


async def until_refused(dcs: Dcs, words: str) -> None:
    """Wait until a read fails for this reason."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            try:
                await dcs.read(KEY)
            except Unavailable as error:
                if words in error.reason:
                    return
            await asyncio.sleep(0.05)


async def lose_a_reply_and_delay_a_request(
    server: ServerProcess, direct: Dcs, connect_to: Callable[[str], Awaitable[Dcs]]
) -> None:
    """Check the outcomes of a client that reaches `server` through a proxy."""
    async with proxy_to(server) as proxy:
        dcs = await connect_to(proxy.host)
        await dcs.read(KEY)
        proxy.down.clear()
        assert isinstance(await dcs.cas(KEY, 0, b"unconfirmed"), CasUnknown)
        proxy.release()
        assert (await direct.read(KEY))[KEY].value == b"unconfirmed"

        late = f"{KEY}-late"
        await read_when_back(dcs)
        changes = direct.watch(late)
        await anext(changes)
        proxy.up.clear()
        assert isinstance(await dcs.cas(late, 0, b"late"), CasUnknown)
        assert await direct.read(late) == {}
        proxy.release()
        async with asyncio.timeout(PATIENCE_S):
            while late not in await direct.read(late):
                await anext(changes)

        old = (await read_when_back(dcs))[KEY].version
        await cas_must_succeed(direct, KEY, (await direct.read(KEY))[KEY].version, b"newer")
        assert await dcs.cas(KEY, old, b"stale") == CasConflict()
    await until_refused(dcs, "Connection refused")
    with pytest.raises(Unavailable):
        await dcs.cas(f"{KEY}-unsent", 0, b"x")
