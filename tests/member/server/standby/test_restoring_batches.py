"""Tests the order in which a starting server gets its WAL from the archive."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.archive import restore_command
from pgregent.member.server.monitor import end_of_wal
from pgregent.member.server.standby import catch_up_from_archive, divergence

LINEAGE = restore_command.Lineage(system_id=1, timeline=1, history=b"", segment_size=16 << 20)
NAMES = [LINEAGE.segment_name(number) for number in range(3)]


@dataclass
class Archive:
    """Stands in for restore_command and for the file thread."""

    folder: Path
    lacks: str = ""
    hangs_at: str = ""
    damaged: str = ""
    running: int = 0
    installed: list[str] = field(default_factory=list[str])
    begun: list[str] = field(default_factory=list[str])
    begun_at_install: list[int] = field(default_factory=list[int])

    async def fetch(self, _: object, __: Path, name: str) -> Path:
        assert not self.running, "two commands run at once"
        self.running += 1
        self.begun.append(name)
        try:
            if name == self.lacks:
                raise restore_command.NotArchived(name)
            path = self.folder / "RECOVERYXLOG"
            path.write_text(name)
            if name == self.hangs_at:
                await asyncio.Event().wait()
            return path
        finally:
            self.running -= 1

    def install(self, _: object, path: Path, name: str, __: object) -> None:
        assert path.read_text() == name, "the next fetch has overwritten the file"
        if name == self.damaged:
            raise Refused(f"{name} is damaged")
        self.installed.append(name)
        self.begun_at_install.append(len(self.begun))

    async def restore(self, needed: int = len(NAMES)) -> bool:
        async def files(work: Callable[..., object], *arguments: object) -> object:
            await asyncio.sleep(0)
            return work(*arguments)

        def is_needed(number: int) -> Awaitable[bool]:
            answer = asyncio.Future[bool]()
            answer.set_result(number < needed)
            return answer

        config, observer = cast(Any, SimpleNamespace(data_dir=self.folder)), SimpleNamespace()
        return await catch_up_from_archive.restore_batch(
            config,
            cast(Any, files),
            cast(Any, observer),
            LINEAGE,
            range(len(NAMES)),
            is_needed=is_needed,
        )


@pytest.fixture
def archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Archive:
    archive = Archive(tmp_path)
    monkeypatch.setattr(restore_command, "fetch", archive.fetch)
    monkeypatch.setattr(restore_command, "install", archive.install)
    return archive


async def test_the_next_segment_is_fetched_while_one_is_installed(archive: Archive) -> None:
    assert await archive.restore()
    assert archive.installed == NAMES and archive.begun_at_install == [2, 3, 3]


async def test_nothing_is_fetched_that_the_upstream_has(archive: Archive) -> None:
    assert not await archive.restore(needed=2)
    assert archive.installed == archive.begun == NAMES[:2]


async def test_the_segments_before_a_gap_are_installed(archive: Archive) -> None:
    archive.lacks = NAMES[2]
    with pytest.raises(restore_command.NotArchived):
        await archive.restore()
    assert archive.installed == NAMES[:2]


async def test_no_command_outlives_a_failure(archive: Archive) -> None:
    archive.damaged, archive.hangs_at = NAMES[:2]
    with pytest.raises(Refused, match="damaged"):
        await archive.restore()
    assert archive.begun == NAMES[:2] and not archive.running and not archive.installed


@pytest.mark.parametrize(("awaited", "is_reached"), [([None, 3, 7], True), ([None, 6], False)])
async def test_the_next_batch_waits_for_recovery(
    awaited: list[int | None], is_reached: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    left = [*awaited]
    monkeypatch.setattr(divergence, "AWAITED_CHECK_INTERVAL", 0.0)
    monkeypatch.setattr(end_of_wal, "awaited_segment", lambda *_: left.pop(0))
    observer = cast(Any, SimpleNamespace(postmaster=1, is_starting=lambda: bool(left)))
    assert await catch_up_from_archive.recovery_reaches(cast(Any, None), observer, 7) == is_reached
    assert not left
