"""The verdict of a drill as text, for the terminal and the HTML report."""

from collections.abc import Sequence

from pgregent.operations.drill.report import Rows
from pgregent.operations.drill.rounds import Round
from pgregent.operations.drill.run import INTERRUPTED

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


def record_summary(rounds: Sequence[Round]) -> str:
    """Return one sentence on whether the agents' history agrees with the clients."""
    if differing := [one for one in rounds if not one.recorded.agrees]:
        faults = ", ".join(dict.fromkeys(one.fault for one in differing))
        share = f"{len(differing)} of {count(len(rounds), 'round')}"
        return f"The recorded downtime differs from the clients' by over 0.5 s in {share}: {faults}"
    bounded = sum(not one.recorded.length.is_exact for one in rounds)
    bounds = f", but in {bounded} the agents knew only bounds" if bounded else ""
    return f"The recorded downtime is within 0.5 s of the clients' in every round{bounds}"


def count(number: int, thing: str) -> str:
    """Return a number with its noun, as in "1 row" or "1,200 rows"."""
    return f"{number:,} {thing}" if number == 1 else f"{number:,} {thing}s"
