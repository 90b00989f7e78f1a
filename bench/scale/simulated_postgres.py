"""Just enough of PostgreSQL for a running cluster to fail over once. Every operation is instant."""

import asyncio
import time

from pgregent.core.events import Promoted, Sealed
from pgregent.core.types.observation import PgState, Postgres, Walsender
from pgregent.core.types.register import Position
from pgregent.ports.clock import Clock
from pgregent.ports.postgres import Answer, Upstream

FIRST_LSN = 0x1_0000_0000
WAL_PER_OBSERVATION = 8192


class Servers:
    """The servers of one cluster, by host name."""

    def __init__(self) -> None:
        self.by_host: dict[str, SimulatedPostgres] = {}
        self.system_id = str(time.time_ns())
        self.busy = False
        """Whether the primary writes WAL."""
        self.upstream_changed = asyncio.Event()


class SimulatedPostgres:
    """Implements the part of ports.postgres.PostgresServer that such a cluster uses."""

    def __init__(self, host: str, servers: Servers, state: PgState, clock: Clock) -> None:
        self._servers, self._clock = servers, clock
        servers.by_host[host] = self
        self.state = state
        self._end = Position(1, FIRST_LSN)
        self._upstream: SimulatedPostgres | None = None
        self._label = self._names = ""

    def _standbys(self) -> list["SimulatedPostgres"]:
        servers = self._servers.by_host.values()
        return [server for server in servers if server._upstream is self and server._streams()]

    def _streams(self) -> bool:
        return self._upstream is not None and self._upstream.state is PgState.PRIMARY

    async def observe(self) -> Postgres:
        system_id, timeline = self._servers.system_id, self._end.timeline
        if self.state is PgState.STOPPED:
            return Postgres(self.state, disk_timeline=timeline, system_id=system_id)
        if self.state is PgState.PRIMARY and self._servers.busy:
            self._end = Position(timeline, self._end.lsn + WAL_PER_OBSERVATION)
        standbys = self._standbys()
        for standby in standbys:
            standby._end = self._end
        return Postgres(
            self.state,
            self._end,
            replay_lsn=self._end.lsn if self.state is PgState.STANDBY else 0,
            streaming=self._streams(),
            upstream_timeline=timeline if self._streams() else 0,
            walsenders=tuple(Walsender(s._label, True, s._end.lsn) for s in standbys),
            standby_names=self._names,
            answered_at=self._clock.now(),
            system_id=system_id,
            newest_history=timeline,
        )

    async def follow(self, label: str, names: str, upstream: Upstream, *_: object) -> None:
        self._label, self._names = label, names
        self._upstream = self._servers.by_host[upstream.host]
        self._servers.upstream_changed.set()

    async def seal(self, round_: int, *_: object) -> Sealed:
        self._upstream = None
        return Sealed(round_, self._end, self._end.timeline)

    async def promote(self, term: int, names: str, *_: object) -> Promoted:
        fork, self._end = self._end, Position(term, self._end.lsn + WAL_PER_OBSERVATION)
        self.state, self._names = PgState.PRIMARY, names
        return Promoted(term, fork.timeline, fork.lsn)

    async def apply_names(self, names: str, *_: object) -> None:
        self._names = names

    async def barrier(self, names: str) -> None:
        while names and not any(standby._label in names for standby in self._standbys()):
            self._servers.upstream_changed.clear()
            await self._servers.upstream_changed.wait()

    async def probe(self, host: str, port: int) -> Answer:
        runs = self._servers.by_host[host].state in (PgState.PRIMARY, PgState.STANDBY)
        return Answer.ANSWERED if runs else Answer.REFUSED

    async def suspend_at(self, at: float | None) -> bool:
        return True

    def name_slots(self, plain: bool) -> None:
        pass

    async def _succeed(self, *_: object, **__: object) -> None:
        pass

    open = admit = checkpoint = keep_slots = set_deadline = _succeed
