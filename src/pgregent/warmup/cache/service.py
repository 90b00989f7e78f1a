"""Decides when the primary surveys its cache, and when a member loads the primary's blocks."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import LiteralString, TypeVar

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.api.forward import Reply, SignedClient
from pgregent.api.node import Node, primary_record
from pgregent.config.sections.warmup import Warmup
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.core.types.settings import site_key
from pgregent.messages.warmup import FetchBlockMap, WarmupProgress
from pgregent.utilities.repeated_work import Attempts
from pgregent.utilities.threads import start_thread
from pgregent.warmup.cache import block_map
from pgregent.warmup.cache.block_map import Damaged, Heat
from pgregent.warmup.cache.loading import Loading
from pgregent.warmup.cache.memory import find_room
from pgregent.warmup.cache.shared_buffers import find_shared_buffers
from pgregent.warmup.cache.survey import write_map
from pgregent.warmup.cache.transfer import fetch_map
from pgregent.warmup.pace import Interrupted, Pace

T = TypeVar("T")

_CPU_S_PER_INTERVAL = 0.24
"""Costly rounds become rarer. By default, this is 0.8 % of a core."""
_MOST_INTERVALS = 120
_HANGS_AFTER_INTERVALS = 30
_LOOK_EVERY_S = 2.0
_RENEW_AFTER = 20
"""After so many intervals, the primary looks into shared_buffers again. The page cache still has
the blocks that have come since."""
_REPLAY_LAG = 64 << 20
_IDLE_ACTIVITY = 200
"""Blocks and rows that may be due to monitoring alone."""
_READERS_BLOCKS_PER_S = 20
_READERS_STAY_S = 3600.0
_TICKETS = 16
_SCHEDULED_EVERY_S = 30.0
_NO_MAP = "the primary's agent is of an older release, or its `restapi` does not admit this member"
_ACTIVITY: LiteralString = """
SELECT sum(pg_stat_get_db_blocks_fetched(oid) - 0.9999 * pg_stat_get_db_blocks_hit(oid)
           + pg_stat_get_db_tuples_inserted(oid) + pg_stat_get_db_tuples_updated(oid))::int8
