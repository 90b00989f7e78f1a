"""Checks that what a piece of code has written would survive a loss of power."""

import os
from collections.abc import Callable, Generator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

_Content = bytes | dict[str, int]
"""A file's bytes, or the inode of each entry of a directory."""


@contextmanager
def all_synced(root: Path, *ignored: str) -> Generator[None]:
    """The block has to sync each file below `root` that it writes, and the directory of each entry
    that it creates or renames. Paths that match one of the patterns `ignored` are exempt."""
    on_disk = {path.stat().st_ino: _content(path) for path in _below(root)}

    def noting(sync: Callable[[int], None], fd: int) -> None:
        sync(fd)
        on_disk[os.fstat(fd).st_ino] = _content(Path(f"/proc/self/fd/{fd}"))

    with pytest.MonkeyPatch.context() as patch:
        for name in ("fsync", "fdatasync"):
            patch.setattr(os, name, partial(noting, getattr(os, name)))
        yield
    lost: list[Path] = []
    for path in _below(root):
        now, synced = _content(path), on_disk.get(path.stat().st_ino)
        if isinstance(now, dict):
            entries = synced if isinstance(synced, dict) else {}
            lost += (path / name for name, inode in now.items() if entries.get(name) != inode)
        elif now and now != synced:
            lost.append(path)
    lost = [path for path in lost if not any(map(path.match, ignored))]
    assert not lost, f"a loss of power could undo {', '.join(map(str, lost))}"


def _below(root: Path) -> list[Path]:
    found = (path for path in root.rglob("*") if path.is_file() or path.is_dir())
    return [root, *(path for path in found if not path.is_symlink())]


def _content(path: Path) -> _Content:
    if path.is_dir():
        return {entry.name: entry.lstat().st_ino for entry in path.iterdir()}
    return path.read_bytes()
