"""Plays a chaos round: starts clients, injects one or two faults, heals them, checks the
results."""

import asyncio
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from itertools import pairwise

from pgregent.operations.drill.history import Attempt
from pgregent.operations.drill.writers import ENTRY, Pace
from tests.rigs.chaos.clients import Clients, connect
from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.chaos.dcs import DCS
from tests.rigs.chaos.links import Partition
from tests.rigs.chaos.machines import AgentKilledAt, Operator
from tests.rigs.chaos.nemesis import AGENT_START_S, DCS_START_S, Nemesis
from tests.rigs.cluster.checkers import late_acknowledgements, shared_terms
from tests.rigs.cluster.checkers.asynchronous import lawfully_lost
from tests.rigs.cluster.checkers.clones import Clone, needless
from tests.rigs.cluster.checkers.rows import lost_or_repeated
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.waiting import eventually

HEALED_WITHIN_S = 5.0
"""The seconds allowed from healing to the first acknowledgement, with room for a busy machine."""
_CLIENTS_S = 3.0
"""Seconds that a workload's clients get once writes have resumed: they reconnect all at once, and
may deadlock each other for `deadlock_timeout`."""
REDUNDANT_WITHIN_S = 60.0
_GIVE_UP_S = 60.0
_OUTLASTED_S = 30.0
_PACE = Pace(rate=40.0, connect_timeout=1.5, query_timeout=1.0)
_LEASE_S = 5.5
"""Seconds that an asynchronous cluster may wait until its old primary has stopped: after some
faults the short lease does not apply."""
_EVADE_THE_GUARD = {"freeze-node", "freeze-guard", "freeze-postgres", "freeze-postmaster"}
"""Faults after which an old primary may acknowledge commits beside the new one: its guard was
frozen, or the SIGCONT that ends the fault resumes a server that the guard has suspended."""
_DELAY_THE_WAIT = _EVADE_THE_GUARD | {"disk-frozen"}
"""Faults with which a cancel request can arrive before the commit has begun to wait for a standby,
or before the guard has run for 0.3 s of that wait."""
_NO_REWIND = "new timeline without use_pg_rewind"
_ENOUGH = 20
_LOOK_EVERY_S = 0.1
_POINT_WITHIN_S = 8.0


@dataclass(slots=True)
class Round:
    """The result of one round. Times are in seconds. `outages` has the longest time without an
    acknowledged commit at each entry point."""

    nemeses: list[str]
    workload: str
    dcs: str
    description: str = ""
    point: str = ""
    outages: dict[str, float] = field(default_factory=dict[str, float])
    resumed_s: float = 0.0
    redundant_s: float = 0.0
    acknowledged: int = 0
    unknown: int = 0
    stale: int = 0
    lost: int = 0
    """The number of rows that an asynchronous cluster has lost, and was allowed to lose."""
    violations: list[str] = field(default_factory=list[str])
    clones: list[Clone] = field(default_factory=list[Clone])
    """The first round on a cluster also has the clones of the first start."""


