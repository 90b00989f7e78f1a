"""Tells the operator how to rebuild what an upgrade has left stale."""

from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.output import listed, say, warn
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.upgrade.check.report import ChangedCollation
from pgregent.operations.upgrade.client import sort_orders
from pgregent.operations.upgrade.client.checks import UpgradePlan
from pgregent.operations.upgrade.messages import RecordStaleIndexes

_RECORD_S = 120.0
_UNTIL_REBUILT = (
    "Queries can miss rows, and keys can accept duplicates, until the indexes are rebuilt."
)
_NOT_BY_REINDEX = (
    "REINDEX does not repair the following, and `pgregent doctor` does not report it, so keep this "
    "list. Queries can miss rows until you compute each column again, and move each row to its "
    "partition. For a generated column, UPDATE a column that it reads, such as SET body = body:"
)


def record_stale_indexes(target: Target, plan: UpgradePlan) -> bool:
    """After a minor update, have the primary list the stale indexes. Return whether it has."""
    by_database: dict[str, list[ChangedCollation]] = {}
    for one in plan.changed_collations:
        if one.index_count:
            by_database.setdefault(one.database, []).append(one)
    try:
        primary = poll_agents_or_fail(target).primary if by_database else None
        for database, found in by_database.items():
            if primary is None:
                raise Refused("there is no primary")
            request = RecordStaleIndexes(
                database=database,
                collations=[one.name for one in found if not one.built_by],
                built_by=max(one.built_by for one in found),
            )
            target.ask(primary, request, _RECORD_S)
    except (Refused, Unavailable) as error:
        warn(
            f"could not record the affected indexes ({error}), so `pgregent doctor` reports only "
            "changed collations, until REFRESH VERSION"
        )
        return False
    return True


def print_commands(plan: UpgradePlan, *, is_recorded: bool) -> None:
    changed = plan.changed_collations
    if lines := sort_orders.script(changed, is_recorded=is_recorded):
        if any(one.text for one in changed):
            say(_UNTIL_REBUILT)
        else:
            say("Collations have new versions.")
        say("Run this with `psql -f` on the primary, as a superuser:")
        say("\n".join(f"    {line}" for line in lines))
    if unrepaired := sort_orders.unrepaired(changed):
        say(listed(_NOT_BY_REINDEX, unrepaired))
