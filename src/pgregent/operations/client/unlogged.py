"""Asks the primary for the unlogged tables that would make it refuse a switchover, so that a
command can name them before it asks or waits for anything."""

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import FindUnloggedTables
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import UNLOGGED_REMEDY, UNLOGGED_TABLES
from pgregent.operations.client.output import listed, printable
from pgregent.operations.client.target import Target

LOOK_UP_S = 11.0
"""Longer than the agent searches."""


def require_no_loss(target: Target, statuses: Statuses) -> None:
    """Raise Refused if a switchover would empty unlogged tables that are not disposable."""
    if tables := endangered_tables(target, statuses):
        raise Refused(f"{tables}\nFirst {UNLOGGED_REMEDY}", UNLOGGED_TABLES)


def primary_checks_losses(statuses: Statuses) -> bool:
    """An agent of release 0.7 does not, and refuses a request with the flag that allows them."""
    status = statuses.by_node.get(statuses.primary or "")
    return status is not None and status.checks_losses


def endangered_tables(target: Target, statuses: Statuses) -> str:
    """Say which unlogged tables a switchover would empty, or why that is not known. Empty if none
    has rows, or if the configuration says that they are disposable. Also empty if the agent cannot
    be asked: the request for the switchover then gets its own error."""
    if (primary := statuses.primary) is None or statuses.by_node.get(primary) is None:
        return ""
    try:
        found = target.ask(primary, FindUnloggedTables(), LOOK_UP_S)
    except Refused, Unavailable:
        return ""
    if found.names:
        names = [*map(printable, found.names), *["and more"] * found.has_more]
        return listed(f"a switchover would empty these unlogged tables of {primary}:", names)
    if found.failure:
        return (
            f"a switchover empties unlogged tables; could not check whether {primary} has any: "
            f"{printable(found.failure)}"
        )
    return ""
