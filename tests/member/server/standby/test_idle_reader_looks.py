"""Tests for how long an agent keeps looking for idle sessions. test_idle_readers.py has which ones
it ends."""

from string.templatelib import Template
from typing import Any

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.core.errors import Unavailable
from pgregent.core.timing import REPORT_MISSED
from pgregent.member.server.standby import idle_readers
from pgregent.member.server.standby.idle_readers import IdleReaders
from pgregent.postgres.connections import sql
from tests.member.agent.parts import settle
from tests.member.server.standby.scripted import Site

QUIET = {"pid": 1, "is_backup": False, "has_read": False, "is_busy": False, "has_ended": None}
BUSY = {**QUIET, "pid": 2, "is_busy": True}
BACKUP = {**QUIET, "pid": 3, "is_backup": True}


class Sessions:
    def __init__(self, site: Site) -> None:
        site.standby.is_standby = True
        runner = Runner()
        self.readers = IdleReaders(site.standby, runner)
        [self.work] = runner.work
        self.rows: list[dict[str, Any]] | None = []
        self.spared: list[list[int]] = []
        """The sessions that each look has left out."""

    async def fetch(self, _: object, query: Template, **__: object) -> Any:
        self.spared.append([*query.values[-1]])
        if self.rows is None:
            raise Unavailable("postgres", "it does not answer")
        return self.rows

    async def looks(self, begun_before: float | None = None) -> int:
        self.spared = []
        if begun_before is not None:
            self.readers.end(begun_before)
        await settle()
        return len(self.spared)


@pytest.fixture
def sessions(site: Site, monkeypatch: pytest.MonkeyPatch) -> Sessions:
    made = Sessions(site)
    monkeypatch.setattr(sql, "fetch", made.fetch)
    monkeypatch.setattr(idle_readers, "LOOK_EVERY", 0.0)
    return made


async def test_each_request_causes_a_look_until_no_old_session_is_left(sessions: Sessions) -> None:
    sessions.rows = [QUIET]
    assert [await sessions.looks(at) for at in (5.0, None, 5.0)] == [1, 0, 1]
    sessions.rows = []
    assert [await sessions.looks(at) for at in (5.0, 5.0, 6.0)] == [1, 0, 1]


async def test_a_backup_is_spared_until_the_next_diversion(sessions: Sessions) -> None:
    sessions.rows = [QUIET, BACKUP]
    for at, spared in ((5.0, []), (5.0, [3]), (6.0, [])):
        await sessions.looks(at)
        assert sessions.spared == [spared]


@pytest.mark.parametrize("end", ["no request", "promotion", "cancellation"])
async def test_busy_sessions_are_watched_only_while_that_is_wanted(
    site: Site, sessions: Sessions, end: str
) -> None:
    sessions.rows = [QUIET, BUSY]
    assert await sessions.looks(5.0) > 1
    if end == "no request":
        site.standby.now += REPORT_MISSED + 1
    elif end == "promotion":
        site.standby.is_standby = False
    else:
        sessions.readers.cancel()
    assert await sessions.looks() == 0


async def test_a_failure_is_forgotten_once_the_core_has_stopped_asking(
    site: Site, sessions: Sessions
) -> None:
    sessions.rows = None
    await sessions.looks(5.0)
    for has_failed in (True, False):
        sessions.readers.withdraw_if_unwanted()
        assert sessions.work.has_failed is has_failed
        site.standby.now += REPORT_MISSED + 1
