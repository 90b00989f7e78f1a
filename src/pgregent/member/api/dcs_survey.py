"""What this agent knows of the DCS's servers. It asks them only when a forecast is requested."""

import time
from collections.abc import Awaitable, Callable

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.reports.dcs_majority import Ensemble
from pgregent.member.api.shared import Shared

SHARED_S = 0.5
"""Seconds for which further requests get the same answer. Anyone may send them."""
VALID_S = 10.0
"""Seconds after which the servers' state counts as unknown again."""


class DcsSurvey:
    """`configured` is what the configuration says; None if the DCS is a file. `ask` returns what
    the servers say, within a time limit."""

    def __init__(
        self,
        configured: Ensemble | None = None,
        ask: Callable[[], Awaitable[Ensemble]] | None = None,
    ) -> None:
        self._configured = configured
        self._ask = ask
        self._found = configured
        self._valid_until = 0.0
        self._asking = Shared(self._survey, SHARED_S)

    @property
    def ensemble(self) -> Ensemble | None:
        return self._found if time.monotonic() < self._valid_until else self._configured

    async def refresh(self) -> None:
        await self._asking.get()

    async def _survey(self) -> None:
        if self._ask is not None:
            self._found = await self._ask()
            self._valid_until = time.monotonic() + time_limit(VALID_S)
