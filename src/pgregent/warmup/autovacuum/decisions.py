"""Decides what a table needs after its statistics were lost, and with which settings."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum

_ROWS_PER_PAGE = 50
"""A guess for a table that was never analyzed."""
_NEGLIGIBLE = 0.1
"""Changes below this part of a scale factor are not worth reading a table. The visibility map
keeps them for the next time."""
_VACUUM_FROM = 0.5
"""A vacuum whose count cannot be restored is brought forward from this part of its threshold."""
_SESSION_SETTINGS = {
    "vacuum_cost_delay": "autovacuum_vacuum_cost_delay",
    "vacuum_cost_limit": "autovacuum_vacuum_cost_limit",
    "maintenance_work_mem": "autovacuum_work_mem",
    "vacuum_freeze_min_age": "autovacuum_freeze_min_age",
    "vacuum_freeze_table_age": "autovacuum_freeze_table_age",
    "vacuum_multixact_freeze_min_age": "autovacuum_multixact_freeze_min_age",
    "vacuum_multixact_freeze_table_age": "autovacuum_multixact_freeze_table_age",
}


class Command(IntEnum):
    """The greater comes first: ANALYZE is quick, and lets autovacuum's workers begin."""

    VACUUM = 0
    ANALYZE = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """A row of pg_class. `was_analyzed`, `was_vacuumed` and `dead_rows` are since the loss."""

    oid: int
    path: str
    name: bytes
    """Qualified and quoted, in the database's encoding."""
    reltuples: float
    relpages: int
    options: Mapping[str, str]
    """The server's settings, overridden by the table's storage parameters."""
    can_analyze: bool
    has_statistics: bool
    was_analyzed: bool
    was_vacuumed: bool
    dead_rows: int

    def option(self, name: str) -> float:
        text = self.options.get(name, "-1")
        return float.fromhex(text) if "x" in text.lower() else float(text)

    def threshold(self, kind: str, part: float = 1.0) -> float:
        """Return autovacuum's threshold in rows, with a `part` of its scale factor."""
        if (base := self.option(f"autovacuum_{kind}_threshold")) < 0:
            return float("inf")
        scaled = self.option(f"autovacuum_{kind}_scale_factor") * max(0.0, self.reltuples)
        most = self.option(f"autovacuum_{kind}_max_threshold")
        return max(1.0, base + part * (scaled if most < 0 else min(scaled, most)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Pages:
    """A table's pages. The `changed` ones are not all-visible, and `appended` of them are at its
    end."""

    total: int
    changed: int
    appended: int


def due_commands(table: Table, pages: Pages) -> dict[Command, float]:
    """Return the commands with their urgency: how many thresholds the changes may amount to."""
    is_measured = table.reltuples > 0 and table.relpages > 0
    density = table.reltuples / table.relpages if is_measured else _ROWS_PER_PAGE
    due: dict[Command, float] = {}
    if table.can_analyze and not table.was_analyzed and pages.total:
        grown = abs(pages.total - table.relpages) if table.has_statistics else pages.total
        rows = density * max(pages.changed, grown)
        if rows > min(table.threshold(kind, _NEGLIGIBLE) for kind in ("vacuum", "analyze")):
            due[Command.ANALYZE] = rows / min(map(table.threshold, ("vacuum", "analyze")))
    # ANALYZE restores neither the count of inserts, nor the dead rows of a TOAST table.
    urgency = density * pages.appended / table.threshold("vacuum_insert")
    if not table.can_analyze:
        urgency = max(urgency, density * pages.changed / table.threshold("vacuum"))
    is_autovacuum_due = table.dead_rows > table.threshold("vacuum")
    if urgency > _VACUUM_FROM and not (table.was_vacuumed or is_autovacuum_due):
        due[Command.VACUUM] = urgency
    return due


def session_settings(table: Table) -> dict[str, str]:
    """Return the settings that throttle a command, and freeze rows, as autovacuum would."""
    return {
        name: table.options[own if table.option(own) >= 0 else name]
        for name, own in _SESSION_SETTINGS.items()
    }
