"""Tests that PGREGENT_TIMEOUT_FACTOR does not lengthen the user's `primary_start_timeout`."""

from collections.abc import Coroutine
from typing import Any

import pytest

from pgregent.common.ports.time_limits import FACTOR_VARIABLE
from pgregent.postgres.connections import sql
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members

_START_TIMEOUT_S = 7200.0


async def test_the_first_login_waits_no_longer_than_primary_start_timeout(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits, with_timeout = list[float](), sql.with_timeout

    async def note_limit(
        work: Coroutine[Any, Any, object], timeout: float, conn: sql.Connection | None
    ) -> object:
        limits.append(timeout)
        return await with_timeout(work, timeout, conn)

    monkeypatch.setenv(FACTOR_VARIABLE, "5")
    monkeypatch.setattr(sql, "with_timeout", note_limit)
    n1 = await members.add("n1", bootstrap={"dcs": {"primary_start_timeout": _START_TIMEOUT_S}})
    pg.copy_tree(members.template, n1.config.data_dir)
    await n1.start("", "", None, False, members.deadline)
    assert max(limits) == _START_TIMEOUT_S
