"""When a member's checks run, and how long their findings last."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.core.errors import Unavailable
from pgregent.core.types import problem_kinds
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.health.finding_kinds import KINDS
from pgregent.member.server.monitor import check
from pgregent.member.server.monitor.check import Check, Checks
from pgregent.member.server.monitor.checks import member_checks


class Member:
    """Has one hourly check, which finds `texts`."""

    def __init__(self, **options: Any) -> None:
        self.texts: list[str] | None = ["fault"]
        self.observer: Any = SimpleNamespace(loaded_at=1.0)
        self._runner = Runner()
        roles = (PgState.PRIMARY,)
        one = Check(name="a", kind="b", roles=roles, interval=3600, run=self._run, delay=0)
        self.checks = Checks([replace(one, **options)], self.observer, self._runner)

    async def _run(self, *_: object) -> list[str]:
        if self.texts is None:
            raise Unavailable("postgres", "no answer")
        return self.texts

    @property
    def found(self) -> list[str]:
        return [one.text for one in self.checks.findings(announced=False)]

    async def observe(self, state: PgState = PgState.PRIMARY) -> list[str]:
        self.checks.start_due_task(Postgres(state))
        await asyncio.gather(*(work.task for work in self._runner.work if work.task))
        return self.found


def test_heartbeats_carry_only_the_public_kinds_that_the_core_knows() -> None:
    for one in member_checks():
        assert one.is_announced == (one.kind in vars(problem_kinds).values())
        assert not (one.is_announced and KINDS[one.kind].private)


async def test_a_finding_ends_with_the_role_but_not_with_a_slow_answer() -> None:
    member = Member()
    assert await member.observe(PgState.STANDBY) == []
    assert await member.observe() == await member.observe(PgState.UNKNOWN) == ["fault"]
    assert member.checks.findings(announced=True) == ()
    assert await member.observe(PgState.STANDBY) == []


@pytest.mark.parametrize("follows_reloads", [True, False])
async def test_a_reload_repeats_only_the_checks_that_ask_for_it(follows_reloads: bool) -> None:
    member = Member(follows_reloads=follows_reloads)
    await member.observe()
    member.texts = []
    assert await member.observe() == ["fault"]
    member.observer.loaded_at = 2.0
    assert await member.observe() == ([] if follows_reloads else ["fault"])


async def test_a_promotion_repeats_the_checks_of_the_settings() -> None:
    member = Member(roles=check.RUNNING, follows_reloads=True)
    member.texts = []
    await member.observe(PgState.STANDBY)
    member.texts = ["fault"]
    assert await member.observe(PgState.STANDBY) == []
    assert await member.observe(PgState.PRIMARY) == ["fault"]


async def test_a_finding_that_outlasts_a_restart_is_checked_again_soon(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(check, "RECHECK_AFTER", 0.0)
    member = Member(outlasts_server=True, delay=3600)
    assert await member.observe(PgState.STOPPED) == await member.observe() == []
    await member.checks.renew(5)
    member.texts = []
    assert await member.observe(PgState.STOPPED) == ["fault"]
    assert await member.observe() == []


async def test_checks_take_turns() -> None:
    began: list[str] = []

    def always_due(name: str) -> Check:
        async def run(*_: object) -> list[str]:
            began.append(name)
            return []

        return Check(name=name, kind="b", roles=check.RUNNING, interval=0, run=run, delay=0)

    checks = Checks(map(always_due, "ab"), Member().observer, runner := Runner())
    for _ in range(3):
        checks.start_due_task(Postgres(PgState.PRIMARY))
        checks.start_due_task(Postgres(PgState.PRIMARY))
        await asyncio.gather(*(work.task for work in runner.work if work.task))
    assert began == ["a", "b", "a"]


async def test_doctor_gets_a_fresh_result_or_learns_that_there_is_none() -> None:
    member = Member()
    await member.observe()
    member.texts = ["another"]
    assert not await member.checks.renew(5) and member.found == ["another"]
    member.texts = None
    (gap,) = await member.checks.renew(5)
    assert "no answer" in gap.why and member.found == ["another"]
