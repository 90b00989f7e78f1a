"""Warns before a switchover that it will empty unlogged tables."""

from collections.abc import Iterator

from pgregent.api.client import Statuses
from pgregent.client.agent_requests import ask_agent
from pgregent.client.output import listed, warn
from pgregent.client.target import Target
from pgregent.core.errors import Refused, Unavailable
from pgregent.messages.operations import FindUnloggedTables
from pgregent.ports.postgres import UnloggedTables

LOOK_UP_S = 11.0
"""Longer than the agent searches."""
_KEEP = (
    "To keep their rows, first run ALTER TABLE … SET LOGGED, or save them with "
    "`pg_dump --data-only --table` and load them afterwards."
)


def warn_of_unlogged_tables(target: Target, statuses: Statuses, advice: str = _KEEP) -> None:
    for warning in unlogged_warnings(target, statuses, advice):
        warn(warning)


def unlogged_warnings(target: Target, statuses: Statuses, advice: str = _KEEP) -> Iterator[str]:
    """Yield a warning if the primary has unlogged tables with rows, or if that is not known. Never
    fails: a primary that is unwell is a reason to switch over."""
    if (primary := statuses.primary) is None:
        return
    found = _ask(target, statuses, primary)
    if found.names:
        title = f"Warning: the switchover will empty these unlogged tables of {primary}:"
        tables = listed(title, [*map(_printable, found.names), *["and more"] * found.has_more])
        yield f"{tables}\n{advice}"
    if found.failure:
        yield (
            f"Warning: a switchover empties unlogged tables; could not check whether {primary} has "
            f"{'others' if found.names else 'any'}: {_printable(found.failure)}"
        )


def _ask(target: Target, statuses: Statuses, primary: str) -> UnloggedTables:
    if statuses.by_node.get(primary) is None:
        return UnloggedTables(failure="its agent does not answer")
    try:
        return ask_agent(target, primary, FindUnloggedTables(), LOOK_UP_S)
    except (Refused, Unavailable) as error:
        return UnloggedTables(failure=str(error))


def _printable(text: str) -> str:
    """Escape control characters, with which any user of the database could name a table."""
    return "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
