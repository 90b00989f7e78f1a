"""Which `failover_timeout` the evidence supports, and which stalls came close to the timeout."""

import math
from collections.abc import Collection

from pgregent.core.timing import RECONNECT_TIME
from pgregent.member.stalls.decisions.evidence import Evidence
from pgregent.member.stalls.decisions.record import DAY, SHORTEST, Stall

ENOUGH = 7 * DAY
"""For how long each member must have been watched before there is any advice."""
MARGIN = 1.5
"""The timeout should exceed the longest stall by this factor. A stall within this factor of the
timeout is a near miss. A timeout within this factor of the advised one is not worth lowering."""


def watched_for(evidence: Evidence, members: Collection[str]) -> float:
    """The seconds for which even the least observed of these members was watched."""
    return min((evidence.watched.get(name, 0.0) for name in members), default=0.0)


def advised_timeout(evidence: Evidence, members: Collection[str], timeout: float) -> int | None:
    """The whole seconds to which `timeout` should be changed. None if it suits the evidence, or if
    one of the `members` has not been watched for long enough."""
    if watched_for(evidence, members) < ENOUGH:
        return None
    longest = evidence.longest[0].seconds if evidence.longest else SHORTEST
    needed = MARGIN * longest + RECONNECT_TIME
    advised = math.ceil(needed)
    is_too_short = bool(evidence.longest) and timeout < needed
    return advised if is_too_short or timeout > MARGIN * advised else None


def near_misses(evidence: Evidence, timeout: float) -> list[Stall]:
    """The stalls of the last day that came close to the timeout or exceeded it, the longest
    first."""
    return [
        stall
        for stall in evidence.longest
        if MARGIN * stall.seconds >= timeout and evidence.at - stall.end < DAY
    ]
