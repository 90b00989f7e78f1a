"""Spreads a burst of work over time, so that heartbeats and the checks of PostgreSQL go on."""

import asyncio
import time

_PER_ROUND = 4
_LONGEST_REST_S = 0.1


class Turns:
    """The addresses take turns. Of one address, the newest caller comes first, because the older
    ones are more likely to have given up. While callers wait, each round of turns is followed by a
    rest of the same length."""

    def __init__(self) -> None:
        self._left = _PER_ROUND
        self._waiting: dict[str, dict[asyncio.Future[None], None]] = {}

    async def take(self, address: str) -> None:
        """Wait for a turn. The budget limits how many callers wait. A time limit would also refuse
        the few callers of an agent whose host has stalled."""
        loop = asyncio.get_running_loop()
        if self._left:
            if self._left == _PER_ROUND:
                loop.call_soon(self._end_round, time.monotonic())
            self._left -= 1
            return
        turn = loop.create_future()
        self._waiting.setdefault(address, {})[turn] = None
        try:
            await turn
        finally:
            if turn in (turns := self._waiting.get(address, {})):
                del turns[turn]
                if not turns:
                    del self._waiting[address]

    def _end_round(self, began: float) -> None:
        if self._waiting:
            rest = min(time.monotonic() - began, _LONGEST_REST_S)
            asyncio.get_running_loop().call_later(rest, self._begin_round)
        else:
            self._left = _PER_ROUND

    def _begin_round(self) -> None:
        self._left = _PER_ROUND
        while self._left and self._waiting:
            address = next(iter(self._waiting))
            turns = self._waiting.pop(address)
            turn, _ = turns.popitem()
            if turns:
                self._waiting[address] = turns
            if not turn.cancelled():
                turn.set_result(None)
                self._left -= 1
        if self._left < _PER_ROUND:
            asyncio.get_running_loop().call_soon(self._end_round, time.monotonic())
