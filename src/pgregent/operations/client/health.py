"""The cluster's health for commands, from the answers of all agents."""

from collections.abc import Iterator

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.health import Checks, Health
from pgregent.member.health.judge import judge_status


def newest_checks(statuses: Statuses) -> Checks | None:
    found = (checks for one in statuses.by_node.values() if one and (checks := one.checks))
    return min(found, key=lambda checks: checks["ago"], default=None)


def health_of(statuses: Statuses) -> Health:
    """Judge the cluster, of which at least one agent has answered."""
    return judge_status(statuses.judged, statuses.problems, newest_checks(statuses))


def headline(health: Health) -> str:
    return f"{health['level'].upper()}: {health['headline']}"


def fact_lines(
    health: Health, checks: Checks | None, *, with_remedies: bool = False
) -> Iterator[tuple[str, str]]:
    """Yield the level and the line of each fact, and of the planned work that the headline does not
    name. A fact that is not live has its age. `verdict_lines` has the details of an outage."""
    for fact in health["facts"]:
        if fact["kind"] in ("no_primary", "commits_blocked", "paused"):
            continue
        names = fact["members"] if fact["kind"] != "no_candidate" else []
        where = f"{', '.join(names)}: " if names else ""
        age = f" (checked {checks['ago']:.0f} s ago)" if checks and fact["checked_at"] else ""
        yield fact["level"], f"{fact['level']}: {where}{fact['text']}{age}"
        if with_remedies and fact["level"] != "planned":
            yield fact["level"], f"  remedy: {fact['remedy']}"
    for work in health["planned"]:
        if work["text"] != health["headline"]:
            yield "planned", f"planned: {work['text']}"