FROM pg_database
"""


def pause_after(pace: Pace, settings: Warmup) -> float:
    """Return the seconds from a round to the next."""
    return settings.interval * min(max(1, pace.cpu_seconds / _CPU_S_PER_INTERVAL), _MOST_INTERVALS)


@dataclass(slots=True, kw_only=True)
class _Role:
    """What is known since the server has started or changed its role."""

    key: object
    due_at: float = 0.0
    has_loaded: bool = False
    loaded_version: int = 0
    activity: int = 0
    counted_at: float | None = None
    readers_until: float = 0.0
    buffers: dict[str, bytes] = field(default_factory=dict[str, bytes])
    buffers_due_at: float = 0.0
    surveys_left: int = 2
    """It takes two surveys to find the lasting blocks."""


class CacheWarmer:
    def __init__(
        self,
        node: Node,
        config: Callable[[], ServerConfig],
        settings: Callable[[], Warmup],
        client: SignedClient,
    ) -> None:
        self._node = node
        self._config = config
        self.settings = settings
        self._client = client
        self._role = _Role(key=None)
        self._attempts = Attempts(Backoff(first=2.0, limit=300.0))
        self._loading: Loading | None = None
        self._tickets: dict[str, float] = {}
        """When each planned change first asked for a round."""
        self._served_until = 0.0
        self._is_chosen = False
        self._asked = asyncio.Event()

    @property
    def map_path(self) -> Path:
        return self._config().state_dir / block_map.FILE

    def hurry(self, ticket: str, *, is_chosen: bool = False) -> WarmupProgress:
        """Have one fast round for the planned change `ticket`, and return how far that is. If this
        member `is_chosen` to take over, the primary's blocks may replace those of its readers."""
        if self._role_key() is None:
            return WarmupProgress(is_done=True)
        if not self._is_calm():
            return WarmupProgress(is_done=True, text="its cache cannot be warmed now")
        if ticket not in self._tickets:
            self._is_chosen = is_chosen
            self._tickets = dict([*self._tickets.items(), (ticket, time.monotonic())][-_TICKETS:])
            self._asked.set()
        if self._tickets[ticket] <= self._served_until:
            why = self._attempts.error or self._node.warmup.cache_note
            return WarmupProgress(is_done=True, text=why and f"the cache stays cold in part: {why}")
        if (loading := self._loading) is None or not loading.wanted:
            return WarmupProgress(is_done=False, text="listing the primary's cached blocks")
        paused = ", but replay goes first" if loading.pace.is_paused else ""
        text = f"warming the cache: {loading.done >> 20} of {loading.wanted >> 20} MB{paused}"
        return WarmupProgress(is_done=False, text=text)

    async def run(self) -> None:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(min(_LOOK_EVERY_S, self.settings().interval)):
                    await self._asked.wait()
            if (key := self._role_key()) != self._role.key:
                self._role = _Role(key=key)
                self._attempts.reset()
                self._report(cache_note="", cache_failure="", warm_bytes=0)
                if key is None:  # The map would be outdated when the work begins again.
                    with suppress(OSError, Refused):
                        await start_thread(self.map_path.unlink, "warmup")
            if ticket := self._expected_change():
                self.hurry(ticket)
            self._asked.clear()
            is_asked = max(self._tickets.values(), default=0.0) > self._served_until
            is_due = time.monotonic() >= self._role.due_at and not self._attempts.pause_left
            if self._may_work() and (is_asked or is_due):
                with suppress(Interrupted):
                    await self._round(is_asked=is_asked)

    def _role_key(self) -> object:
        """None if this member has nothing to do."""
        state = self._node.state
        may_lead = state.settings.priority > 0 and not state.settings.nofailover
        if not self.settings().cache or state.register is None or state.register.is_standby_cluster:
            return None
        if state.is_primary or may_lead:
            return state.is_primary, state.process.started_at
        return None

    def _may_work(self) -> bool:
        return self._role.key is not None and self._role.key == self._role_key() and self._is_calm()

    def _is_calm(self) -> bool:
        node = self._node
        if node.state.operations.shutdowns or node.state.postgres.fault or node.has_no_primary:
            return False
        primary = primary_record(node.state)
        return node.serving or (node.is_replica and primary is not None and primary.serving)

    def _expected_change(self) -> str:
        """Name the scheduled switchover or the failback that may soon promote this member."""
        state = self._node.state
        site = site_key(state.settings.site)
        plan = self._node.scheduled_switchover
        if plan and plan.at.timestamp() - state.epoch < self.settings().wait:
            is_meant = plan.candidate in ("", state.me.name) and site_key(plan.site) in ("", site)
            # The primary renews its map meanwhile, so a candidate asks more than once.
            turn = 0 if state.is_primary else state.epoch // _SCHEDULED_EVERY_S
            return f"{plan.at} {turn}" if is_meant or state.is_primary else ""
        if state.is_primary:
            return ""
        is_preferred = state.settings.failback_member == state.me.name
        if is_preferred or (site and site == site_key(state.settings.failback_site)):
            return f"failback {self._role.key}"
        return ""

    async def _round(self, *, is_asked: bool) -> None:
        began = time.monotonic()
        settings = self.settings()
        is_primary = self._node.state.is_primary
        is_new_primary = is_primary and not self._role.has_loaded
        speed = 1.0 if is_asked else 0.5 if is_new_primary else 0.25
        pace = Pace(share=0.8 * speed, rate=settings.max_rate * 1e6 * speed)
        try:
            if not is_primary:
                await self._follow(pace, is_asked=is_asked)
            if is_new_primary:  # A survey of a cold cache would replace the better map.
                await self._load(pace, Heat.LASTING, has_readers=False)
            if is_primary and (is_asked or not is_new_primary):
                await self._survey(pace, is_asked=is_asked)
            self._attempts.reset()
        except (Refused, Unavailable, OSError, Damaged, Bug) as error:
            self._attempts.note_failure(error)
            if is_new_primary:  # The surveys must begin nevertheless.
                self._role.has_loaded = True
        finally:
            self._loading = None
        self._served_until = began
        self._role.due_at = time.monotonic() + pause_after(pace, settings)
        problems = self._attempts.problems("warming the cache", after=2 * settings.interval)
        self._report(cache_failure="".join(problem.text for problem in problems))

    async def _in_thread(self, pace: Pace, work: Callable[[], T]) -> T:
        return await pace.run(work, lambda: self._may_continue(pace))

    def _may_continue(self, pace: Pace) -> bool:
        if time.monotonic() - pace.active_at > _HANGS_AFTER_INTERVALS * self.settings().interval:
            self._report(cache_failure="warming the cache hangs: check this member's disks")
        if self._loading is not None:
            pace.is_paused = (
                not self._node.state.is_primary and (self._node.lag() or 0) > _REPLAY_LAG
            )
            if pace.is_paused:
                self._report(cache_note="loading has paused for a lagging replay")
        return self._may_work() and not self._asked.is_set()

    async def _count_activity(self) -> int:
        """Return a count that grows when clients read from the page cache, or write. Hits in
        shared_buffers count very little, because the agent's own queries cause many."""
        async with self._config().local_session() as conn:
            return await sql.value(conn, _ACTIVITY, timeout=10.0)

    async def _survey(self, pace: Pace, *, is_asked: bool) -> None:
        role = self._role
        config = self._config()

        def survey() -> str:
            with block_map.reading(self.map_path) as old, block_map.replacing(self.map_path) as new:
                return write_map(config.data_dir, role.buffers, pace, old=old, new=new)

        if abs((activity := await self._count_activity()) - role.activity) > _IDLE_ACTIVITY:
            role.activity = activity
            role.surveys_left = 2
        if role.surveys_left > 0 or is_asked:
            if (began := time.monotonic()) >= role.buffers_due_at and not (
                is_asked and role.buffers
            ):
                role.buffers = await self._in_thread(
                    pace, lambda: asyncio.run(find_shared_buffers(config, pace))
                )
                intervals = max(_RENEW_AFTER, (time.monotonic() - began) / _CPU_S_PER_INTERVAL)
                role.buffers_due_at = began + intervals * self.settings().interval
            self._report(cache_note=await self._in_thread(pace, survey))
            role.surveys_left -= 1

    async def _follow(self, pace: Pace, *, is_asked: bool) -> None:
        role = self._role
        loop = asyncio.get_running_loop()
        primary = primary_record(self._node.state)
        assert primary is not None

        def send(request: FetchBlockMap) -> Reply:
            sending = self._client.send(primary.api_url, request)
            return asyncio.run_coroutine_threadsafe(sending, loop).result()

        version = await self._in_thread(pace, lambda: fetch_map(self.map_path, send, pace))
        if version is None:
            self._report(cache_note=_NO_MAP)
        elif is_asked or version != role.loaded_version:
            coldest = Heat.RECENT if is_asked else Heat.LASTING
            has_readers = not (is_asked and self._is_chosen) and await self._has_readers()
            await self._load(pace, coldest, has_readers=has_readers)
            role.loaded_version = version

    async def _has_readers(self) -> bool:
        """Replay does not count. The first count may be that of a former primary."""
        role = self._role
        now = time.monotonic()
        read = await self._count_activity() - role.activity
        seconds = 0.0 if role.counted_at is None else now - role.counted_at
        if read > _IDLE_ACTIVITY + seconds * _READERS_BLOCKS_PER_S:
            role.readers_until = now if role.counted_at is None else now + _READERS_STAY_S
        role.activity += read
        role.counted_at = now
        return now <= role.readers_until

    async def _load(self, pace: Pace, coldest: Heat, *, has_readers: bool) -> None:
        data_dir = self._config().data_dir
        loading = Loading(data_dir=data_dir, pace=pace, coldest=coldest, has_readers=has_readers)
        self._loading = loading
        note = await self._in_thread(
            pace, lambda: loading.run(self.map_path, find_room(has_readers=has_readers))
        )
        self._role.has_loaded = True
        self._report(cache_note=note, warm_bytes=loading.done)

    def _report(self, **changes: object) -> None:
        self._node.warmup = replace(self._node.warmup, **changes)
