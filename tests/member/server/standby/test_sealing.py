"""Tests when a standby counts as sealed, and which end of WAL it then votes with. Real servers are
in some of these states only briefly; tests/mutants/test_real_postgres.py has the others."""

import signal
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.types.register import Position
from pgregent.member.server.standby import seal
from pgregent.member.server.standby.sealed_wal import SealedWal
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import status as status_queries
from tests.member.server.standby.scripted import FILES, SOURCE, Site, extend, names, streaming
from tests.operations.backups.restore.written_wal import SIZE

STARTUP, WALRECEIVER = 1, 2
IDLE = {"wait_event": "RecoveryRetrieveRetryInterval"}


class Processes:
    """The startup process shows `states`, one for each look. The walreceiver needs `signals`."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.states: Iterator[dict[str, str]] = iter(())
        self.signals = 0
        self.done: list[object] = []
        patch.setattr(sql, "fetch", self.fetch)
        patch.setattr(status_queries, "fetch", self.fetch)
        patch.setattr(seal, "os", SimpleNamespace(kill=self.kill))
        patch.setattr(seal, "read_first_message", self.ask_postmaster)

    async def fetch(self, _: object, query: str) -> list[dict[str, Any]]:
        if "'walreceiver'" in query:
            return [{"pid": WALRECEIVER}] * bool(self.signals)
        if (state := next(self.states, None)) is None:
            return []
        usual = {"wait_event_type": None, "wait_event": "", "replayed": "0/1", "conninfo": ""}
        return [{"pid": STARTUP, **usual, **state}]

    def kill(self, pid: int, number: int) -> None:
        self.done.append((pid, number))
        self.signals -= pid == WALRECEIVER

    async def ask_postmaster(self, *_: object, **__: object) -> None:
        self.done.append("the postmaster answers")


@pytest.fixture
def processes(monkeypatch: pytest.MonkeyPatch) -> Processes:
    return Processes(monkeypatch)


@pytest.mark.parametrize(
    "states",
    [
        pytest.param([{**IDLE, "conninfo": "host=n1"}] * 3 + [IDLE] * 3, id="idle"),
        pytest.param([{"replayed": f"0/{n}"} for n in (1, 2, 2, 3, 3, 4)], id="replaying"),
        pytest.param([{}, {}, {}, {"wait_event_type": "Lock"}], id="lock"),
        pytest.param([{}, {}, {}, {"wait_event": "RecoveryConflictSnapshot"}], id="conflict"),
    ],
)
async def test_a_seal_waits_until_recovery_has_certainly_read_the_new_settings(
    site: Site, processes: Processes, states: list[dict[str, str]]
) -> None:
    processes.states = iter([*states, IDLE])
    await seal.wait_until_sealed(site.standby, site.standby.config)
    assert list(processes.states) == [IDLE]
    may_have_asked = states[-1] != IDLE
    assert (
        processes.done == [(STARTUP, signal.SIGHUP)] + ["the postmaster answers"] * may_have_asked
    )


async def test_a_seal_waits_until_the_walreceiver_is_gone(site: Site, processes: Processes) -> None:
    """Recovery ends meanwhile."""
    processes.states, processes.signals = iter([{}]), 3
    await seal.wait_until_sealed(site.standby, site.standby.config)
    assert processes.done[1:] == [(WALRECEIVER, signal.SIGTERM)] * 3


async def test_a_walreceiver_that_stays_prevents_a_vote(
    site: Site, processes: Processes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(seal, "TIMEOUT", 0.01)
    processes.signals = -1
    wal = SealedWal(site.standby, FILES)
    for check in (wal.final_end, wal.check_after_replay):
        with pytest.raises(Unavailable, match="walreceiver"):
            await check(site.standby.config)
    assert not wal.checked


@pytest.fixture
def wal(site: Site, processes: Processes) -> SealedWal:
    return SealedWal(site.standby, FILES)


@pytest.mark.parametrize("check", ["final_end", "check_after_replay"])
async def test_a_torn_record_needs_a_restart_even_if_more_wal_arrives(
    site: Site, wal: SealedWal, check: str
) -> None:
    standby = site.standby
    assert not wal.checked
    await getattr(wal, check)(standby.config)
    assert wal.checked and not wal.needs_restart

    site.wal.fill_segment(leaving=104)
    start = site.wal.filler(200)
    standby.take(site.wal)
    standby.lsn = start
    (standby.pg_wal / names(1, 2)[0]).unlink()
    for _ in range(2):
        await getattr(wal, check)(standby.config)
        assert wal.needs_restart
        standby.take(site.wal)
    for streams in (True, False):
        wal.before_start(streams=streams)
        assert not wal.needs_restart and wal.checked is not streams


async def test_a_vote_waits_for_recovery_and_for_wal_that_was_added(
    site: Site, wal: SealedWal
) -> None:
    standby = site.standby
    standby.busy = 2
    assert await wal.current_end() is None
    assert (
        await wal.final_end(standby.config) == await wal.current_end() == Position(1, standby.lsn)
    )
    standby.is_stuck = True
    with pytest.raises(Unavailable, match="still reading"):
        await wal.final_end(standby.config)

    async def arriving(*_: object, **__: object) -> Position:
        standby.lsn += 8
        standby.now += 1
        return Position(1, standby.lsn)

    standby.wal_end, expected = arriving, standby.lsn + 24
    assert await wal.final_end(standby.config, expected) == Position(1, expected)
    await wal.wait_for(expected + 24)
    assert standby.lsn == expected + 24


async def test_a_locked_standby_votes_only_with_what_its_start_has_found(
    site: Site, wal: SealedWal
) -> None:
    standby = site.standby
    standby.is_locked_out = standby.is_down = True
    with pytest.raises(Unavailable, match="locked"):
        await wal.final_end(standby.config)
    end = standby.locked_wal_end = Position(1, standby.lsn)
    assert await wal.final_end(standby.config) == await wal.current_end() == end
    await wal.keep_last_segment(standby.config)


@pytest.mark.parametrize("is_replaying", [True, False])
async def test_the_next_seal_undoes_what_a_walreceiver_has_damaged(
    site: Site, wal: SealedWal, is_replaying: bool
) -> None:
    standby = site.standby
    start = site.wal.commit(1)
    standby.take(site.wal)
    standby.is_stuck = is_replaying
    segment = standby.pg_wal / names(1, 1)[0]
    intact = segment.read_bytes()
    await wal.keep_last_segment(standby.config)
    with segment.open("r+b") as file:
        file.seek(start % SIZE + 4)
        file.write(b"\xff\xfe")
    standby.is_stuck = False
    await wal.final_end(standby.config)
    assert segment.read_bytes() == intact


async def test_wal_that_is_added_makes_the_last_check_void(site: Site, wal: SealedWal) -> None:
    forgotten: list[str] = []
    site.standby.expect_wal = lambda: forgotten.append("the end of WAL")
    site.standby.clear_observation = lambda: forgotten.append("the observation")
    await wal.final_end(site.standby.config)
    wal.expect_more()
    assert not wal.checked and len(forgotten) == 2


@pytest.mark.parametrize(
    ("receiver", "past_the_fork", "expected"),
    [
        (streaming(1), 0, True),
        (streaming(2), 8, True),
        (streaming(2), 0, False),
        (streaming(1, "n3"), 0, False),
        (None, 8, False),
    ],
)
async def test_a_standby_keeps_its_stream_only_once_it_replays_that_timeline(
    site: Site, wal: SealedWal, receiver: Any, past_the_fork: int, expected: bool
) -> None:
    standby = site.standby
    standby.take(extend(site.wal.fork(2), 1))
    standby.lsn, standby.receiver = site.wal.end + past_the_fork, receiver
    assert await wal.streams_from(standby.config, SOURCE) is expected
