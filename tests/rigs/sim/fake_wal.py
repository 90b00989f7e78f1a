"""Models the files of the simulated PostgreSQL: its WAL, data directory and configuration.

WAL is a list of flushed records. A standby's list is a prefix of its upstream's, unless the two
have diverged.
"""

import bisect
import re
from dataclasses import dataclass, field

from pgregent.core.types.register import Position

START_LSN = 1000
FIRST_MAJOR = 15
CATCH_UP = "catch up"
"""A standby uses this application_name while it streams from another standby in an election."""


@dataclass(eq=False, slots=True)
class Wal:
    """Represents a WAL record that ends at `lsn`. Records are compared by object identity."""

    timeline: int
    lsn: int
    write: int | None = None
    """This is the number of the commit, or None if the record is not a commit."""
    locked: bool = False
    """If true, a transaction holds a lock on pg_authid at this point of the WAL."""


@dataclass
class Conf:
    """Holds the settings in the configuration file, which the server may not have loaded yet."""

    label: str = ""
    names: str = ""
    upstream: str | None = None
    restore: bool = False
    """If true, a restore_command is set."""


@dataclass
class Disk:
    """Holds the contents of a data directory."""

    exists: bool = False
    usable: bool = True
    system_id: str = ""
    log: list[Wal] = field(default_factory=list[Wal])
    histories: dict[int, bool] = field(default_factory=dict[int, bool])
    """This maps each timeline with a history file to True, or to False for a placeholder file."""
    control_timeline: int = 1
    hole: int = -1
    """After a restart, recovery would find only this many records; -1 means all of them. A
    walreceiver begins a new timeline in a new file, at the start of a segment, and recovery prefers
    that file even before it is filled up to the fork."""
    damaged: int = -1
    """This is the index of a flushed record that recovery cannot read, or -1 if there is none."""
    needed_lsn: int = 0
    """After pg_rewind, the data is consistent only once replay has reached this LSN."""
    oldest: int = 0
    """The WAL before this LSN has been removed. Only runs with a standby cluster set it."""
    foreign: bool = False
    """If true, the server was promoted manually, and has not been rewound or recloned since."""
    clean: bool = False
    checkpoint_lsn: int = 0
    has_unlogged_rows: bool = False
    """A story sets this. Any recovery clears it."""
    slots: set[str] = field(default_factory=set[str])
    conf: Conf = field(default_factory=Conf)
    standby: bool = True
    beside: Disk | None = None
    """This is a finished clone that lies next to the data directory, and is not installed yet."""
    major: int = FIRST_MAJOR
    disabled: bool = False
    """If true, an upgrade has renamed pg_control, so that no server can start here."""
    lacks_changes: bool = False
    """If true, the server has replayed WAL without the disk of a tablespace."""
    has_private_server: bool = False
    """If true, pg_upgrade has started a server here, of which the guard knows nothing."""

    @property
    def end(self) -> int:
        return self.log[-1].lsn if self.log else START_LSN

    @property
    def readable_end(self) -> int:
        """Return the LSN up to which recovery can read, before any damaged record."""
        return self.log[self.damaged - 1].lsn if self.damaged > 0 else self.end

    def has_intact(self, record: Wal) -> bool:
        """Return whether the WAL has this record, and is undamaged up to its end."""
        return holds(self.log, len(self.log) if self.damaged < 0 else self.damaged, record)

    def is_locked_at(self, lsn: int) -> bool:
        """Return whether a standby holds the lock on pg_authid after replaying up to `lsn`."""
        count = bisect.bisect_right(self.log, lsn, key=lambda r: r.lsn)
        return count > 0 and self.log[count - 1].locked

    def end_at_damage(self) -> None:
        """Cut the WAL off at a damaged record, as a start or a promotion does."""
        if self.damaged >= 0:
            del self.log[self.damaged :]
            self.damaged = -1

    @property
    def position(self) -> Position:
        return Position(self.log[-1].timeline if self.log else 1, self.end)

    def writes(self) -> set[int]:
        return {r.write for r in self.log if r.write is not None}

    @property
    def newest_real_history(self) -> int:
        return max((n for n, real in self.histories.items() if real), default=1)

    @property
    def has_late_stubs(self) -> bool:
        """Return whether the newest history file is a placeholder, so that recovery would wait for
        a timeline that never existed."""
        return max(self.histories, default=1) > self.newest_real_history

    def remove_late_stubs(self) -> None:
        newest = self.newest_real_history
        self.histories = {n: real for n, real in self.histories.items() if n <= newest}


def parse_names(names: str) -> tuple[int, frozenset[str]]:
    """Parse a value such as `ANY 1 ("a", "b")` into its number and its set of names."""
    found = re.fullmatch(r"ANY (\d+) \((.*)\)", names)
    if found is None:
        return 0, frozenset()
    return int(found[1]), frozenset(n.strip().strip('"').lower() for n in found[2].split(","))


def holds(log: list[Wal], count: int, record: Wal) -> bool:
    """Return whether the first `count` records include `record`, and so all its predecessors."""
    at = bisect.bisect_left(log, record.lsn, 0, count, key=lambda r: r.lsn)
    return at < count and log[at] is record


def has_timeline(log: list[Wal], count: int, timeline: int) -> bool:
    """Return whether any of the first `count` WAL records is on this timeline."""
    at = bisect.bisect_left(log, timeline, 0, count, key=lambda r: r.timeline)
    return at < count and log[at].timeline == timeline


def extends(shorter: list[Wal], longer: list[Wal]) -> bool:
    """Return whether `longer` begins with `shorter`. Comparing one record is enough, because a
    record has the same predecessors everywhere."""
    return not shorter or (len(longer) >= len(shorter) and longer[len(shorter) - 1] is shorter[-1])
