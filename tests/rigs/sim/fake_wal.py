"""What the simulator's PostgreSQL keeps: WAL, its data directory, the configuration file.

WAL is a list of records that are on disk; a follower's WAL is a prefix of its upstream's or has
diverged.
"""

import bisect
import re
from dataclasses import dataclass, field

from pgregent.core.types.register import Position

START_LSN = 1000
FIRST_MAJOR = 15
CATCH_UP = "catch up"
"""The label of a standby that streams from another one in an election."""


@dataclass(eq=False, slots=True)
class Wal:
    """One record; its identity is its content. `lsn` is its end."""

    timeline: int
    lsn: int
    write: int | None = None
    """The number of the commit that it is, if it is one."""
    locked: bool = False
    """Whether a transaction holds a lock on pg_authid at this point."""


@dataclass
class Conf:
    """The configuration file as it is on disk."""

    label: str = ""
    names: str = ""
    upstream: str | None = None
    restore: bool = False
    """Whether a restore_command is set."""


@dataclass
class Disk:
    """A data directory."""

    exists: bool = False
    usable: bool = True
    system_id: str = ""
    log: list[Wal] = field(default_factory=list[Wal])
    histories: dict[int, bool] = field(default_factory=dict[int, bool])
    """Timeline -> whether the history file is a real one (False: a stub)."""
    control_timeline: int = 1
    hole: int = -1
    """How many records a recovery would find: a walreceiver begins the next timeline at the start
    of a segment, in a new file, which recovery prefers before it has come to the fork. -1: all."""
    damaged: int = -1
    """The index of a record that was flushed, and that recovery cannot read; -1: none."""
    needed_lsn: int = 0
    """What has to be replayed before it is consistent (after pg_rewind)."""
    oldest: int = 0
    """The LSN before which it has no WAL to send; only where there is a standby cluster."""
    foreign: bool = False
    """The server was promoted manually, and was not recloned since."""
    clean: bool = False
    checkpoint_lsn: int = 0
    slots: set[str] = field(default_factory=set[str])
    conf: Conf = field(default_factory=Conf)
    standby: bool = True
    beside: "Disk | None" = None
    """A complete copy of another member's data directory."""
    major: int = FIRST_MAJOR
    disabled: bool = False
    """An upgrade has renamed pg_control."""
    lacks_changes: bool = False
    """The server has replayed WAL without the disk of a tablespace."""
    has_private_server: bool = False
    """pg_upgrade has started a server here, of which the guard knows nothing."""

    @property
    def end(self) -> int:
        return self.log[-1].lsn if self.log else START_LSN

    @property
    def readable_end(self) -> int:
        """How far recovery gets."""
        return self.log[self.damaged - 1].lsn if self.damaged > 0 else self.end

    def has_intact(self, record: Wal) -> bool:
        """Whether recovery would get to this record."""
        return holds(self.log, len(self.log) if self.damaged < 0 else self.damaged, record)

    def is_locked_at(self, lsn: int) -> bool:
        """Whether a standby holds the lock on pg_authid when it has replayed up to `lsn`."""
        count = bisect.bisect_right(self.log, lsn, key=lambda r: r.lsn)
        return count > 0 and self.log[count - 1].locked

    def end_at_damage(self) -> None:
        """A start or a promotion takes a damaged record for the end of WAL."""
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
        """Whether recovery looks for a timeline that never was."""
        return max(self.histories, default=1) > self.newest_real_history

    def remove_late_stubs(self) -> None:
        newest = self.newest_real_history
        self.histories = {n: real for n, real in self.histories.items() if n <= newest}


def parse_names(names: str) -> tuple[int, frozenset[str]]:
    """`ANY k ("a", "b")` as (k, labels)."""
    found = re.fullmatch(r"ANY (\d+) \((.*)\)", names)
    if found is None:
        return 0, frozenset()
    return int(found[1]), frozenset(n.strip().strip('"').lower() for n in found[2].split(","))


def holds(log: list[Wal], count: int, record: Wal) -> bool:
    """Whether the first `count` WAL records include this one, and with it all before it."""
    at = bisect.bisect_left(log, record.lsn, 0, count, key=lambda r: r.lsn)
    return at < count and log[at] is record


def has_timeline(log: list[Wal], count: int, timeline: int) -> bool:
    """Whether the first `count` WAL records include some of this timeline."""
    at = bisect.bisect_left(log, timeline, 0, count, key=lambda r: r.timeline)
    return at < count and log[at].timeline == timeline


def extends(shorter: list[Wal], longer: list[Wal]) -> bool:
    """Whether the second WAL begins with the first (a record's predecessors are always its own)."""
    return not shorter or (len(longer) >= len(shorter) and longer[len(shorter) - 1] is shorter[-1])
