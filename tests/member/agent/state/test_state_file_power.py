"""Tests that a member's saved state survives a failed sync, an agent restart, and then a power
cut."""

import errno
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation
from pgregent.member.agent.state_file import StateFile

MEMBER = Durable(incarnation=Incarnation(name="n1", id="abcd"))
TORN = 40
"""So many bytes of a write are on the disk when the power fails in the middle of it."""


class PowerCut(Exception):
    """Nothing runs any more."""


class Disk:
    """The disk below one folder: it has what was synced, whatever the page cache shows.

    A sync that fails leaves the page cache as it is, and marks it as synced: the next sync writes
    nothing of it (Linux since 4.13).
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.content: dict[int, bytes] = {}
        self.names: dict[str, int] = {}
        self.lost: dict[int, bytes] = {}
        self.next: Exception | None = None

    def sync(self, fd: int) -> None:
        """As fsync and fdatasync."""
        path, inode = Path(os.readlink(f"/proc/self/fd/{fd}")), os.fstat(fd).st_ino
        shown = None if path.is_dir() else path.read_bytes()
        failure, self.next = self.next, None
        if isinstance(failure, PowerCut) and shown is not None:
            # A part of what was written is on the disk.
            self.content[inode] = shown[:TORN] + self.content.get(inode, b"")[TORN:]
        if failure is not None:
            self.lost[inode] = shown or b""
            raise failure
        if shown is None:
            self.names = {p.name: p.stat().st_ino for p in path.iterdir()}
        elif self.lost.get(inode) != shown:
            self.content[inode] = shown

    def start_again(self) -> None:
        """The machine is up again, and shows what is on its disk."""
        for path in self.folder.iterdir():
            path.unlink()
        for name, inode in self.names.items():
            (self.folder / name).write_bytes(self.content.get(inode, b""))


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Disk]:
    made = Disk(tmp_path)
    monkeypatch.setattr(os, "fsync", made.sync)
    monkeypatch.setattr(os, "fdatasync", made.sync)
    yield made


@pytest.mark.parametrize("saves", [1, 2, 3, 4])
def test_a_power_cut_after_a_failed_sync_forgets_no_promise(disk: Disk, saves: int) -> None:
    store = StateFile(disk.folder)
    for term in range(1, saves + 1):
        store.save(replace(MEMBER, promoted=term))
    disk.next = OSError(errno.EIO, "Input/output error")
    with pytest.raises(OSError, match="Input/output error"):
        store.save(replace(MEMBER, promoted=saves + 1))
    following = StateFile(disk.folder)
    following.load("n1")
    disk.next = PowerCut()
    with pytest.raises(PowerCut):
        following.save(replace(MEMBER, promoted=saves + 2))
    disk.start_again()
    assert StateFile(disk.folder).load("n1").promoted >= saves


def test_saves_after_a_failed_sync_are_on_disk(disk: Disk) -> None:
    store = StateFile(disk.folder)
    for term in (1, 2):
        store.save(replace(MEMBER, promoted=term))
    disk.next = OSError(errno.EIO, "Input/output error")
    with pytest.raises(OSError, match="Input/output error"):
        store.save(replace(MEMBER, promoted=3))
    for term in range(4, 8):
        following = StateFile(disk.folder)
        following.load("n1")
        following.save(replace(MEMBER, promoted=term))
        disk.start_again()
        assert StateFile(disk.folder).load("n1").promoted == term
