"""Reads pg_control, through pg_controldata, and backup_label."""

import contextlib
import re
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.capture import capture
from pgregent.common.utilities.postgresql_versions import SUPPORTED
from pgregent.common.utilities.repeated_work import Attempts
from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable

PAUSES = Backoff(first=0.2, limit=8.0)
"""After pg_controldata has failed, while neither the program's path nor the file changes."""
_LOST = re.compile(r'pg_control"(: read \d+ of| for reading: No such file)')
"""Matches pg_controldata's error about a control file that is truncated or missing."""
_DB_SHUTDOWNED = 1
_DB_SHUTDOWNED_IN_RECOVERY = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class ControlData:
    """The output of pg_controldata. LSNs and sizes are in bytes; 0 if not set."""

    system_identifier: int
    state: str  # "in production", "shut down", "shut down in recovery", …
    timeline: int
    checkpoint_lsn: int
    redo_lsn: int
    min_recovery_end_lsn: int
    min_recovery_end_timeline: int
    wal_segment_size: int
    checksum_version: int
    standby_minimums: Mapping[str, int]
    """The primary's parameters, as last replayed, that a standby must at least match."""
    wal_level: str
    track_commit_timestamp: str
    next_xid: int = 0
    """With its epoch, as pg_current_xact_id() gives it."""
    catalog_version: int = 0

    @property
    def shut_down(self) -> bool:
        """True if the server was stopped cleanly, as a primary or as a standby."""
        return self.state in ("shut down", "shut down in recovery")

    @property
    def newest_timeline(self) -> int:
        """The newest timeline that the data has reached; a standby's checkpoint may be behind."""
        return max(self.timeline, self.min_recovery_end_timeline)


def controldata(bin_dir: Path, data_dir: Path) -> ControlData:
    """Run pg_controldata. Blocks for a few milliseconds, and at most ten seconds.

    Raises Refused (no data directory, corrupt control file), Unavailable("postgres").
    """
    done = capture(bin_dir / "pg_controldata", "-D", str(data_dir.absolute()), timeout=10.0)
    # With a wrong checksum, pg_controldata only warns (on stdout in PostgreSQL 15), prints garbage
    # and exits with 0.
    has_wrong_checksum = "CRC" in done.stdout + done.stderr
    if done.returncode == 0 and not has_wrong_checksum:
        return parse_controldata(done.stdout)
    error = "wrong CRC checksum" if has_wrong_checksum else done.stderr.strip()
    if (has_wrong_checksum or _LOST.search(error)) and _has_same_version(bin_dir, data_dir):
        advice = (
            "the data is damaged: give a standby a fresh copy with `pgregent reinit`; "
            "see docs/repair.md"
        )
    else:
        advice = "check that it is a data directory of this PostgreSQL version"
    message = f"pg_controldata could not read {data_dir}: {error}; {advice}"
    raise Refused(message, "bad_control_file")


def _has_same_version(bin_dir: Path, data_dir: Path) -> bool:
    """Whether the data is of the programs' major version. If not, a sound checksum seems wrong."""
    try:
        major = (data_dir / "PG_VERSION").read_text(errors="replace").strip()
    except OSError:
        return False
    printed = capture(bin_dir / "pg_controldata", "--version", timeout=10.0).stdout
    return re.findall(r"\(PostgreSQL\) (\d+)", printed) == [major]


class ControlFile:
    """Runs pg_controldata only if the control file has changed: a stopped server is polled often
    during a failover, while the new primary may need the same CPUs."""

    def __init__(self) -> None:
        self._last: tuple[bytes, ControlData] | None = None
        self._attempts = Attempts(PAUSES)
        self._attempted = (Path(), b"")

    def read(self, bin_dir: Path, data_dir: Path) -> ControlData:
        """Like `controldata`, but raises only Refused."""
        content = _content(data_dir)
        last = self._last
        if content and last is not None and last[0] == content:
            return last[1]
        if (bin_dir, content) != self._attempted:
            self._attempts.reset()
            self._attempted = bin_dir, content
        if self._attempts.pause_left:
            raise Refused(self._attempts.report)
        try:
            control = controldata(bin_dir, data_dir)
        except (Refused, Unavailable) as error:
            self._attempts.note_failure(error)
            raise Refused(self._attempts.report) from error
        self._attempts.reset()
        self._last = (content, control) if _content(data_dir) == content else None
        return control


def _content(data_dir: Path) -> bytes:
    try:
        return (data_dir / "global" / "pg_control").read_bytes()
    except OSError:
        return b""  # pg_controldata gives the reason.


def read_system_id(control_file: Path) -> int:
    """Return the system identifier in a control file of any version. Raises OSError."""
    return int.from_bytes(control_file.read_bytes()[:8], sys.byteorder)


def system_id_of(data_dir: Path) -> int | None:
    """Return the system identifier of a data directory; None if it cannot be read."""
    with contextlib.suppress(OSError):
        return read_system_id(data_dir / "global" / "pg_control")
    return None


def is_shut_down(data_dir: Path, *, or_in_recovery: bool = False) -> bool:
    """True if the control file of any version has the state "shut down". Checks no checksum."""
    state = int.from_bytes(_content(data_dir)[16:20], sys.byteorder)
    return state == _DB_SHUTDOWNED or (or_in_recovery and state == _DB_SHUTDOWNED_IN_RECOVERY)


def parse_controldata(text: str) -> ControlData:
    """Parse pg_controldata's output in the C locale. Raises Refused."""
    lines = (line.split(":", 1) for line in text.splitlines() if ":" in line)
    fields = {label.strip(): value.strip() for label, value in lines}
    try:
        epoch, xid = map(int, fields["Latest checkpoint's NextXID"].split(":"))
        return ControlData(
            system_identifier=int(fields["Database system identifier"]),
            state=fields["Database cluster state"],
            timeline=int(fields["Latest checkpoint's TimeLineID"]),
            checkpoint_lsn=parse_lsn(fields["Latest checkpoint location"]),
            redo_lsn=parse_lsn(fields["Latest checkpoint's REDO location"]),
            min_recovery_end_lsn=parse_lsn(fields["Minimum recovery ending location"]),
            min_recovery_end_timeline=int(fields["Min recovery ending loc's timeline"]),
            wal_segment_size=int(fields["Bytes per WAL segment"]),
            checksum_version=int(fields["Data page checksum version"]),
            standby_minimums={
                "max_connections": int(fields["max_connections setting"]),
                "max_worker_processes": int(fields["max_worker_processes setting"]),
                "max_wal_senders": int(fields["max_wal_senders setting"]),
                "max_prepared_transactions": int(fields["max_prepared_xacts setting"]),
                "max_locks_per_transaction": int(fields["max_locks_per_xact setting"]),
            },
            wal_level=fields["wal_level setting"],
            track_commit_timestamp=fields["track_commit_timestamp setting"],
            next_xid=epoch << 32 | xid,
            catalog_version=int(fields["Catalog version number"]),
        )
    except (KeyError, ValueError) as error:
        reason = f"could not parse pg_controldata output at {error}; expected {SUPPORTED}"
        raise Refused(reason, "bad_control_file") from error


def backup_start(data_dir: Path) -> tuple[int, int]:
    """Return the LSN and timeline at which backup_label has recovery start. Raises Refused."""
    label = data_dir / "backup_label"
    with file_errors(f"could not read {label}"):
        start = re.search(r"START WAL LOCATION: (\S+) \(file ([0-9A-F]{8})", label.read_text())
    if start is None:
        raise Refused(f"{label} has no START WAL LOCATION")
    return parse_lsn(start[1]), int(start[2], 16)
