"""The findings of this agent's last checks, and the wish to have newer ones."""

import asyncio
from dataclasses import dataclass, field

from pgregent.common.messages.health import Checks

RENEW_AFTER_S = 10.0
"""The age at which the checks are repeated if somebody looks at them. Anyone may look."""


@dataclass(slots=True, kw_only=True)
class LastChecks:
    """The times are on the core's clock."""

    result: Checks | None = None
    ended_at: float = float("-inf")
    is_outdated: bool = False
    """Whether something is known to have changed, so that the age does not count."""
    wanted: asyncio.Event = field(default_factory=asyncio.Event)

    def renew_if_old(self, now: float) -> None:
        if self.is_outdated or now - self.ended_at > RENEW_AFTER_S:
            self.wanted.set()

    def document(self, now: float, valid_until: float) -> Checks | None:
        if self.result is None:
            return None
        ago = round(now - self.ended_at, 1)
        return {**self.result, "ago": ago, "is_overdue": now > valid_until}
