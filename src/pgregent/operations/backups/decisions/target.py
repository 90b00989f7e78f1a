"""The recovery target, which says where a restore ends.

A new kind of target needs:

- a class here, as a member of `RecoveryTarget`;
- a field and an entry of `_TARGETS` in `restore/request.py`, and an option in `cli/restore.py`;
- a case in `_Planner._locate` of `restore/plan.py`, which finds it with `restore/wal_search.py`;
- a test in tests/operations/backups/restore, a sentence in docs/backup.md, and a regenerated
  docs/commands.md.

The planner turns most targets into an `LsnTarget`. So PostgreSQL gets the `parameters` of a new
kind only with `restore --method`, where the archive cannot be searched first.
"""

from dataclasses import dataclass
from datetime import UTC, datetime

from pgregent.common.utilities.wal_names import format_lsn


@dataclass(frozen=True, slots=True)
class EndOfArchive:
    """The operator has given no target, so all archived WAL is replayed."""

    def __str__(self) -> str:
        return "the end of the archive"

    def parameters(self) -> dict[str, str]:
        return {}


@dataclass(frozen=True, slots=True)
class TimeTarget:
    """The commits up to and including this time are recovered."""

    time: datetime

    def __str__(self) -> str:
        return format_time(self.time)

    def parameters(self) -> dict[str, str]:
        return {"recovery_target_time": str(self), "recovery_target_inclusive": "on"}


@dataclass(frozen=True, slots=True)
class LsnTarget:
    """Recovery stops before the record at this LSN, or after it if the target is inclusive."""

    lsn: int
    inclusive: bool = False

    def __str__(self) -> str:
        return format_lsn(self.lsn)

    def parameters(self) -> dict[str, str]:
        inclusive = "on" if self.inclusive else "off"
        return {"recovery_target_lsn": str(self), "recovery_target_inclusive": inclusive}


@dataclass(frozen=True, slots=True)
class RestorePoint:
    """Recovery stops at a point that pg_create_restore_point() has made."""

    name: str

    def __str__(self) -> str:
        return self.name

    def parameters(self) -> dict[str, str]:
        return {"recovery_target_name": self.name}


LocatedTarget = EndOfArchive | TimeTarget | LsnTarget
"""A target that can be compared with a backup. Any other is first searched for in the WAL."""
RecoveryTarget = LocatedTarget | RestorePoint
"""`str` gives a target as the value of its option. That text is shown to the operator, but also
sent to the agent, so the option's parser must accept it."""


def time_of(target: RecoveryTarget) -> datetime | None:
    return target.time if isinstance(target, TimeTarget) else None


def format_time(time: datetime) -> str:
    """Format a time in UTC, so that PostgreSQL and `restore --time` read it."""
    return time.astimezone(UTC).isoformat(" ").removesuffix(":00")
