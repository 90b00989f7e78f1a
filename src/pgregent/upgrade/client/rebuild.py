"""Tells the operator how to rebuild the indexes whose sort order an upgrade has changed."""

from pgregent.client.agent_requests import ask_agent
from pgregent.client.output import say, warn
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused, Unavailable
from pgregent.upgrade.client import sort_orders
from pgregent.upgrade.client.checks import Plan
from pgregent.upgrade.messages import RecordStaleIndexes

_RECORD_S = 120.0


def record_stale_indexes(target: Target, plan: Plan) -> bool:
    """After a minor update, have the primary list the stale indexes. Return whether it has."""
    by_database: dict[str, list[str]] = {}
    for one in plan.changed_collations:
        if one.index_count:
            by_database.setdefault(one.database, []).append(one.name)
    try:
        primary = poll_agents_or_fail(target).primary if by_database else None
        for database, names in by_database.items():
            if primary is None:
                raise Refused("there is no primary")
            request = RecordStaleIndexes(database=database, collations=names)
            ask_agent(target, primary, request, _RECORD_S)
    except (Refused, Unavailable) as error:
        warn(
            f"could not record the affected indexes ({error}), so `pgregent doctor` reports only "
            "their collations, until REFRESH VERSION"
        )
        return False
    return True


def print_commands(plan: Plan, *, is_recorded: bool) -> None:
    if not (lines := sort_orders.script(plan.changed_collations, is_recorded=is_recorded)):
        return
    if any(one.text for one in plan.changed_collations):
        say("Queries can miss rows, and keys can accept duplicates, until the indexes are rebuilt.")
    say("Collations have new versions. Run this with `psql -f` on the primary, as a superuser:")
    say("\n".join(f"    {line}" for line in lines))
