"""Patience for members whose files a test must leave as the manual or a deployment has them."""

from tests import patience


def member_environment() -> dict[str, str]:
    """Return the variables that make a member as patient as this test."""
    timing = patience.cluster_timing().items()
    return patience.environment() | {f"PGREGENT_{key.upper()}": f"{s:g}" for key, s in timing}
