"""Judges whether the parts of a server's storage, pg_wal and the tablespaces, are in place.

PostgreSQL does not check that. WAL replay creates whatever files it misses, so a standby fills an
empty mount point, and its tables silently lack those changes once the disk is back.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from pgregent.core.types.observation import Problem, Storage, StorageCondition
from pgregent.core.types.problem_kinds import STORAGE_INCOMPLETE, STORAGE_MISSING


class Content(Enum):
    """What a part's location holds."""

    NO_LOCATION = auto()
    NO_DIRECTORY = auto()
    """The location exists, but lacks the tablespace's directory, or the WAL."""
    EMPTY = auto()
    """The tablespace's directory is empty."""
    NO_DATA = auto()
    """The tablespace has no files but temporary ones."""
    DATA = auto()


class Marker(Enum):
    """The state of the file by which the agent recognizes the disk that the server last used."""

    NOT_EXPECTED = auto()
    CURRENT = auto()
    OUTDATED = auto()
    """The disk and the data directory are from different times, as after a snapshot's restore."""
    ABSENT = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """What was found at the location of pg_wal or of one tablespace."""

    location: str
    is_wal: bool
    content: Content
    marker: Marker
    had_data: bool
    """Whether the part held more than temporary files when it was last seen, or may have."""
    doubt: StorageCondition | None = None
    """INCOMPLETE or DOUBTFUL if the server has run without this part."""
    error: str = ""
    """Why the location cannot be read, or its disk is known not to be mounted."""
    lost_marker: str = ""
    """The name of the marker's file that the location lacks."""
    marked_below: str = ""
    """A subdirectory of the location that has the current marker instead."""

    @property
    def name(self) -> str:
        return f"{'pg_wal' if self.is_wal else 'the tablespace'} in {self.location}"


def why_missing(part: Part) -> str:
    """Why the part is not in place; empty if it is. A tablespace with only temporary files may be
    wiped at each boot."""
    if part.error:
        return part.error
    if part.marked_below:
        return f"its files are in {part.marked_below}, so the link has to point there"
    if part.had_data and part.content is Content.NO_LOCATION:
        return "the directory does not exist"
    # DROP DATABASE can empty a tablespace.
    is_emptied = part.content is Content.EMPTY and part.marker is not Marker.CURRENT
    if part.had_data and (part.content is Content.NO_DIRECTORY or is_emptied):
        return "its files are not there"
    has_data = part.had_data or part.content is Content.DATA
    if not has_data or part.marker in (Marker.CURRENT, Marker.NOT_EXPECTED):
        return ""
    if part.marker is Marker.OUTDATED:
        return "its files are not from the same time as the data directory"
    return (
        f"it lacks the marker file {part.lost_marker}, so it may be another disk than PostgreSQL "
        "last used (if it is the right one, see `pgregent disks --trust`)"
    )


def may_have_written_elsewhere(part: Part, *, as_primary: bool) -> bool:
    """Whether a running server can have put changes where the part's disk should have been. Nothing
    can be written through a dangling link, and a primary creates no tablespace's directory."""
    is_away = part.marker is not Marker.CURRENT and why_missing(part)
    if not is_away or part.content is Content.NO_LOCATION:
        return False
    return part.is_wal or not as_primary or part.content is not Content.NO_DIRECTORY


def judge_parts(parts: Sequence[Part]) -> Storage | None:
    """The worst fault of these parts; None if the storage is complete. A missing disk comes first,
    because a clone would otherwise be written to its mount point."""
    missing = [(part, why) for part in parts if (why := why_missing(part))]
    incomplete = [part for part in parts if part.doubt is StorageCondition.INCOMPLETE]
    has_wal = not any(part.is_wal for part in (*(part for part, _ in missing), *incomplete))
    if missing:
        text = "; ".join(f"{part.name} is missing: {why}" for part, why in missing[:3])
        return Storage(StorageCondition.MISSING, f"{text}; check that its disk is mounted", has_wal)
    for condition in (StorageCondition.INCOMPLETE, StorageCondition.DOUBTFUL):
        if part := next((part for part in parts if part.doubt is condition), None):
            text = f"PostgreSQL has run without {part.name}, so that may lack changes"
            return Storage(condition, text, has_wal)
    return None


def missing_data_disk(data_dir: str, mount_point: str) -> Storage:
    """The fault of a member without data, whose data directory belongs on a disk that is not
    mounted."""
    text = f"the data directory {data_dir} is missing: no disk is mounted at {mount_point}"
    return Storage(StorageCondition.MISSING, f"{text}; mount it", has_wal=False)


def storage_problem(storage: Storage) -> Problem:
    is_missing = storage.condition is StorageCondition.MISSING
    return Problem(kind=STORAGE_MISSING if is_missing else STORAGE_INCOMPLETE, text=storage.text)
