"""Inserts unique keys through the entry point, and also directly on each node that is given."""

import asyncio
import itertools
from collections.abc import Mapping, Sequence
from random import Random

from pgregent.operations.drill.history import Attempt
from tests.rigs.cluster.checkers import seen_and_gone
from tests.rigs.cluster.checkers.rows import lost_or_repeated
from tests.rigs.cluster.workloads.client import Client
from tests.rigs.cluster.workloads.session import Connect, Session, Timeouts
from tests.rigs.cluster.workloads.workload import DIRECT, TIMEOUTS, Turn, Work, Workload

ENTRY = "entry"
_PER_CLIENT = 10_000_000
_LOOK_BACK = 20


class Inserts(Workload):
    """Checks that an acknowledged row exists exactly once, a row in doubt at most once, and a row
    whose insert failed or was never tried not at all."""

    entry_timeouts: Sequence[Timeouts] = TIMEOUTS
    direct_timeouts = DIRECT

    def __init__(
        self,
        connect_rw: Connect,
        connect_ro: Connect,
        random: Random,
        direct: Mapping[str, Connect] | None = None,
    ) -> None:
        super().__init__(connect_rw, connect_ro, random, direct)
        self.table = f"chaos_inserts_{self.suffix}"
        self.attempts: list[Attempt] = []
        self.seen: set[int] = set()

    @property
    def history(self) -> Sequence[Attempt]:
        """Return the attempts."""
        return self.attempts

    @property
    def writes(self) -> Sequence[Attempt]:
        """Return the attempts."""
        return self.attempts

    @property
    def acked_times(self) -> list[float]:
        """Return when an insert through the entry point was acknowledged."""
        return sorted(a.end for a in self.attempts if a.outcome == "ok" and a.path == ENTRY)

    async def prepare(self, session: Session) -> None:
        # No index on the key: a row that is there twice must be seen, not refused.
        await session.query(f"CREATE TABLE IF NOT EXISTS {self.table} (key bigint NOT NULL)")

    def clients(self, stop: asyncio.Event) -> Sequence[Work]:
        found = [
            self.repeat(self.connect_rw, timeouts, stop, self._insert(number, ENTRY))
            for number, timeouts in enumerate(self.entry_timeouts)
        ]
        found += [
            self.repeat(connect, self.direct_timeouts, stop, self._insert(number, name))
            for number, (name, connect) in enumerate(self.direct.items(), len(self.entry_timeouts))
        ]
        return [*found, self.repeat(self.connect_ro, DIRECT, stop, self._look, standby=True)]

    def _insert(self, number: int, path: str) -> Turn:
        keys = itertools.count(number * _PER_CLIENT)

        async def turn(client: Client) -> bool:
            key = next(keys)

            async def body(session: Session) -> None:
                await session.query(f"INSERT INTO {self.table} VALUES (%s)", key)

            done = await client.transact("READ COMMITTED", body)
            self.attempts.append(Attempt(key=key, path=path, **done.facts))
            return done.outcome == "ok"

        return turn

    async def _look(self, client: Client) -> bool:
        # The highest ctids belong to the newest rows, which are the ones that may be lost.
        done = await client.select(
            f"SELECT key FROM {self.table} ORDER BY ctid DESC LIMIT {_LOOK_BACK}"
        )
        self.seen.update(key for (key,) in done.value or ())
        return done.outcome == "ok"

    async def verdict(self, session: Session) -> list[str]:
        keys = [int(key) for (key,) in await session.query(f"SELECT key FROM {self.table}")]
        found = [str(violation) for violation in lost_or_repeated(self.attempts, keys)]
        return found + seen_and_gone(self.attempts, self.seen, keys)
