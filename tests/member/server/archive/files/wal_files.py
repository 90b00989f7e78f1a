"""A member's pg_wal and its archive, with real commands but without a server."""

import struct
import subprocess
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.timeline_history import history_name
from pgregent.common.utilities.wal_names import format_lsn, segment_name
from pgregent.member.server.archive import saved_state
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.saved import incidents
from pgregent.postgres.datadir import archive_status
from pgregent.postgres.queries.archive import Status
from pgregent.postgres.wal.control_file import ControlData
from tests.operations.backups.restore.files import member_in
from tests.rigs.postgresql.segments import fake_data_dir

SIZE = 1 << 20
SYSTEM_ID = 7
COPY = "cp %p {0}/%f"
OPAQUE = "cat %p > {0}/%f"
"""The agent cannot derive a restore_command from it."""


class WalFiles:
    """The member is a primary on timeline 1, whose WAL ends in segment 9."""

    def __init__(self, folder: Path, command: str = COPY) -> None:
        self.config = member_in(folder)
        self.wal, self.archive = self.config.data_dir / "pg_wal", folder / "archive"
        (self.wal / "archive_status").mkdir(parents=True)
        fake_data_dir(self.config.data_dir, SIZE)
        self.archive.mkdir()
        self.faults = folder / "faults"
        self.faults.mkdir()
        works = f"test ! -e {self.faults}/down -a ! -e {self.faults}/%f"
        self.status = Status(
            system_id=SYSTEM_ID,
            mode="on",
            command=f"{works} && {command.format(self.archive)}",
            timeline=1,
            lsn=9 * SIZE + 40,
            receive_lsn=0,
            archived_count=0,
            last_archived="",
            archived_recently=False,
            failing_on="",
            slot_lsn=None,
            free_slots=10,
            segment_size=SIZE,
        )

    def segments(self, *numbers: int, timeline: int = 1, ready: bool = False) -> list[str]:
        """Write segments that are marked .ready, or else .done as on a standby."""
        names = [segment_name(timeline, number, SIZE) for number in numbers]
        for number, name in zip(numbers, names, strict=True):
            fields = (0xD110, 2, timeline, number * SIZE, 0, SYSTEM_ID, SIZE, 8192)
            (self.wal / name).write_bytes(struct.pack("=HHIQI4xQII", *fields).ljust(SIZE, b"\0"))
            (archive_status.mark_ready if ready else archive_status.mark_done)(self.config, name)
        return names

    def promote(self, timeline: int, forks: dict[int, int]) -> str:
        """Begin a timeline, whose ancestors end within these segments. Return its history file."""
        lines = (f"{n}\t{format_lsn(at * SIZE + 400)}\tfailover\n" for n, at in forks.items())
        name = history_name(timeline)
        (self.wal / name).write_text("".join(lines))
        archive_status.mark_ready(self.config, name)
        self.status = replace(self.status, timeline=timeline)
        return name

    def refuse(self, *names: str) -> None:
        """Make archive_command fail for these files alone; for all, if one of them is "down"."""
        for fault in self.faults.iterdir():
            fault.unlink()
        for name in names:
            (self.faults / name).touch()

    def run_archiver(self) -> None:
        """Archive in PostgreSQL's order, up to the first failure, and count as it does."""
        for name in self.ready():
            command = self.status.command.replace("%p", f"pg_wal/{name}").replace("%f", name)
            if subprocess.call(["sh", "-c", command], cwd=self.config.data_dir):
                self.status = replace(self.status, failing_on=name)
                return
            archive_status.mark_done(self.config, name)
            self.status = replace(
                self.status,
                archived_count=self.status.archived_count + 1,
                last_archived=name,
                archived_recently=True,
                failing_on="",
            )

    def control(self, state: str) -> ControlData:
        """Return what pg_controldata would show."""
        return ControlData(
            system_identifier=SYSTEM_ID,
            state=state,
            timeline=self.status.timeline,
            checkpoint_lsn=self.status.lsn,
            redo_lsn=self.status.lsn,
            min_recovery_end_lsn=0,
            min_recovery_end_timeline=0,
            wal_segment_size=SIZE,
            checksum_version=1,
            standby_minimums={},
            wal_level="replica",
            track_commit_timestamp="off",
        )

    def remember(self, **notes: int) -> None:
        saved_state.write(
            self.config.state_dir, replace(ArchiveState(system_id=SYSTEM_ID), **notes)
        )

    def remembered(self) -> ArchiveState:
        return saved_state.read(self.config.state_dir)

    def ready(self) -> list[str]:
        return archive_status.ready_files(self.config)

    def archived(self) -> set[str]:
        return {file.name for file in self.archive.iterdir()}

    def incidents(self) -> list[str]:
        return [problem.text for problem in incidents.current(self.config.state_dir)]
