"""Tests that a member's state is on disk when a save returns, with nothing written after the
sync."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation
from pgregent.member.agent.state_file import SLOTS, StateFile

MEMBER = Durable(incarnation=Incarnation(name="n1", id="abcd"))


@pytest.fixture
def synced(monkeypatch: pytest.MonkeyPatch) -> dict[int, bytes]:
    """By inode, what was in each file when it was synced last; of a directory, its files' names."""
    found: dict[int, bytes] = {}

    def noting(name: str) -> None:
        sync = getattr(os, name)

        def noted(fd: int) -> None:
            sync(fd)
            path = Path(os.readlink(f"/proc/self/fd/{fd}"))
            is_dir = path.is_dir()
            found[path.stat().st_ino] = (
                b" ".join(sorted(map(os.fsencode, os.listdir(path))))
                if (is_dir)
                else path.read_bytes()
            )

        monkeypatch.setattr(os, name, noted)

    noting("fsync")
    noting("fdatasync")
    return found


def test_a_save_is_on_disk_when_it_returns(tmp_path: Path, synced: dict[int, bytes]) -> None:
    store = StateFile(tmp_path)
    for term in range(1, 5):
        store.save(replace(MEMBER, promoted=term))
        written = {slot: (tmp_path / slot) for slot in SLOTS if (tmp_path / slot).exists()}
        for slot, path in written.items():
            on_disk = synced.get(path.stat().st_ino)
            assert on_disk == path.read_bytes(), f"{slot} was not synced after its write"
        names = synced.get(tmp_path.stat().st_ino, b"").decode().split()
        assert names == sorted(written), "the directory was not synced after a file was made in it"
