"""Provides the faults that the tests of several DCS adapters inject in the same way."""

from collections.abc import Awaitable, Callable, Mapping

import pytest

from pgregent.common.adapters.dcs.network import CALL_TIMEOUT_S, CallLimit, NetworkDcs
from pgregent.common.ports.dcs import CasConflict, CasUnknown, Dcs, Versioned
from pgregent.core.errors import Unavailable
from tests.common.adapters.dcs.dcs_helpers import KEY, cas_must_succeed
from tests.rigs.dcs.etcd_servers import proxy_to
from tests.rigs.server_process import ServerProcess
from tests.rigs.waiting import eventually


class _FixedLimit(CallLimit):
    def __init__(self, seconds: float) -> None:
        super().__init__()
        self._seconds = seconds

    @property
    def seconds(self) -> float:
        return self._seconds


def limit_calls(dcs: Dcs, seconds: float = CALL_TIMEOUT_S) -> None:
    """Set the time limit of calls on the client's current connection, for a test that has to sit
    through it. Other clients, and this one's next connection, stay patient."""
    if isinstance(dcs, NetworkDcs) and dcs._link is not None:
        dcs._link.limit = _FixedLimit(seconds)


async def read_when_back(dcs: Dcs, prefix: str = KEY) -> Mapping[str, Versioned]:
    """Return the result of the first read that succeeds."""

    async def read() -> list[Mapping[str, Versioned]]:
        return [await dcs.read(prefix)]

    return (await eventually("the DCS answers", read, ignoring=Unavailable))[0]


async def put_when_back(dcs: Dcs, key: str) -> None:
    """Wait for a connection, without reading a key."""

    async def put() -> bool:
        await dcs.put(key, b"x")
        return True

    await eventually("the DCS answers", put, ignoring=Unavailable)


async def until_stored(dcs: Dcs, key: str, value: bytes) -> None:
    async def is_stored() -> bool:
        entry = (await dcs.read(key)).get(key)
        return entry is not None and entry.value == value

    await eventually(f"{key} holds {value!r}", is_stored, ignoring=Unavailable)


async def until_refused(dcs: Dcs, words: str) -> str:
    """Wait until a read fails for this reason, and return the whole reason."""

    async def reason() -> str:
        try:
            await dcs.read(KEY)
        except Unavailable as error:
            if words in error.reason:
                return error.reason
            raise
        return ""

    return await eventually(f"a read fails with {words!r}", reason, ignoring=Unavailable)


async def lose_a_reply_and_delay_a_request(
    server: ServerProcess, direct: Dcs, connect_to: Callable[[str], Awaitable[Dcs]]
) -> None:
    """Check the outcomes of a client that reaches `server` through a proxy."""
    async with proxy_to(server) as proxy:
        dcs = await connect_to(proxy.host)
        await dcs.read(KEY)
        proxy.down.clear()
        limit_calls(dcs)
        assert isinstance(await dcs.cas(KEY, 0, b"unconfirmed"), CasUnknown)
        proxy.release()
        await until_stored(direct, KEY, b"unconfirmed")

        late = f"{KEY}-late"
        await read_when_back(dcs)
        proxy.up.clear()
        limit_calls(dcs)
        assert isinstance(await dcs.cas(late, 0, b"late"), CasUnknown)
        assert await direct.read(late) == {}
        proxy.release()
        await until_stored(direct, late, b"late")

        old = (await read_when_back(dcs))[KEY].version
        await cas_must_succeed(direct, KEY, (await direct.read(KEY))[KEY].version, b"newer")
        assert await dcs.cas(KEY, old, b"stale") == CasConflict()
    await until_refused(dcs, "Connection refused")
    with pytest.raises(Unavailable):
        await dcs.cas(f"{KEY}-unsent", 0, b"x")
