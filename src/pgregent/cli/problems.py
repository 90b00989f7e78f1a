"""Collects the warnings that members report about the archive, logical slots and lag."""

from typing import Any

from pgregent.api.client import Status, Statuses


def problems_by_member(statuses: Statuses) -> dict[str, list[dict[str, str]]]:
    """Return each member's problems, with `kind` and `text`. A member's own answer wins: the agent
    with the newest register may not reach it, or may be too old to pass problems on."""
    found = {name: m.get("problems", []) for name, m in _members(statuses.best).items()}
    for name, status in statuses.by_node.items():
        if "problems" in (own := _members(status).get(name, {})):
            found[name] = own["problems"]
    return found


def _members(status: Status | None) -> dict[str, dict[str, Any]]:
    return {member["name"]: member for member in (status or {}).get("members") or ()}


def warnings(statuses: Statuses) -> list[str]:
    """Return one line for each problem."""
    found = sorted(problems_by_member(statuses).items())
    return [f"warning: {name}: {one['text']}" for name, problems in found for one in problems]
