"""Helpers that test_regular_checks.py shares with other tests."""

import time
from types import SimpleNamespace

import pytest

from pgregent.common.utilities import repeated_work
from pgregent.operations.backups.ownership import guard
from tests.operations.backups.ownership.members import Member

SOON_S = guard.PAUSES.limit + 1
LATER_S = guard.OWNER_EVERY_S + 1


class Clock:
    now = 1000.0

    async def looks(self, member: Member, after: float = 0.0) -> None:
        self.now += after
        await member.guard.check_if_due()


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    made = Clock()
    for module in (guard, repeated_work):
        monkeypatch.setattr(
            module, "time", SimpleNamespace(monotonic=lambda: made.now, time=time.time)
        )
    return made
