"""How much WAL a standby takes for archived while it cannot ask its upstream."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.member.server.archive import standby_slot
from pgregent.member.server.archive.saved_state import ArchiveState
from tests.member.server.archive.files.wal_files import SIZE, WalFiles
from tests.rigs.ports import free_port

GET = "cp /archive/%f %p"


@pytest.mark.parametrize(
    ("overdue", "restore_command", "replayed", "received", "expected"),
    [
        pytest.param("STREAMED", "", 9, 9, (4, False), id="no WAL arrives"),
        pytest.param("STREAMED", "", 9, 11, (11, True), id="streamed for long"),
        pytest.param("STREAMED", GET, 11, 11, (11, True), id="streamed despite an archive"),
        pytest.param("STREAMED", "", 11, 0, (11, True), id="replayed without an archive"),
        pytest.param("RESTORED", GET, 9, 11, (4, False), id="streamed for a moment"),
        pytest.param("RESTORED", GET, 11, 9, (11, False), id="restored from the archive"),
        pytest.param("", GET, 11, 9, (4, False), id="restored for a moment"),
    ],
)
async def test_only_wal_that_keeps_arriving_moves_the_watermark(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    *,
    overdue: str,
    restore_command: str,
    replayed: int,
    received: int,
    expected: tuple[int, bool],
) -> None:
    for kind in ("STREAMED", "RESTORED"):
        monkeypatch.setattr(standby_slot, f"{kind}_TIMEOUT", 0.0 if kind == overdue else 3600.0)
    files, watermark = WalFiles(tmp_path), standby_slot.Watermark()
    config = replace(files.config, restore_command=restore_command)
    dead = Upstream(name="n2", host="127.0.0.1", port=free_port())
    notes = await watermark.update(config, files.status, dead, ArchiveState(watermark=4))
    assert notes == ArchiveState(watermark=4) and watermark.query_failed
    status = replace(files.status, lsn=replayed * SIZE + 40, receive_lsn=received * SIZE + 40)
    notes = await watermark.update(config, status, dead, notes)
    assert (notes.watermark, notes.guessed) == expected and watermark.query_failed


async def test_a_new_standby_without_an_upstream_begins_at_its_own_wal(tmp_path: Path) -> None:
    files = WalFiles(tmp_path)
    notes = await standby_slot.Watermark().update(files.config, files.status, None, ArchiveState())
    assert notes == ArchiveState(watermark=9)


async def test_what_comes_from_the_archive_alone_is_archived(tmp_path: Path) -> None:
    files, watermark = WalFiles(tmp_path), standby_slot.Watermark()
    archive, before = (
        Upstream(name="other", host="", port=0),
        ArchiveState(watermark=4, guessed=True),
    )
    assert await watermark.update(files.config, files.status, archive, before) == ArchiveState(
        watermark=9
    )
    assert not watermark.query_failed
