"""Writes WAL segments in parts, since one can be 1 GB, and installs them in pg_wal."""

import contextlib
import os
import shutil
from functools import partial
from pathlib import Path
from typing import BinaryIO

from pgregent.common.utilities.atomic_files import (
    Owner,
    create_file,
    file_errors,
    fsync_dir,
    temporary_path,
    write_file,
)
from pgregent.common.utilities.wal_names import segment_number, timeline_of
from pgregent.postgres.wal.intact_records import repairs
from pgregent.postgres.wal.layout import CHUNK, check_segment, page_header
from pgregent.postgres.wal.records import WalFiles

MAX_PART = 16 << 20
"""The most bytes of a segment to request from another server or agent at once."""
SLOWEST_RATE = 4 << 20
"""The minimum bytes per second expected of any disk, network or archive."""


def extra_time(segment_size: int) -> float:
    """Return the seconds to add to a timeout that is sized for 16 MB segments."""
    return max(0, segment_size - MAX_PART) / SLOWEST_RATE


def install_segment(
    source: Path, path: Path, owner: Owner | None, system_id: int | None, *, archived: bool = False
) -> None:
    """Check that `source` is the complete segment that `path` names, of the cluster `system_id`
    (None: any), and rename it to `path` durably. Names with a suffix, such as .history, are not
    checked. An intact record in `path` is never replaced by a damaged one. `archived`: the archive
    has the segment, so mark it .done. Raises Refused."""
    done = path.parent / "archive_status" / f"{path.name}.done"
    with file_errors(f"could not install {path}"), _open_writable(source) as new:
        if not path.suffix:
            header = check_segment(new, path.name, system_id)
            with contextlib.suppress(FileNotFoundError), path.open("rb") as old:
                keep_intact_records(new, old, path, header.segment_size)
        if archived and done.parent.is_dir():
            write_file(done, b"", owner, durably=False)
        os.fsync(new.fileno())
        # Overwrite the old file, too. A walsender keeps reading the file that it has open, and
        # would send a cascading standby whatever follows the old end of WAL.
        with contextlib.suppress(FileNotFoundError), path.open("r+b") as old:
            new.seek(0)
            shutil.copyfileobj(new, old)
        source.replace(path)
        fsync_dir(path.parent)


def _open_writable(path: Path) -> BinaryIO:
    if not os.access(path, os.W_OK):  # cp keeps the mode of a file in a read-only archive.
        path.chmod(0o600)
    return path.open("r+b")


def keep_intact_records(
    new: BinaryIO, old: BinaryIO, path: Path, size: int, fork: int | None = None
) -> None:
    """Copy the records that are damaged in `new` from `old`, if they are intact there. Both are
    copies of the segment `path`, of `size` bytes, at least up to LSN `fork`. Raises OSError."""
    start = segment_number(path.name, size) * size
    ours = page_header(new, 0)
    theirs = page_header(old, 0)
    if ours.address == theirs.address and ours.timeline != theirs.timeline:
        return  # PostgreSQL recycles the segments behind a fork, also under their own numbers.
    with WalFiles(
        data_dir=path.parent.parent, timeline=timeline_of(path.name), size=size
    ) as neighbors:

        def read(file: BinaryIO, lsn: int, length: int) -> bytes:
            if not start <= lsn < start + size:
                return neighbors.read(lsn, length)
            file.seek(lsn - start)
            return file.read(length)

        end = start + min(size, old.seek(0, os.SEEK_END))
        end = min(end, fork or end)
        for lsn, intact in repairs(partial(read, new), partial(read, old), start, end, size):
            new.seek(lsn - start)
            new.write(intact)
    new.flush()


def extend_segment(path: Path, offset: int, data: bytes, size: int) -> None:
    """Write `data` durably at `offset` of the segment `path`, where its WAL ends. Intact records
    can follow a damaged one, and are never replaced by damaged ones. Raises Refused."""
    start = segment_number(path.name, size) * size + offset
    new = bytearray(data)
    end = start + len(data)
    with (
        file_errors(f"could not write {path}"),
        path.open("r+b") as segment,
        WalFiles(data_dir=path.parent.parent, timeline=timeline_of(path.name), size=size) as old,
    ):

        def read(lsn: int, length: int) -> bytes:
            found = old.read(lsn, length)
            first = max(lsn, start)
            last = min(lsn + length, end)
            if first >= last:
                return found
            return found[: first - lsn] + data[first - start : last - start] + found[last - lsn :]

        for lsn, intact in repairs(read, old.read, start, end, size):
            new[lsn - start : lsn - start + len(intact)] = intact
        segment.seek(offset)
        segment.write(new)
        segment.flush()
        os.fdatasync(segment.fileno())


class NewSegment:
    """A temporary file that `install` renames to `path`. Leaving the `with` block before that
    changes nothing. All methods block, and raise Refused."""

    def __init__(self, path: Path, owner: Owner | None) -> None:
        self._path = path
        self._owner = owner
        self._failure = f"could not write {path}"
        self._temporary = temporary_path(path)
        with file_errors(self._failure):
            self._temporary.unlink(missing_ok=True)
            self._file = create_file(self._temporary, owner)

    def __enter__(self) -> NewSegment:
        return self

    def __exit__(self, *_: object) -> None:
        if not self._file.closed:
            with contextlib.suppress(OSError), self._file:
                self._temporary.unlink()

    def write(self, offset: int, data: bytes) -> None:
        with file_errors(self._failure):
            self._file.seek(offset)
            self._file.write(data)

    def copy(self, source: Path | int, length: int) -> None:
        """Copy the first `length` bytes of a file, or of a descriptor, which stays open."""
        is_path = isinstance(source, Path)
        with file_errors(self._failure), open(source, "rb", closefd=is_path) as file:
            for start in range(0, length, CHUNK):
                self.write(start, file.read(min(CHUNK, length - start)))

    def install(self, size: int, system_id: int | None, *, archived: bool = False) -> None:
        """Pad the file with zeros to `size` bytes, and pass it to `install_segment`."""
        with file_errors(self._failure):
            for start in range(self._file.seek(0, os.SEEK_END), size, CHUNK):
                self._file.write(bytes(min(CHUNK, size - start)))
            self._file.flush()
            os.fsync(self._file.fileno())
            install_segment(self._temporary, self._path, self._owner, system_id, archived=archived)
            self._file.close()
