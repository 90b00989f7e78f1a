"""Provides a standby and its upstream at exact WAL positions, which real servers cannot be made to
hold. Their answers to queries are scripted. The WAL files, the archive and restore_command are
real."""

import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities import asyncio_tasks
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.timeline_history import history_name
from pgregent.common.utilities.wal_names import segment_name, segment_number
from pgregent.core.errors import Unavailable
from pgregent.core.types.register import Position
from pgregent.member.server.monitor import end_of_wal
from pgregent.member.server.server_config import ServerConfig, UpstreamCluster
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.queries import wal as wal_queries
from pgregent.postgres.queries.status import PgStatus, Walreceiver
from tests.member.server.storage import layout
from tests.operations.backups.restore.written_wal import SIZE, Wal
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.segments import fake_data_dir

SOURCE = Upstream(name="n1", host="n1", port=5432)
FILES = FileRunner("files")


def names(timeline: int, *numbers: int) -> list[str]:
    return [segment_name(timeline, number, SIZE) for number in numbers]


def extend(wal: Wal, to_segment: int) -> Wal:
    """Fill the segments before this one, and give that one a record."""
    while wal.filler() // SIZE < to_segment:
        wal.switch()
    return wal


def files_of(wal: Wal) -> dict[str, bytes]:
    files = {wal.path(number).name: bytes(data) for number, data in wal._segments.items()}
    return files | ({history_name(wal.timeline): wal._history} if wal._history else {})


def streaming(timeline: int = 1, host: str = "n1") -> Walreceiver:
    return Walreceiver(
        pid=1,
        status="streaming",
        sender_host=host,
        sender_port=5432,
        received_timeline=timeline,
        sender_end=0,
    )


@dataclass
class Server:
    """A server, and a connection to it."""

    lsn: int = 0
    timeline: int = 1
    in_recovery: bool = False
    system_id: int = 1
    receiver: Walreceiver | None = None
    files: dict[str, bytes] = field(default_factory=dict[str, bytes])
    first_kept: int = 0
    """It has removed the segments before this one."""
    is_down: bool = False

    def take(self, wal: Wal) -> None:
        self.lsn, self.timeline = wal.end, wal.timeline
        self.files |= files_of(wal)

    async def observe(self, **_: object) -> PgStatus:
        return PgStatus(
            version=180000,
            system_identifier=self.system_id,
            started_at=0.0,
            in_recovery=self.in_recovery,
            timeline=self.timeline,
            insert_lsn=0,
            flush_lsn=0 if self.in_recovery else self.lsn,
            receive_lsn=0,
            replay_lsn=self.lsn if self.in_recovery else 0,
            replay_paused=False,
            synchronous_standby_names="",
            walreceiver=self.receiver,
            walsenders=(),
            replayed_at=0.0,
            wal_segment_size=SIZE,
        )

    async def read_wal(self, name: str, start: int, length: int, **_: object) -> bytes:
        return self.files.get(name, b"")[start : start + length]

    async def has_wal(self, lsn: int) -> bool:
        return self.first_kept <= (lsn - 1) // SIZE <= (self.lsn - 1) // SIZE

    @asynccontextmanager
    async def connection(self, **_: object) -> AsyncGenerator[Any]:
        if self.is_down:
            raise Unavailable("postgres", "it is down")
        yield self


