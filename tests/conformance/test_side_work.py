"""When a member of a standby cluster is compared with the cluster that it follows."""

import asyncio
from typing import Any, cast

import pytest

from pgregent.adapters.postgres import other_cluster, side_work
from pgregent.adapters.postgres.layout import ServerConfig
from pgregent.core.types import PgState, Postgres
from pgregent.ports.postgres import Upstream

THERE = Upstream("the other cluster", "db1", 5432)


class Config:
    """What the comparison reads of the configuration."""

    followed = THERE
    restore_command = ""


async def no_files(*_: object) -> None:
    """Leaves out the work on files."""


@pytest.mark.parametrize("streaming", [True, False])
async def test_a_standby_that_seems_to_stream_is_compared_too(
    monkeypatch: pytest.MonkeyPatch, streaming: bool
) -> None:
    """PostgreSQL shows a walreceiver that streams for most of the time in which it receives the
    last segment of a timeline that the other cluster has left, again and again."""

    async def compare(*_: object) -> other_cluster.Finding:
        return other_cluster.Finding(4711)

    monkeypatch.setattr(other_cluster, "compare", compare)
    monkeypatch.setattr(side_work, "COMPARE_AFTER", 0.0)
    work = side_work.SideWork(cast(Any, None), cast(Any, no_files))
    seen = Postgres(PgState.STANDBY, streaming=streaming)
    for _ in range(10):
        work.begin(cast(ServerConfig, Config), seen, THERE)
        await asyncio.sleep(0)
    assert work.left_at == 4711
    work.end()
    assert work.left_at == 0


async def test_one_comparison_alone_replaces_no_data(monkeypatch: pytest.MonkeyPatch) -> None:
    """The other cluster may just have changed its primary."""
    answers = iter([-1, 0, 4711, 0])

    async def compare(*_: object) -> other_cluster.Finding:
        return other_cluster.Finding(next(answers, 0))

    monkeypatch.setattr(other_cluster, "compare", compare)
    monkeypatch.setattr(side_work, "COMPARE_AFTER", 0.0)
    monkeypatch.setattr(side_work, "COMPARE_EVERY", 0.0)
    work = side_work.SideWork(cast(Any, None), cast(Any, no_files))
    for _ in range(20):
        work.begin(cast(ServerConfig, Config), Postgres(PgState.STANDBY), THERE)
        await asyncio.sleep(0)
        assert work.left_at == 0
    assert next(answers, None) is None
    work.end()
