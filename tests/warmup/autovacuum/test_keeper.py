"""Tests when the keeper lets the catch-up run, and what it reports. No server runs."""

import asyncio
import logging
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.api.node import Node
from pgregent.config.sections.warmup import Warmup
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused
from pgregent.core.types.register import ANALYZING, UPGRADED
from pgregent.periodic.runner import Runner
from pgregent.warmup.autovacuum import service
from pgregent.warmup.autovacuum.service import AutovacuumKeeper
from pgregent.warmup.pace import Pace
from tests.rigs.api.members import N2, primary, with_register
from tests.rigs.waiting import LIMIT_S, eventually

DAY = 86400


class Primary:
    """A new primary with its keeper. It stands in for the server and for the catch-up."""

    def __init__(self, place: Path) -> None:
        self.state = primary()
        self.node = Node(state=self.state, scope="demo", clock=lambda: self.state.now)
        self.settings = Warmup()
        self.is_autovacuum_on = True
        self.rounds = 0
        self.round: Callable[[Pace], bool] = lambda _: True
        self._config = SimpleNamespace(state_dir=place, local_session=nullcontext)
        self.start_agent()

    def start_agent(self) -> None:
        self.runner = Runner()
        config = cast(Any, self._config)
        self.keeper = AutovacuumKeeper(
            self.node, lambda: config, lambda: self.settings, self.runner
        )
        [self.work] = self.runner.work

    async def answer(self, _: object, query: str, timeout: float = 0) -> object:
        return 1.0 if "stats_reset" in query else self.is_autovacuum_on

    async def advance(self, _: object, pace: Pace) -> bool:
        self.rounds += 1
        return self.round(pace)

    def report(self, **changes: Any) -> None:
        """Change the heartbeat of n2."""
        peer = self.state.peers["n2"]
        assert peer.record is not None
        peer.record = replace(peer.record, **changes)

    async def look_after(self, seconds: float) -> None:
        self.state.now += seconds
        for peer in self.state.peers.values():
            peer.heard_at = self.state.now
        await self.keeper.look()

    async def spend(self, *seconds: float) -> None:
        """Let these times pass, and after each let the turn end that is then due."""
        for one in seconds:
            await self.look_after(one)
            await eventually("the turn ends", lambda: not self.work.is_running, every=0.001)
            await self.keeper.look()

    @property
    def status(self) -> tuple[bool, str]:
        return self.node.warmup.is_catching_up, self.node.warmup.autovacuum_failure


