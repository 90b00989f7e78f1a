"""The verdict of a drill in words, for the terminal and for the page."""

from pgregent.drill.report import Rows
from pgregent.drill.run import INTERRUPTED

NOT_SYNCHRONOUS = (
    "Commits waited for no standby: with synchronous_mode, no acknowledged row is lost."
)


def headline(rows: Rows, trouble: str) -> str:
    """The verdict in a few words."""
    if rows.lost:
        return f"{count(rows.lost, 'acknowledged row')} lost"
    if rows.repeated or rows.unexplained:
        return f"{count(rows.repeated + rows.unexplained, 'row')} wrong"
    if trouble and trouble != INTERRUPTED:
        return "Nothing was lost, but the cluster did not recover"
    return "Nothing was lost"


def account(rows: Rows) -> str:
    """What became of all rows, in a sentence or two."""
    parts = [f"{count(rows.acknowledged, 'row')} acknowledged"]
    parts.append(f"{rows.lost:,} lost")
    parts.append(f"{rows.repeated:,} there more than once")
    if rows.unexplained:
        parts.append(f"{rows.unexplained:,} there that no client was acknowledged")
    parts.append(f"{rows.in_doubt:,} in doubt, of which {rows.in_doubt_there:,} are there")
    return ", ".join(parts)


def count(number: int, thing: str) -> str:
    """As in "1 row" or "1,200 rows"."""
    return f"{number:,} {thing}" if number == 1 else f"{number:,} {thing}s"
