"""Formats the warnings that members report about the archive, logical slots and lag."""

from pgregent.api.client import Statuses


def warnings(statuses: Statuses) -> list[str]:
    """Return one line for each problem."""
    found = sorted(statuses.problems.items())
    return [f"warning: {name}: {one['text']}" for name, problems in found for one in problems]
