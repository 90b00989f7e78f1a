"""The cluster's health for commands, from the answers of all agents."""

from collections.abc import Iterator
from typing import cast

from pgregent.api.client import Statuses
from pgregent.core.types import operation_kinds as kinds
from pgregent.health.judge import judge_status
from pgregent.messages.health import Checks, Health
from pgregent.messages.status import MemberStatus, Status

_FLAGS = {"switchover": kinds.SWITCHOVER, "restarting": kinds.RESTART}


def newest_checks(statuses: Statuses) -> Checks | None:
    found = (checks for one in statuses.by_node.values() if one and (checks := one.get("checks")))
    return min(found, key=lambda checks: checks["ago"], default=None)


def health_of(statuses: Statuses) -> Health:
    """Judge the cluster, of which at least one agent has answered."""
    is_previous_release = not any("checks" in one for one in statuses.by_node.values() if one)
    return judge_status(
        with_own_work(statuses),
        statuses.problems,
        newest_checks(statuses),
        is_previous_release=is_previous_release,
    )


def with_own_work(statuses: Statuses) -> Status:
    """Return the best status, with the planned work that agents of 0.6 tell only when asked."""
    best = statuses.judged
    members = [_with_own_work(m, statuses.by_node.get(m["name"])) for m in best["members"]]
    return {**best, "members": members}


def _with_own_work(member: MemberStatus, own: Status | None) -> MemberStatus:
    if own is None:
        return member
    restart_at = (own.get("scheduled_restart") or {}).get("schedule", "")
    if "health" in own:
        return {**member, "restart_at": restart_at}
    kind = next((kind for flag, kind in _FLAGS.items() if own.get(flag)), "")
    return cast(MemberStatus, {**member, "restart_at": restart_at, "operation": kind})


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
