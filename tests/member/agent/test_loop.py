"""Tests that the agent's loop keeps the order that the core relies on. For example, a reply counts
from the time of its request, and state is saved before it is published."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.ports.dcs import CasResult, Versioned
from pgregent.core.codec import Keys, decode, encode
from pgregent.core.errors import Unavailable
from pgregent.core.events import RestartAgent
from pgregent.core.state import State
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet, Term
from pgregent.core.types.settings import Settings
from pgregent.member.agent import dcs_link
from pgregent.member.agent.loop import Agent
from pgregent.member.agent.state_file import StateFile
from pgregent.member.stalls.decisions.record import StallRecord
from pgregent.member.stalls.recorder import StallRecorder
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.waiting import LIMIT_S, eventually

KEYS = Keys("/service/demo/pgregent")
OTHER = Incarnation(name="n2", id="b")
REGISTER = Register(
    seq=7,
    round=3,
    term=1,
    primary=OTHER,
    sync_sets=(SyncSet(primary=OTHER, k=0, members=()),),
    electing=False,
    system_id="42",
    terms=(Term(term=1, primary=OTHER, parent=0, start=0),),
)
ANSWER_TAKES = 3.0


class Clock:
    """Stands still unless it is moved."""

    at = 100.0

    def now(self) -> float:
        return self.at

    def epoch(self) -> float:
        return self.at


class SlowDcs(MemoryDcs):
    """A DCS whose responses take `ANSWER_TAKES` seconds on the clock. Answers one read."""

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self.clock = clock
        self.asked: list[float] = []

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        if self.asked:
            await asyncio.Event().wait()
        self.asked.append(self.clock.at)
        found = await super().read(prefix)
        self.clock.at += ANSWER_TAKES
        return found

    async def cas(self, key: str, expected_version: int, value: bytes) -> CasResult:
        self.asked.append(self.clock.at)
        result = await super().cas(key, expected_version, value)
        self.clock.at += ANSWER_TAKES
        return result


class NoServer:
    """The server of a member without a data directory: whatever is asked of it fails."""

    def __getattr__(self, name: str) -> Any:
        async def fails(*given: Any) -> None:
            raise Unavailable("postgres", f"it cannot {name}")

        return fails

    def name_slots(self, plain: bool) -> None:
        pass

    async def open(self, on_exit: Any, on_suspension: Any) -> None:
        pass

    async def observe(self) -> Postgres:
        return Postgres(PgState.ABSENT)


class Listener:
    """A fake peer channel: records each published register, and the one on disk at that time."""

    def __init__(self, state_dir: Path) -> None:
        self.state_dir = state_dir
        self.published: list[tuple[Register | None, Register | None]] = []
        self.knows = asyncio.Event()
        """Set once a register was published."""

    def set_peers(self, peers: Mapping[str, tuple[str, int]]) -> None:
        pass

    def publish(self, payload: bytes, skipped: Collection[str]) -> None:
        sent = decode(Record, payload, "a record").register
        on_disk = StateFile(self.state_dir).load("n1").register if self.state_dir.exists() else None
        self.published.append((sent, on_disk))
        if sent is not None:
            self.knows.set()


def member(state_dir: Path, dcs: MemoryDcs, clock: Clock) -> tuple[Agent, Listener]:
    """Member n1, which has run for a while and has no data."""
    store = StateFile(state_dir)
    state = State(
        settings=Settings(name="n1"),
        durable=store.load("n1"),
        started_at=clock.at - 60.0,
        now=clock.at,
    )
    listener = Listener(state_dir)
    agent = Agent(
        state,
        store=store,
        server=NoServer(),  # pyright: ignore[reportArgumentType]
        upgrades=None,
        dcs=dcs,
        keys=KEYS,
        clock=clock,
        announce=lambda effect: None,
        check_unused=lambda: asyncio.sleep(0),
        peers=listener,
        introducer=SimpleNamespace(send_to=lambda members: None),
        on_heartbeat=lambda record: None,
        stalls=StallRecorder(state, state_dir, StallRecord(), epoch=clock.epoch),
    )
    return agent, listener


@asynccontextmanager
async def running(agent: Agent) -> AsyncGenerator[asyncio.Task[None]]:
    task = asyncio.create_task(agent.run())
    try:
        async with asyncio.timeout(LIMIT_S):
            yield task
    finally:
        task.cancel()
        agent.post(RestartAgent())
        with suppress(asyncio.CancelledError, Unavailable):
            await task


async def test_a_read_counts_from_the_time_of_the_request(tmp_path: Path) -> None:
    clock = Clock()
    dcs = SlowDcs(clock)
    await dcs.put(KEYS.register, encode(REGISTER))
    agent, listener = member(tmp_path, dcs, clock)
    async with running(agent):
        await listener.knows.wait()
        assert agent.state.register == REGISTER
        assert dcs.asked == [100.0]
        assert agent.state.dcs.read_at == 100.0


async def test_a_write_counts_from_the_time_of_the_request(tmp_path: Path) -> None:
    clock = Clock()
    dcs = SlowDcs(clock)
    agent, listener = member(tmp_path, dcs, clock)
    async with running(agent):
        await listener.knows.wait()
        assert agent.state.register is not None and agent.state.register.primary.name == "n1"
        assert dcs.asked == [100.0, 103.0]
        assert agent.state.dcs.read_at == 103.0


async def test_state_is_on_disk_before_it_is_published(tmp_path: Path) -> None:
    clock = Clock()
    dcs = SlowDcs(clock)
    await dcs.put(KEYS.register, encode(REGISTER))
    agent, listener = member(tmp_path, dcs, clock)
    async with running(agent):
        await listener.knows.wait()
    assert [(sent, disk) for sent, disk in listener.published if sent != disk] == []


async def test_state_that_cannot_be_saved_is_not_acted_on(tmp_path: Path) -> None:
    clock = Clock()
    dcs = SlowDcs(clock)
    await dcs.put(KEYS.register, encode(REGISTER))
    state_dir = tmp_path / "state"
    state_dir.mkdir()
    agent, listener = member(state_dir, dcs, clock)
    state_dir.rmdir()
    async with running(agent) as task:
        await eventually("it ends or publishes", lambda: task.done() or listener.knows.is_set())
        assert task.done(), "it goes on"
        with pytest.raises(Unavailable, match="could not save"):
            await task
    assert not any(sent for sent, _ in listener.published)


async def test_a_cancellation_from_a_library_is_not_a_clean_exit(tmp_path: Path) -> None:
    class Cancelling(MemoryDcs):
        async def read(self, prefix: str) -> Mapping[str, Versioned]:
            raise asyncio.CancelledError

    agent, _ = member(tmp_path, Cancelling(), Clock())
    with pytest.raises(Unavailable, match=r"DcsLink\.read_forever was cancelled"):
        await agent.run()


async def test_a_changed_register_is_read_while_members_keys_have_to_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Counting(MemoryDcs):
        answered: asyncio.Queue[Mapping[str, Versioned]] = asyncio.Queue()

        async def read(self, prefix: str) -> Mapping[str, Versioned]:
            found = await super().read(prefix)
            self.answered.put_nowait(found)
            return found

    monkeypatch.setattr(dcs_link, "READ_EVERY", 3600.0)
    monkeypatch.setattr(dcs_link, "READ_PAUSE_PER_PEER", 3600.0)
    dcs = Counting()
    await dcs.put(KEYS.register, encode(REGISTER))
    agent, listener = member(tmp_path, dcs, Clock())
    agent.state.settings = Settings(name="n1", suspect_after=3600.0, lease=3600.0)
    agent.state.peer(OTHER.name)
    async with running(agent):
        await listener.knows.wait()
        await dcs.put(KEYS.member("n2"), encode(Record(OTHER, 1, PgState.PRIMARY)))
        for _ in range(20):
            await asyncio.sleep(0)  # All tasks that this write wakes get their turns.
        newer = encode(replace(REGISTER, seq=8))
        await dcs.put(KEYS.register, newer)
        while KEYS.member("n2") not in (found := await dcs.answered.get()):
            pass
        assert found[KEYS.register].value == newer