@pytest.fixture
async def n1(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> AsyncIterator[Primary]:
    caplog.set_level(logging.INFO, "pgregent")
    made = Primary(tmp_path)
    monkeypatch.setattr(service, "sql", SimpleNamespace(value=made.answer))
    monkeypatch.setattr(service, "CatchUp", lambda _: made)
    monkeypatch.setattr(Node, "serving", property(lambda _: made.state.server.opened))
    yield made
    made.work.cancel()


async def test_the_work_runs_after_a_calm_interval_and_once_for_each_loss(n1: Primary) -> None:
    await n1.spend(0, 29)
    assert (n1.rounds, n1.status) == (0, (True, ""))
    await n1.spend(1)
    assert (n1.rounds, n1.status) == (1, (False, ""))
    n1.start_agent()
    await n1.spend(0, 30, 2 * DAY)
    assert (n1.rounds, n1.status) == (1, (False, ""))
    with_register(n1.state, term=4)
    await n1.spend(0, 30)
    assert n1.rounds == 2


async def test_unfinished_work_rests_between_its_rounds(n1: Primary) -> None:
    def long_round(_: Pace) -> bool:
        n1.state.now += 100
        return False

    n1.round = long_round
    await n1.spend(0, 30, 29)
    assert (n1.rounds, n1.status) == (1, (True, ""))
    await n1.spend(1)
    assert n1.rounds == 2


@pytest.mark.parametrize("cause", ["off", "standby"])
async def test_only_a_primary_with_the_setting_works(n1: Primary, cause: str) -> None:
    await n1.spend(0)
    if cause == "off":
        n1.settings = Warmup(autovacuum=False)
    else:
        with_register(n1.state, primary=N2)
    await n1.spend(30, 30)
    assert (n1.rounds, n1.status) == (0, (False, ""))


@pytest.mark.parametrize("cause", ["pause", "fault", "shutdown", "closed", "upgrade"])
async def test_a_busy_primary_waits_for_a_whole_calm_interval(
    n1: Primary, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    state = n1.state
    upgrade = SimpleNamespace(phase=UPGRADED)
    monkeypatch.setattr(type(state.register), "committed_upgrade", upgrade)
    changes = {
        "pause": (state, "settings", replace(state.settings, paused=True)),
        "fault": (state, "postgres", SimpleNamespace(fault="it hangs", position=None)),
        "shutdown": (state, "operations", SimpleNamespace(shutdowns=[1])),
        "closed": (state.server, "opened", False),
        "upgrade": (upgrade, "phase", ANALYZING),
    }
    await n1.spend(0)
    with monkeypatch.context() as busy:
        busy.setattr(*changes[cause])
        await n1.spend(30, 30)
    await n1.spend(29)
    assert n1.rounds == 0
    await n1.spend(1)
    assert n1.rounds == 1


async def test_nothing_runs_or_is_overdue_while_autovacuum_is_off(n1: Primary) -> None:
    n1.is_autovacuum_on = False
    await n1.spend(0, 30, DAY, DAY)
    assert (n1.rounds, n1.status) == (0, (True, ""))


async def test_a_member_that_catches_up_holds_up_the_work_but_not_in_silence(
    n1: Primary, caplog: pytest.LogCaptureFixture
) -> None:
    n1.report(position=replace(cast(Any, n1.state.postgres.position), lsn=1))
    await n1.spend(0, 30, DAY - 30)
    assert (n1.rounds, n1.status) == (0, (True, ""))
    assert len([line for line in caplog.messages if "n2" in line]) == 1
    await n1.spend(1)
    assert "n2" in n1.status[1]
    n1.report(position=n1.state.postgres.position)
    await n1.spend(30)
    assert (n1.rounds, n1.status) == (1, (False, ""))
    assert not [line for line in caplog.messages if "no longer" in line]


async def test_each_absence_of_a_member_holds_up_the_work_for_ten_minutes(
    n1: Primary, caplog: pytest.LogCaptureFixture
) -> None:
    n1.round = lambda _: False
    for rounds in (0, 2):
        n1.report(streaming=False)
        await n1.spend(0, 30, 569)
        assert n1.rounds == rounds
        await n1.spend(1, 29)
        assert n1.rounds == rounds + 1
        assert "no longer waits for n2" in caplog.messages[-1]
        n1.report(streaming=True)
        await n1.spend(30)


@pytest.mark.parametrize("cause", ["clone", "demotion", "exit"])
async def test_a_running_round_is_interrupted(n1: Primary, cause: str) -> None:
    has_ended = threading.Event()

    def endless(pace: Pace) -> bool:
        if pace.ended.wait(LIMIT_S):
            has_ended.set()
        pace.rest()
        return True

    n1.round = endless
    await n1.spend(0)
    await n1.look_after(30)
    await eventually("the round begins", lambda: n1.rounds)
    if cause == "exit":
        n1.keeper.start()
        await n1.runner.end()
    else:
        n1.report(is_copying=True) if cause == "clone" else with_register(n1.state, primary=N2)
        await n1.spend(1)
    await eventually("the round ends", has_ended.is_set)
    assert not n1.work.has_failed


async def test_a_lasting_failure_is_the_warmups_own_finding(
    n1: Primary, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_: Pace) -> bool:
        raise Refused("denied")

    plan = replace(service._MAKING_UP, backoff=Backoff(first=0.0, limit=0.0))
    monkeypatch.setattr(service, "_MAKING_UP", plan)
    n1.start_agent()
    n1.round = fail
    n1.settings = Warmup().model_copy(update={"interval": 1e-6})
    await n1.spend(0, 1)
    assert n1.status == (True, "")
    await n1.spend(1)
    assert "denied" in n1.status[1] and not n1.runner.problems
    with_register(n1.state, term=4)
    await n1.spend(0)
    assert n1.status == (True, "")


async def test_a_round_hangs_only_if_it_shows_no_progress(
    n1: Primary, monkeypatch: pytest.MonkeyPatch
) -> None:
    paces: list[Pace] = []
    disk_answers = threading.Event()

    def stuck(pace: Pace) -> bool:
        paces.append(pace)
        return disk_answers.wait(LIMIT_S)

    n1.round = stuck
    await n1.spend(0)
    await n1.look_after(30)
    try:
        [pace] = await eventually("the round begins", lambda: paces)
        later = asyncio.get_running_loop().time() + DAY
        monkeypatch.setattr("pgregent.periodic.work.now", lambda: later)
        await n1.keeper.look()
        assert n1.runner.problems and n1.status == (True, "")
        pace.active_at += 1
        await eventually("the finding ends", lambda: not n1.runner.problems, timeout=5)
    finally:
        disk_answers.set()


async def test_a_started_keeper_works_by_itself(n1: Primary) -> None:
    n1.keeper.start()
    try:
        await eventually("the loss is noted", lambda: n1.work.status.took is not None, timeout=5)
    finally:
        await n1.runner.end()
