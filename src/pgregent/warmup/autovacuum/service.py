"""Notices that the primary's statistics were lost, and lets the catch-up run while all is calm."""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import LiteralString

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.api.node import Node
from pgregent.config.sections.warmup import Warmup
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.core.types.register import ANALYZING
from pgregent.utilities import state_files
from pgregent.utilities.repeated_work import Attempts
from pgregent.utilities.threads import start_thread
from pgregent.warmup.autovacuum.catch_up import CatchUp
from pgregent.warmup.pace import Interrupted, Pace

log = logging.getLogger("pgregent")

_LOOK_EVERY_S = 2.0
_OVERDUE_S = 86400.0
# A crash resets both times, and an operator seldom does.
_RESET_AT: LiteralString = """
SELECT extract(epoch FROM least(a.stats_reset, b.stats_reset))::float8
FROM pg_stat_archiver a, pg_stat_bgwriter b
"""
_IS_ON: LiteralString = """
SELECT current_setting('autovacuum')::bool AND current_setting('track_counts')::bool
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Loss:
    """The last loss of statistics, as the state directory has it."""

    term: int
    reset_at: float | None
    at: float
    is_made_up: bool


class AutovacuumKeeper:
    def __init__(
        self, node: Node, config: Callable[[], ServerConfig], settings: Callable[[], Warmup]
    ) -> None:
        self._node = node
        self._config = config
        self._settings = settings
        self._path = config().state_dir / "lost-statistics.json"
        self._attempts = Attempts(Backoff(first=2.0, limit=3600.0))

    async def run(self) -> None:
        finished = None
        while True:
            await asyncio.sleep(min(_LOOK_EVERY_S, self._settings().interval))
            if (run := self._run_of_primary()) is not None and run != finished:
                self._attempts.reset()
                finished = run if await self._catch_up(run) else None
                self._report(is_catching_up=False, autovacuum_failure="")

    def _run_of_primary(self) -> tuple[int, float] | None:
        state = self._node.state
        if self._settings().autovacuum and state.is_primary and state.register is not None:
            return state.register.term, state.process.started_at
        return None

    def _is_calm(self, run: tuple[int, float]) -> bool:
        state = self._node.state
        upgrade = state.register and state.register.committed_upgrade
        if self._run_of_primary() != run or (upgrade and upgrade.phase == ANALYZING):
            return False
        is_busy = state.operations.shutdowns or state.postgres.fault or state.settings.paused
        return self._node.serving and not is_busy

    async def _catch_up(self, run: tuple[int, float]) -> bool:
        """Return True when nothing is left to do, and False if this run of the primary ends."""
        work = None
        rested_from = waiting_since = time.monotonic()
        while self._run_of_primary() == run:
            interval = self._settings().interval
            is_due = work is None or time.monotonic() >= rested_from + interval
            if not self._is_calm(run):
                rested_from = time.monotonic()
            elif is_due and not self._attempts.pause_left:
                try:
                    loss, is_on = await self._find_loss(run[0])
                    if loss.is_made_up or (work and is_on and await self._advance(work, run)):
                        await self._save(replace(loss, is_made_up=True))
                        return True
                    work = work or CatchUp(lost_at=loss.at)
                    waiting_since = waiting_since if is_on else time.monotonic()
                    self._attempts.reset()
                except (Refused, Unavailable, Bug) as error:
                    self._attempts.note_failure(error)
                rested_from = time.monotonic()
            problems = self._attempts.problems("making up for lost statistics", after=2 * interval)
            texts = [problem.text for problem in problems]
            if time.monotonic() - waiting_since > _OVERDUE_S:
                texts.append("tables have waited for their ANALYZE or VACUUM for over a day")
            self._report(is_catching_up=work is not None, autovacuum_failure="; ".join(texts))
            await asyncio.sleep(min(_LOOK_EVERY_S, interval))
        return False

    async def _find_loss(self, term: int) -> tuple[_Loss, bool]:
        """Return the last loss, and whether autovacuum is on. A new cluster has lost nothing."""
        async with self._config().local_session() as conn:
            reset_at = await sql.value(conn, _RESET_AT, timeout=10.0)
            is_on = await sql.value(conn, _IS_ON)
        loss = await start_thread(lambda: state_files.load(self._path, _Loss), "warmup")
        if loss is None or (loss.term, loss.reset_at) != (term, reset_at):
            is_new = loss is None and term == 1
            at = time.time()
            if loss is None and (register := self._node.state.register) and register.terms:
                # An earlier release may have run this primary for months.
                at = min(at, max(reset_at or 0.0, register.terms[-1].at))
            loss = _Loss(term=term, reset_at=reset_at, at=at, is_made_up=is_new)
            await self._save(loss)
        return loss, is_on

    async def _advance(self, work: CatchUp, run: tuple[int, float]) -> bool:
        pace = Pace(share=0.2)
        config = self._config()
        with suppress(Interrupted):
            if await pace.run(
                lambda: asyncio.run(work.advance(config, pace)), lambda: self._is_calm(run)
            ):
                log.info("autovacuum knows the tables' changes again")
                return True
        return False

    async def _save(self, loss: _Loss) -> None:
        await start_thread(lambda: state_files.save(self._path, loss), "warmup")

    def _report(self, **changes: object) -> None:
        self._node.warmup = replace(self._node.warmup, **changes)