class Standby(Server):
    """The member's server, and its observer. It replays each restored segment at once, except for
    the last `unreplayed` bytes. The clock stands still, unless replay is `busy` or `is_stuck`."""

    def __init__(self, root: Path) -> None:
        super().__init__(in_recovery=True)
        config = layout.member(root)
        fake_data_dir(config.data_dir, SIZE)
        self.pg_wal = config.data_dir / "pg_wal"
        for file in self.pg_wal.iterdir():
            file.unlink()
        (self.pg_wal / "archive_status").mkdir()
        config.state_dir.mkdir(exist_ok=True)
        self.copy = f"cp {root}/archive/1/%f %p"
        self.config = replace(config, restore_command=self.copy)
        self.control = SimpleNamespace(
            system_identifier=1,
            newest_timeline=1,
            wal_segment_size=SIZE,
            min_recovery_end_lsn=0,
            checkpoint_lsn=1 << 60,
            redo_lsn=0,
        )
        self.now = 100.0
        self.unreplayed = 0
        self.busy = 0
        """For so many checks, replay advances without waiting for WAL."""
        self.is_stuck = False
        self.starting = True
        self.postmaster: int | None = 1
        self.restored_lsn, self.restored_segment = 0, ""
        self.locked_wal_end: Position | None = None
        self.is_locked_out = False

    def configure(self, **changes: Any) -> None:
        self.config = config_with(self.config, **changes)

    def join_standby_cluster(self) -> None:
        self.configure(upstream_cluster=UpstreamCluster(host="n1", port="5432", slot=""))

    def take(self, wal: Wal) -> None:
        self.lsn, self.timeline = wal.end, wal.timeline
        for name, content in files_of(wal).items():
            (self.pg_wal / name).write_bytes(content)

    @property
    def restored(self) -> list[str]:
        return sorted(path.stem for path in self.pg_wal.glob("archive_status/*.done"))

    @property
    def histories(self) -> list[int]:
        return sorted(int(path.stem, 16) for path in self.pg_wal.glob("*.history"))

    @property
    def awaited_segment(self) -> int:
        restored = (segment_number(name, SIZE) + 1 for name in self.restored)
        return max(restored, default=self.lsn // SIZE)

    def is_starting(self) -> bool:
        return self.starting

    async def is_waiting_for_wal(self) -> bool:
        if not (self.busy or self.is_stuck):
            self.lsn = max(self.lsn, self.awaited_segment * SIZE - self.unreplayed)
            return True
        self.now += 4
        if self.busy:
            self.busy -= 1
            self.lsn += 8
        return False

    async def wal_end(self, *_: object, **__: object) -> Position | None:
        return Position(self.timeline, self.lsn) if await self.is_waiting_for_wal() else None


class Site:
    """`primary` writes `wal`, which has one record in segment 1 so far. `standby` has that too."""

    def __init__(self, root: Path, patch: pytest.MonkeyPatch) -> None:
        self.wal = extend(Wal(root), 1)
        self.primary = Server()
        self.standby: Any = Standby(root)
        self.hosts = {"n1": self.primary}
        for server in (self.primary, self.standby):
            server.take(self.wal)
        standby = self.standby
        patch.setattr(status_queries, "observe", Server.observe)
        patch.setattr(status_queries, "is_waiting_for_wal", Standby.is_waiting_for_wal)
        patch.setattr(wal_queries, "read_wal", Server.read_wal)
        patch.setattr(wal_queries, "has_wal", Server.has_wal)
        patch.setattr(end_of_wal, "awaited_segment", lambda *_: standby.awaited_segment)
        patch.setattr(ServerConfig, "control_data", lambda _: standby.control)
        patch.setattr(
            ServerConfig, "remote_session", lambda _, to: self.hosts[to.host].connection()
        )
        clock = SimpleNamespace(
            monotonic=lambda: standby.now,
            clock_gettime=lambda _: standby.now,
            CLOCK_BOOTTIME=time.CLOCK_BOOTTIME,
        )
        patch.setattr(asyncio_tasks, "time", clock)

    def write(self, to_segment: int, *, first_kept: int = 0) -> None:
        """Let the primary write up to this segment, and archive those before it."""
        extend(self.wal, to_segment).archive()
        self.primary.take(self.wal)
        self.primary.first_kept = first_kept

    def fail_over(self, timeline: int) -> Wal:
        """Continue on a new timeline, and return the old one."""
        old, self.wal = self.wal, self.wal.fork(timeline)
        self.write(self.wal.end // SIZE)
        return old
