"""The kinds of findings that prevent an upgrade."""

from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import Policy

MEMBER_NOT_READY = "member_not_ready"
MEMBERS_DIFFER = "members_differ"
COLLATION_CHANGE = "collation_change"
UPGRADE = Policy(firm=(MEMBER_NOT_READY, MEMBERS_DIFFER), acceptable=(COLLATION_CHANGE,))


def blocker(text: str) -> Finding:
    """Return an obstacle on one member."""
    return UPGRADE.obstacle(MEMBER_NOT_READY, text)
