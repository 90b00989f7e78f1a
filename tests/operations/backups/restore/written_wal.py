"""Writes WAL, archives and backups by hand, so that each record has an exact LSN and time.

The real pg_waldump reads this WAL, and the real repository lists it. No server can replay it.
"""

import copy
import json
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

from pgregent.common.utilities.postgresql_versions import MAJORS
from pgregent.common.utilities.timeline_history import history_name, with_takeover
from pgregent.common.utilities.wal_names import format_lsn, segment_name
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.route import Backup
from pgregent.operations.backups.repositories.base_backups import BaseBackups
from pgregent.operations.backups.restore.archive import Archive
from pgregent.operations.backups.restore.wal_search import WalSearch
from pgregent.postgres.pgbackrest.programs import scratch_dir
from pgregent.postgres.wal.intact_records import crc32c
from tests.operations.backups.decisions.facts import minute
from tests.operations.backups.restore.files import set_system_id, write

MAJOR = 18
SIZE = 1 << 20
PAGE = 8192
_XLOG, _TRANSACTION, _TABLESPACE = 0, 1, 5
_LONG_DATA = 254


class Wal:
    """One timeline's WAL, from segment 1 on. A method that adds a record returns its LSN, and
    takes a time as a number of minutes. The archive is `root/archive`."""

    def __init__(self, root: Path, system_id: int = 1, major: int = MAJOR) -> None:
        self.root = root
        self.system_id = system_id
        self.timeline = 1
        self.end = SIZE
        self._major = major
        self._history = b""
        self._previous = 0
        self._segments: dict[int, bytearray] = {}

    def commit(self, at: float) -> int:
        return self._add(_TRANSACTION, 0x00, _timestamp(at))

    def roll_back(self, at: float) -> int:
        return self._add(_TRANSACTION, 0x20, _timestamp(at))

    def restore_point(self, name: str) -> int:
        return self._add(_XLOG, 0x70, _timestamp(0) + name.encode().ljust(64, b"\0"))

    def create_tablespace(self, location: object) -> int:
        return self._add(_TABLESPACE, 0x00, struct.pack("=I", 20000) + f"{location}\0".encode())

    def filler(self, length: int = 32) -> int:
        """Add a record without a meaning, which has this total length."""
        return self._add(_XLOG, 0x20, bytes(length - 29))

    def fill_segment(self, *, leaving: int) -> None:
        until = (self.end // SIZE + 1) * SIZE - leaving
        while self.end < until:
            self._begin_page(0)
            self.filler(min(until, (self.end // PAGE + 1) * PAGE) - self.end)

    def switch(self) -> int:
        lsn = self._add(_XLOG, 0x40, b"")
        self.end += -self.end % SIZE
        return lsn

    def fork(self, timeline: int, *, restored_at: float | None = None) -> Wal:
        """Return a timeline that leaves this one here: by a failover, or by a restore."""
        new = copy.deepcopy(self)
        new.timeline = timeline
        new._history += f"{self.timeline}\t{format_lsn(self.end)}\tno recovery target\n".encode()
        if restored_at is not None:
            new._history = with_takeover(new._history, timeline, minute(restored_at))
        new._segments = {n: data for n, data in new._segments.items() if n == self.end // SIZE}
        return new

    def path(self, number: int, suffix: str = "") -> Path:
        name = segment_name(self.timeline, number, SIZE) + suffix
        return self.root / "archive" / str(self.system_id) / name

    def archive(self, *, partial: bool = False) -> None:
        """Archive the history and the complete segments. With `partial`, also the last one."""
        folder = self.path(0).parent
        folder.mkdir(parents=True, exist_ok=True)
        if self._history:
            (folder / history_name(self.timeline)).write_bytes(self._history)
        for number, data in self._segments.items():
            if number < self.end // SIZE:
                self.path(number).write_bytes(data)
            elif partial:
                self.path(number, ".partial").write_bytes(data)

    def archive_all(self) -> None:
        self.switch()
        self.archive()

    def damage(self, lsn: int, count: int = 24) -> None:
        """Overwrite archived WAL with zeros."""
        with self.path(lsn // SIZE).open("r+b") as file:
            file.seek(lsn % SIZE)
            file.write(bytes(count))

    def back_up(self, name: str, at: float, *, start: int = 0) -> int:
        """Describe a backup without WAL in `root/backups`, and return the LSN at which it ends."""
        first = self.filler()
        time = f"{minute(at):%Y-%m-%d %H:%M:%S} GMT"
        file = {"Path": "base/1/1", "Size": 1000, "Last-Modified": time}
        lsns = {"Start-LSN": format_lsn(start or first), "End-LSN": format_lsn(self.end)}
        manifest = f"{json.dumps(file)}\n{json.dumps({'Timeline': self.timeline, **lsns})}\n"
        files = {"backup_manifest": manifest, "backup_label": ""}
        set_system_id(write(self.root / "backups" / name, files), self.system_id)
        return self.end

    def follow(self, data_dir: Path) -> None:
        """Make `data_dir` that of a member on this timeline."""
        set_system_id(data_dir, self.system_id)
        (data_dir / "pg_wal").mkdir(exist_ok=True)
        if self._history:
            (data_dir / "pg_wal" / history_name(self.timeline)).write_bytes(self._history)

    @asynccontextmanager
    async def opened(self, config: ServerConfig) -> AsyncIterator[tuple[Archive, WalSearch, Path]]:
        """Yield the archive as it is now, a search in it, and their temporary directory."""
        sample = Backup(
            label="",
            system_id=self.system_id,
            major=self._major,
            segment_size=SIZE,
            timeline=1,
            start_lsn=SIZE,
            end_lsn=SIZE,
            time=minute(0),
            size=0,
        )
        async with scratch_dir(config) as scratch:
            repository = BaseBackups(config, scratch, [], str(self.root / "archive"))
            archive = await Archive.read(repository, sample, scratch)
            yield archive, WalSearch(config, archive, scratch, lambda _: None), scratch

    def _add(self, manager: int, info: int, data: bytes) -> int:
        body = struct.pack("=BI", _LONG_DATA, len(data)) + data if data else b""
        header = struct.pack("=IIQBB2x", 24 + len(body), 0, self._previous, info, manager)
        rest = header + struct.pack("=I", crc32c(body + header)) + body
        self._begin_page(0)
        self._previous = self.end
        while rest:
            self._begin_page(len(rest))
            room = PAGE - self.end % PAGE
            self._write(rest[:room])
            rest = rest[room:]
        self.end += -self.end % 8
        return self._previous

    def _begin_page(self, continued: int) -> None:
        if self.end % PAGE:
            return
        is_first = self.end % SIZE == 0
        magic = MAJORS[self._major].wal_magic
        flags = bool(continued) | is_first << 1
        self._write(struct.pack("=HHIQI4x", magic, flags, self.timeline, self.end, continued))
        if is_first:
            self._write(struct.pack("=QII", self.system_id, SIZE, PAGE))

    def _write(self, data: bytes) -> None:
        number, offset = divmod(self.end, SIZE)
        if number not in self._segments:
            self._segments[number] = bytearray(SIZE)
        self._segments[number][offset : offset + len(data)] = data
        self.end += len(data)


def _timestamp(at: float) -> bytes:
    since = minute(at) - datetime(2000, 1, 1, tzinfo=UTC)
    return struct.pack("=q", since // timedelta(microseconds=1))