@dataclass(slots=True)
class Player:
    """Plays rounds on one cluster. Each round also checks the rows that earlier rounds inserted."""

    cluster: ChaosCluster
    rng: random.Random
    history: list[Attempt] = field(default_factory=list[Attempt])
    _next_number: int = 0
    # Each player has its own thread, because that has to be on this cluster's client host.
    _threads: ThreadPoolExecutor = field(default_factory=lambda: ThreadPoolExecutor(1))

    def close(self) -> None:
        """Stop the thread that injects the faults."""
        self._threads.shutdown()

    async def _in_thread(self, work: Callable[[], None]) -> None:
        await asyncio.get_running_loop().run_in_executor(self._threads, work)

    async def play(self, kinds: list[type[Nemesis]], workload: str) -> Round:
        """Play one round. Raise AssertionError if the cluster does not recover."""
        if workload == "cancels" and any(kind.name in _DELAY_THE_WAIT for kind in kinds):
            workload = "inserts"
        found = Round([kind.name for kind in kinds], workload, self.cluster.settings.dcs)
        primary = await self.cluster.wait_redundant(REDUNDANT_WITHIN_S)
        found.clones += self.cluster.journal.recovered()
        timeline = await self._timeline(primary)
        await self._make_table()
        writers = Writers(
            self.cluster.with_password(host="127.0.0.1", port=6432),
            {n: self.cluster.direct(n) for n in self.cluster.names},
            others=self.cluster.other_entries(),
            first_number=self._next_number,
            through_entry=2,
            pace=_PACE,
        )
        self._next_number = writers.next_number
        clients = Clients(self.cluster, workload, self.rng)
        await clients.start()
        try:
            with writers:
                await self._under_fire(found, kinds, primary, writers, clients)
        finally:
            self.history += writers.history
            await clients.stop()
        primary = await self.cluster.wait_redundant(REDUNDANT_WITHIN_S)
        found.violations += await clients.finish()
        if not self.cluster.settings.synchronous:
            await self._excuse_losses(found, primary)
        found.violations += await self._violations()
        if not self.cluster.settings.use_pg_rewind:
            later = await self._timeline(primary)
            # Each new timeline may leave any member with diverged WAL, also a standby.
            self.cluster.journal.allow(_NO_REWIND, *self.cluster.names * (later - timeline))
        found.clones += self.cluster.journal.recovered()
        found.violations += needless(found.clones)
        found.unknown = clients.unknown + sum(a.outcome == "unknown" for a in writers.history)
        found.stale = clients.stale
        found.acknowledged = sum(a.outcome == "ok" for a in writers.history) + clients.acknowledged
        return found

    async def _under_fire(
        self,
        found: Round,
        kinds: list[type[Nemesis]],
        primary: str,
        writers: Writers,
        clients: Clients,
    ) -> None:
        await self._written(writers, time.monotonic(), _ENOUGH, _GIVE_UP_S)
        struck_at = time.monotonic()
        nemeses: list[Nemesis] = []
        try:
            for kind in kinds:
                nemeses.append(kind(self.cluster, self.rng, primary))
                await self._in_thread(nemeses[-1].strike)
                await self._pass(self.rng.uniform(0, 1))
            if any(kind.is_outlasted for kind in kinds):
                await self._written(writers, time.monotonic() + 0.1, _ENOUGH, _OUTLASTED_S)
            await self._pass(self.rng.uniform(1, 7))
            await self._wait_for_points(nemeses)
        finally:
            found.description = "; ".join(nemesis.description for nemesis in nemeses)
            for nemesis in reversed(nemeses):
                await self._in_thread(nemesis.heal)
        healed = time.monotonic()
        healthy = asyncio.create_task(self._wait_healthy())
        allowed = HEALED_WITHIN_S + _allowance(kinds)
        if any(kind.allowance_s == DCS_START_S for kind in kinds):
            allowed += DCS[self.cluster.settings.dcs].start_s
        allowed += 0.0 if self.cluster.settings.synchronous else _LEASE_S
        await self._written(writers, healed, 1, _GIVE_UP_S)
        found.resumed_s = time.monotonic() - healed
        within = max(allowed, found.resumed_s + _CLIENTS_S)
        while time.monotonic() < healed + within and clients.progress(healed, within):
            await self._pass(0.05)
        found.violations += clients.progress(healed, within)
        if found.resumed_s > allowed:
            found.violations.append(
                f"writes were acknowledged again {found.resumed_s:.1f} s after healing, "
                f"expected within {allowed:g} s"
            )
        for entry in (ENTRY, *self.cluster.other_entries()):
            found.outages[entry] = longest_silence(writers.history, entry, struck_at)
        await self._in_thread(lambda: _end(nemeses, found))
        found.redundant_s = await healthy - healed

    async def _wait_for_points(self, nemeses: list[Nemesis]) -> None:
        """Give the agents time to reach the point at which one is to be killed. The synchronous
        standby set changes only when the old primary is back, which may take a while."""
        deadline = time.monotonic() + _POINT_WITHIN_S
        for nemesis in nemeses:
            if isinstance(nemesis, AgentKilledAt):
                while nemesis.is_due() and time.monotonic() < deadline:
                    await self._pass(_LOOK_EVERY_S)

    async def _wait_healthy(self) -> float:
        await self.cluster.wait_redundant(REDUNDANT_WITHIN_S)
        return time.monotonic()

    async def _written(self, writers: Writers, since: float, count: int, timeout: float) -> None:
        entries = (ENTRY, *self.cluster.other_entries())

        def enough() -> bool:
            self.cluster.services.look()
            return all(writers.acknowledged_since(since, entry) >= count for entry in entries)

        await eventually("commits are acknowledged", enough, timeout=timeout, every=0.05)

    async def _pass(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            self.cluster.services.look()
            await asyncio.sleep(min(left, _LOOK_EVERY_S))

    async def _timeline(self, primary: str) -> int:
        query = "SELECT pg_walfile_name(pg_current_wal_lsn())"
        async with await connect(self.cluster.direct(primary)) as conn:
            row = await (await conn.execute(query)).fetchone()
        assert row
        return int(row[0][:8], 16)

    async def _make_table(self) -> None:
        async with await connect(self.cluster.dsn) as conn:
            await conn.execute(CREATE.encode())

    async def _excuse_losses(self, found: Round, primary: str) -> None:
        """Mark the inserts that asynchronous replication was allowed to lose as failed, so that
        later checks do not expect their rows."""
        if _EVADE_THE_GUARD.isdisjoint(found.nemeses):
            found.violations += late_acknowledgements(self.history)
        keys = set(await self._keys(primary, "0/0"))
        lost = lawfully_lost(self.history, keys, await self.cluster.lossy_timelines())
        self.history = [replace(a, outcome="fail") if a.key in lost else a for a in self.history]
        found.lost = len(lost)
        beside = (p.name for disk in self.cluster.disks.values() for p in disk.place.iterdir())
        if lost and not any(".lost-wal-" in name or ".aside-" in name for name in beside):
            found.violations.append(f"no member has kept the WAL of {len(lost)} lost rows")

    async def _violations(self) -> list[str]:
        entries = (ENTRY, *self.cluster.other_entries())
        found = late_acknowledgements(self.history) + shared_terms(self.history, *entries)
        async with await connect(self.cluster.dsn) as conn:
            row = await (await conn.execute("SELECT pg_current_wal_lsn()::text")).fetchone()
        assert row
        for name in self.cluster.names:
            keys = await self._keys(name, str(row[0]))
            found += [f"{name}: {text}" for text in lost_or_repeated(self.history, keys)]
        return found

    async def _keys(self, name: str, lsn: str) -> list[int]:
        """Return the keys on a member, once it has replayed up to `lsn`."""
        query = "SELECT NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= %s::pg_lsn"
        async with await connect(self.cluster.direct(name)) as conn:

            async def has_replayed() -> bool:
                return await (await conn.execute(query, (lsn,))).fetchone() == (True,)

            await eventually(f"{name} replays up to {lsn}", has_replayed)
            cursor = await conn.execute(f"SELECT key FROM {TABLE}".encode())
            return [int(key) for (key,) in await cursor.fetchall()]


def _allowance(kinds: list[type[Nemesis]]) -> float:
    """Return the extra seconds that writes get to resume after these faults. Two partitions may
    leave no member to elect, and the guard has then stopped the primary too."""
    twice = sum(issubclass(kind, Partition) for kind in kinds) > 1
    return max(AGENT_START_S if twice else 0.0, *(kind.allowance_s for kind in kinds))


def _end(nemeses: list[Nemesis], found: Round) -> None:
    """Wait for operators' commands, and add their results and any killed agent to the round's
    result."""
    for nemesis in nemeses:
        if isinstance(nemesis, Operator):
            found.description += f" ({nemesis.finish()})"
        if isinstance(nemesis, AgentKilledAt) and (who := nemesis.died()):
            found.point = nemesis.point
            found.description += f" ({who})"


def longest_silence(history: list[Attempt], path: str, since: float) -> float:
    """Return the longest gap between acknowledgements on `path`, from the last before `since`
    on."""
    ends = sorted(a.end for a in history if a.path == path and a.outcome == "ok")
    before = [end for end in ends if end < since][-1:]
    times = before + [end for end in ends if end >= since]
    return max((b - a for a, b in pairwise(times)), default=0.0)
