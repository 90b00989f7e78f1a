"""Helpers that test_archive_guard.py shares with other tests."""

from pathlib import Path

import pytest

from pgregent.operations.backups.ownership import guard
from tests.operations.backups.ownership.members import Directory, Member, Stanza
from tests.rigs.waiting import LIMIT_S


@pytest.fixture(autouse=True)
def frequent_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(guard, "LOOK_S", 0.001)
    monkeypatch.setattr(guard, "START_WAIT_S", LIMIT_S)


@pytest.fixture
def original(tmp_path: Path) -> Member:
    return Member(tmp_path / "original").create_data()


@pytest.fixture
async def directory(tmp_path: Path, original: Member) -> Directory:
    """The archive of `original`."""
    made = Directory(tmp_path / "archive")
    await original.start(made.command)
    await original.guard.claim()
    return made


@pytest.fixture
async def stanza(tmp_path: Path, original: Member) -> Stanza:
    """The stanza of `original`."""
    made = Stanza(tmp_path / "repository")
    await original.start(made.command)
    await original.begin_backup()
    return made
