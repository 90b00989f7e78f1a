"""Observes PostgreSQL for the core: seldom while it is stable, often while it changes."""

import asyncio
import contextlib
from collections.abc import Callable

from pgregent.common.ports.clock import Clock
from pgregent.common.ports.postgres import PostgresServer
from pgregent.core.events import Event, Observed
from pgregent.core.failover.suspicion import wants_probe
from pgregent.core.heartbeats.heartbeat import serving
from pgregent.core.intervals import awaits_poll, poll_interval
from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import SLOT_UNPROTECTED
from pgregent.core.types.record import Record
from pgregent.member.agent.execute import Executor

POLL_UNSTABLE_S = 0.04
POLL_SOON_S = 0.01
"""Seconds between an event that calls for a poll and that poll."""
POLL_CONSUMERS_S = 0.1
"""Seconds between polls of a primary whose logical consumers can be ahead of its standbys: the next
primary has to know how far they may have read."""
POLL_POSTPONED_S = 0.2
"""Seconds that a poll waits for an effect, whose connection it would take, and whose end would make
its result outdated."""
SILENT_AFTER = 0.25
"""Seconds without a member's heartbeat after which its walsender is polled more often."""


def slowdown(state: State) -> int:
    """`State.crowding` for a standby that only waits; 1 for a member that may be waited for."""
    postgres = state.postgres
    end = postgres.position if postgres.state is PgState.STANDBY else None
    waits = end is not None and (postgres.streaming or postgres.replay_lsn >= end.lsn)
    return state.crowding if (waits or state.stopped) and not state.is_primary else 1


class ServerPoller:
    """Posts `Observed`."""

    def __init__(
        self,
        state: State,
        server: PostgresServer,
        executor: Executor,
        clock: Clock,
        post: Callable[[Event], None],
    ) -> None:
        self._state = state
        self._server = server
        self._executor = executor
        self._clock = clock
        self._post = post
        self._now = asyncio.Event()

    async def run(self) -> None:
        """Poll until cancelled."""
        while True:
            await self._executor.wait_until_idle(POLL_POSTPONED_S)
            self._now.clear()
            count = self._state.process.effects_done
            observed = await self._server.observe()
            self._post(Observed(observed, count))
            await self._wait(self._interval())

    def _interval(self) -> float:
        state = self._state
        if not self._is_stable():
            return POLL_UNSTABLE_S * slowdown(state)
        if any(problem.kind == SLOT_UNPROTECTED for problem in state.postgres.problems):
            return POLL_CONSUMERS_S
        return poll_interval(state)

    async def _wait(self, seconds: float) -> None:
        """Wait this long, or until shortly after a call of `poll_soon`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._now.wait()
                await asyncio.sleep(POLL_UNSTABLE_S * (slowdown(self._state) - 1))
            await asyncio.sleep(POLL_SOON_S)

    def poll_soon(self) -> None:
        """Poll without waiting for the rest of the interval."""
        self._now.set()

    def is_wanted_after(self, record: Record) -> bool:
        """Whether this heartbeat may announce a change of the server. Those of other standbys do
        not, and a standby would poll more often the more members there are."""
        register = self._state.register
        from_primary = register is not None and record.incarnation == register.primary
        if from_primary and awaits_poll(self._state):
            return True
        is_involved = from_primary or self._state.is_primary
        return is_involved and not self._state.agent.settled and not self._is_stable()

    def _is_stable(self) -> bool:
        state = self._state
        register = self._state.register
        if (
            register is not None
            and (upgrade := register.pending_upgrade)
            and upgrade.checkpoint_lsn
        ):
            return True  # Nothing changes while pg_upgrade runs, which needs the CPUs.
        if state.is_primary and register is not None and register.sync_sets:
            received = (state.peer(m.name).unheard_since for m in register.sync_set.members)
            silent = any(self._clock.now() - at > SILENT_AFTER for at in received)
            return serving(state) and len(register.sync_sets) == 1 and not silent
        if state.reads_archive:
            return True
        if not state.postgres.streaming or register is None:
            return False
        if register.is_standby_cluster:
            return True
        if state.suspicion is None and wants_probe(state, register):
            return False  # WAL that still arrives shows that a silent primary is only busy.
        primary = state.peer(register.primary.name).record
        return primary is not None and primary.serving
