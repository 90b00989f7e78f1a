"""Tests when a standby rests: it then leaves out every second poll and every second DCS read."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.agent.dcs_link import DcsLink
from pgregent.agent.server_poller import ServerPoller
from pgregent.core.state import State
from pgregent.core.types.observation import Fault, Postgres
from pgregent.core.types.register import Position
from tests.rigs.api.members import END, N1, NOW, PRIMARY, STANDBY, primary, record, standby

CAUGHT_UP = replace(STANDBY, position=Position(3, END), replay_lsn=END)
RESTING = 1.0
USUAL = 0.5


async def next_poll(
    state: State, meanwhile: Callable[[ServerPoller], None] = lambda _: None
) -> float:
    """Return the seconds that a poller waits after its first poll. `meanwhile` is called during
    each wait."""
    waits: list[float] = []

    class Poller(ServerPoller):
        async def _wait(self, seconds: float) -> None:
            waits.append(seconds)
            meanwhile(self)

    async def observe() -> Postgres:
        if waits:
            raise EOFError
        return state.postgres

    parts: Any = SimpleNamespace(
        observe=observe, wait_until_idle=lambda _: asyncio.sleep(0), now=lambda: NOW
    )
    with pytest.raises(EOFError):
        await Poller(state, parts, parts, parts, lambda _: None).run()
    return sum(waits)


async def test_only_a_standby_rests() -> None:
    assert await next_poll(standby(postgres=CAUGHT_UP)) == RESTING
    assert await next_poll(primary()) == USUAL


async def test_a_fault_of_the_primary_ends_the_rest() -> None:
    """The standby may have the same fault, and then the primary must not step down."""
    state = standby(postgres=CAUGHT_UP)

    def stall(_: ServerPoller) -> None:
        state.peers["n1"].record = record(N1, PRIMARY, serving=True, stalled=True)

    assert await next_poll(state, stall) == USUAL


@pytest.mark.parametrize(
    "postgres",
    [STANDBY, replace(CAUGHT_UP, fault=Fault(text="it hangs", seconds=0.1, of_disk=True))],
    ids=["replay", "fault"],
)
async def test_a_standby_with_work_or_trouble_does_not_rest(postgres: Postgres) -> None:
    assert await next_poll(standby(postgres=postgres)) == USUAL


async def test_new_wal_on_the_primary_ends_the_rest() -> None:
    state = standby(postgres=CAUGHT_UP)

    def write(_: ServerPoller) -> None:
        written = replace(PRIMARY, position=Position(3, END + 8))
        state.peers["n1"].record = record(N1, written, serving=True)

    assert await next_poll(state, write) == USUAL


async def test_a_call_for_a_poll_ends_the_rest() -> None:
    assert await next_poll(standby(postgres=CAUGHT_UP), ServerPoller.poll_soon) == USUAL


@pytest.mark.parametrize(("is_settled", "expected"), [(False, 1.0), (True, 2.0)])
async def test_a_resting_standby_reads_the_dcs_half_as_often(
    is_settled: bool, expected: float
) -> None:
    state = standby(postgres=CAUGHT_UP)
    waits: list[float] = []

    class Link(DcsLink):
        async def _read(self) -> None:
            if waits:
                raise EOFError

        async def _wait_for_change(self, seconds: float) -> None:
            waits.append(seconds)

    unused: Any = None
    state.agent.settled = is_settled
    with pytest.raises(EOFError):
        await Link(state, unused, unused, unused, unused, check_unused=unused).read_forever()
    assert sum(waits) == expected
