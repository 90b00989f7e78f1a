"""The verdict of a drill as text, for the terminal and the HTML report."""

from pgregent.drill.report import Rows
from pgregent.drill.run import INTERRUPTED

NOT_SYNCHRONOUS = (
    "Replication was asynchronous. With `synchronous_mode: on`, no acknowledged row is lost."
)


def headline(rows: Rows, trouble: str) -> str:
    """Return the verdict in a few words."""
    if rows.lost:
        return f"{count(rows.lost, 'acknowledged row')} lost"
    if rows.repeated or rows.unexplained:
        return f"{count(rows.repeated + rows.unexplained, 'row')} duplicated or unexpected"
    if trouble and trouble != INTERRUPTED:
        return "Nothing was lost, but the cluster did not recover"
    return "Nothing was lost"


def row_summary(rows: Rows) -> str:
    """Return one sentence that accounts for all rows."""
    parts = [f"{count(rows.acknowledged, 'row')} acknowledged"]
    parts.append(f"{rows.lost:,} lost")
    parts.append(f"{rows.repeated:,} duplicated")
    if rows.unexplained:
        parts.append(f"{rows.unexplained:,} unexpected")
    parts.append(f"{rows.in_doubt:,} in doubt, of which {rows.in_doubt_there:,} were committed")
    return ", ".join(parts)


def count(number: int, thing: str) -> str:
    """Return a number with its noun, as in "1 row" or "1,200 rows"."""
    return f"{number:,} {thing}" if number == 1 else f"{number:,} {thing}s"
