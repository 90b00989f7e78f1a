"""A restore that changes the system identifier leads into no other cluster's archive."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any, cast

import pytest

from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions.archiver import digest
from pgregent.operations.backups.restore import ownership
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.decisions.stanzas import Stanza
from tests.operations.backups.decisions.facts import stanza_of
from tests.rigs.refusals import refused


class Member:
    """Its settings and its stanza are given. test_restore_guards.py has the real programs."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._monkeypatch = monkeypatch

    async def check(self, command: str, former: str | None = None, *, undo: bool = False) -> None:
        async def own_settings(_: object) -> dict[str, str]:
            return {"archive_mode": "on", "archive_command": command}

        self._monkeypatch.setattr(ownership, "own_settings", own_settings)
        await ownership.check(cast(Any, None), "ours", "restored", former, undo=undo)

    async def check_stanza(self, *owners: Sequence[str] | None) -> None:
        async def info(*_: object, **__: object) -> list[Stanza]:
            return [stanza_of(*owners)]

        self._monkeypatch.setattr(Call, "info", info)
        await self.check("pgbackrest archive-push %p")


@pytest.fixture
def member(monkeypatch: pytest.MonkeyPatch) -> Member:
    return Member(monkeypatch)


async def test_a_stanza_must_be_new_or_ours_in_every_repository(member: Member) -> None:
    await member.check_stanza(["theirs", "ours"], [])
    for second in (["theirs"], ["ours", "theirs"], None):
        with pytest.raises(Refused):
            await member.check_stanza(["ours"], second)


async def test_another_command_must_differ_from_the_originals(member: Member) -> None:
    original = digest("cp %p /original")
    for command in ("cp %p /copy", ""):
        await member.check(command, original)
    await member.check("", "")
    for former in (original, ""):
        with pytest.raises(Refused):
            await member.check("cp %p /original", former)


async def test_an_unknown_command_stops_neither_an_undo_nor_a_restore_that_has_yet_to_read_it(
    member: Member,
) -> None:
    await member.check("cp %p /archive", "", undo=True)
    await member.check("cp %p /archive", None)


async def test_a_directory_with_the_originals_wal_is_refused_unless_an_undo_returns_to_it(
    member: Member, tmp_path: Path
) -> None:
    command = f"pgregent wal-archive push --archive {tmp_path}/archive %p"
    for made in ("elsewhere", "archive/ours", "archive/restored"):
        await member.check(command)
        (tmp_path / made).mkdir(parents=True)
    await member.check(command, digest(command), undo=True)
    for undo in (False, True):
        with refused("foreign_archive", "archive/restored", "--original-is-gone"):
            await member.check(command, digest("cp %p /old"), undo=undo)
