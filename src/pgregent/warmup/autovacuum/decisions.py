"""Decides which tables are analyzed after their statistics were lost, how, and when."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from pgregent.core.types.record import Record

MOST_TASKS = 10_000
CATCHING_UP_LAG = 64 << 20
"""A standby catches up while it lacks more than this many bytes of WAL."""
_ROWS_PER_PAGE = 50
"""A guess for a table that was never analyzed."""
_FIRST_USER_OID = 16384
_CATALOG_PAGES_MIN = 128
"""A system catalog with fewer changed pages is left alone. One CREATE TABLE changes a page in a
dozen catalogs, and the dead rows of so few pages can wait for the next vacuum."""
_SESSION_SETTINGS = {
    "vacuum_cost_delay": "autovacuum_vacuum_cost_delay",
    "vacuum_cost_limit": "autovacuum_vacuum_cost_limit",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """The last loss of statistics, as the state directory has it. The times are Unix times."""

    term: int
    reset_at: float | None
    at: float
    is_made_up: bool


def latest_loss(
    saved: Loss | None, *, term: int, term_began_at: float, reset_at: float | None, now: float
) -> Loss:
    """Return the last loss of statistics: a new term, or a reset, as by a crash. A new cluster has
    lost nothing."""
    if saved is None:
        # An earlier release may have run this primary for months.
        at = min(now, max(reset_at or 0.0, term_began_at))
        return Loss(term=term, reset_at=reset_at, at=at, is_made_up=term == 1)
    if (saved.term, saved.reset_at) == (term, reset_at):
        return saved
    return Loss(term=term, reset_at=reset_at, at=now, is_made_up=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """A row of pg_class. `was_analyzed` is since the loss."""

    oid: int
    path: str
    name: bytes
    """Qualified and quoted, in the database's encoding."""
    reltuples: float
    relpages: int
    options: Mapping[str, str]
    """The server's settings, overridden by the table's storage parameters."""
    has_statistics: bool
    was_analyzed: bool

    def option(self, name: str) -> float:
        """Parse a storage parameter. PostgreSQL keeps it as written, which may be hexadecimal."""
        text = self.options[name]
        return float.fromhex(text) if "x" in text.lower() else float(text)


@dataclass(frozen=True, slots=True, kw_only=True)
class Pages:
    """A table's pages. The `changed` ones are not all-visible. A table without a visibility map,
    as after VACUUM FULL, has none that are known to have changed."""

    total: int
    changed: int


def urgency(table: Table, pages: Pages) -> float:
    """Return how many times the table's changes may amount to its analyze threshold; 0 if they
    cannot have exceeded it. Each row of a changed page counts, since the map tells no more."""
    if table.was_analyzed or not pages.total:
        return 0.0
    is_measured = table.reltuples > 0 and table.relpages > 0
    density = table.reltuples / table.relpages if is_measured else _ROWS_PER_PAGE
    resized = abs(pages.total - table.relpages) if table.has_statistics else pages.total
    changed = max(pages.changed, resized)
    if table.oid < _FIRST_USER_OID and changed < _CATALOG_PAGES_MIN:
        return 0.0
    rows = density * changed
    scaled = table.option("autovacuum_analyze_scale_factor") * max(0.0, table.reltuples)
    threshold = table.option("autovacuum_analyze_threshold") + scaled
    return rows / max(1.0, threshold) if rows > threshold else 0.0


def session_settings(table: Table) -> dict[str, str]:
    """Return the settings that throttle ANALYZE as autovacuum would."""
    return {
        name: table.options[own if table.option(own) >= 0 else name]
        for name, own in _SESSION_SETTINGS.items()
    }


class Task(NamedTuple):
    """The OIDs of a table that waits for its ANALYZE, and of its database."""

    database: int
    table: int


class Backlog:
    """What is left to do in the given databases. Those that are created later have lost nothing."""

    def __init__(self, databases: Iterable[int]) -> None:
        self._databases = set(databases)
        self.unsearched = set(self._databases)
        self._urgency: dict[Task, float] = {}
        self._has_checkpoint = False

    def note_checkpoint(self) -> None:
        """Search again after the first checkpoint, which writes the visibility maps' changes."""
        if not self._has_checkpoint:
            self._has_checkpoint = True
            self.unsearched = set(self._databases)

    def note_search(self, database: int, urgencies: Mapping[int, float]) -> None:
        """Add a database's due tables. The least urgent are left to a later search if there are
        more than MOST_TASKS."""
        self.unsearched.remove(database)
        for table, one in urgencies.items():
            self._urgency.setdefault(Task(database=database, table=table), one)
        if len(self._urgency) > MOST_TASKS:
            for task in self.tasks[MOST_TASKS:]:
                self.finish(task)
                self.unsearched.add(task.database)

    @property
    def tasks(self) -> list[Task]:
        """The tasks, the most urgent first."""
        return sorted(self._urgency, key=self._urgency.__getitem__, reverse=True)

    def finish(self, task: Task) -> None:
        del self._urgency[task]

    def postpone(self, task: Task) -> None:
        """Put the task last, so that a table that is locked again and again holds up no other."""
        self._urgency[task] = min(0.0, *self._urgency.values()) - 1

    def leave_out(self, database: int) -> None:
        self._databases.discard(database)
        self.unsearched.discard(database)
        self._urgency = {task: u for task, u in self._urgency.items() if task.database != database}

    @property
    def is_done(self) -> bool:
        return self._has_checkpoint and not (self.unsearched or self._urgency)


@dataclass(frozen=True, slots=True, kw_only=True)
class Stragglers:
    """The members that further WAL could cost their slots. ANALYZE writes a page image for each
    page in which it sets a hint bit."""

    catching_up: tuple[str, ...]
    missing: tuple[str, ...]
    """These neither stream nor copy data, and may never return."""


def find_stragglers(records: Mapping[str, Record | None], wal_end: int) -> Stragglers:
    """Find the members that are catching up or missing; a silent one has no record. Replay does not
    count, because it may be delayed on purpose, and neither does a member that never streams."""
    catching_up: list[str] = []
    missing: list[str] = []
    for name, record in sorted(records.items()):
        if record is None:
            missing.append(name)
        elif record.is_copying:
            catching_up.append(name)
        elif record.nostream:
            continue
        elif not record.streaming or record.position is None:
            missing.append(name)
        elif wal_end - record.position.lsn > CATCHING_UP_LAG:
            catching_up.append(name)
    return Stragglers(catching_up=tuple(catching_up), missing=tuple(missing))
