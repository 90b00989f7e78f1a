"""Tests when the agent compares a member of a standby cluster with the upstream cluster."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.postgres import Upstream
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import Position
from pgregent.core.wal.divergence import diverged_at
from pgregent.member.server.control import background
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import divergence
from tests.rigs.background_work import findings, report_at_once
from tests.rigs.waiting import eventually

UPSTREAM = Upstream(name="the upstream cluster", host="db1", port=5432)


class Config:
    """What the comparison reads of the configuration."""

    upstream_cluster = UPSTREAM
    restore_command = ""


async def no_files(*_: object) -> None:
    """Skip all file operations."""


@pytest.mark.parametrize("streaming", [True, False])
async def test_a_standby_that_seems_to_stream_is_compared_too(
    monkeypatch: pytest.MonkeyPatch, streaming: bool
) -> None:
    """A walreceiver mostly shows as streaming while it receives, over and over, the last segment of
    a timeline that the upstream cluster has left."""

    async def compare(*_: object) -> divergence.Comparison:
        return divergence.Comparison(diverged_at=4711)

    monkeypatch.setattr(divergence, "compare", compare)
    monkeypatch.setattr(background, "COMPARE_AFTER", 0.0)
    work = background.BackgroundTasks(cast(Any, None), Runner(), cast(Any, no_files))
    seen = Postgres(PgState.STANDBY, streaming=streaming)
    for _ in range(10):
        work.start_due_tasks(cast(ServerConfig, Config), seen, UPSTREAM)
        await asyncio.sleep(0)
    assert diverged_at(Postgres(divergence=work.divergence)) == 4711
    work.cancel_all()
    assert work.divergence is None


async def test_single_comparison_does_not_trigger_reclone(monkeypatch: pytest.MonkeyPatch) -> None:
    """The upstream cluster may just have changed its primary."""
    answers = iter([-1, 0, 4711, 0])

    async def compare(*_: object) -> divergence.Comparison:
        return divergence.Comparison(diverged_at=next(answers, 0))

    monkeypatch.setattr(divergence, "compare", compare)
    monkeypatch.setattr(background, "COMPARE_AFTER", 0.0)
    monkeypatch.setattr(background, "COMPARE_EVERY", 0.0)
    work = background.BackgroundTasks(cast(Any, None), Runner(), cast(Any, no_files))
    for _ in range(20):
        work.start_due_tasks(cast(ServerConfig, Config), Postgres(PgState.STANDBY), UPSTREAM)
        await asyncio.sleep(0)
        assert diverged_at(Postgres(divergence=work.divergence)) == 0
    assert next(answers, None) is None
    work.cancel_all()


async def test_a_history_file_that_cannot_be_compared_is_a_finding(tmp_path: Path) -> None:
    (tmp_path / "pg_wal" / "00000002.history").mkdir(parents=True)
    config = SimpleNamespace(upstream_cluster=UPSTREAM, restore_command="", data_dir=tmp_path)
    runner = Runner()
    work = background.BackgroundTasks(cast(Any, None), runner, cast(Any, no_files))
    report_at_once(runner)
    seen = Postgres(PgState.STANDBY, Position(1, 4711))
    work.start_due_tasks(cast(Any, config), seen, Upstream(name="the archive", host="", port=0))
    await eventually("it is reported", lambda: "00000002.history" in findings(runner))
    work.cancel_all()
