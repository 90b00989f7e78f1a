"""Decides when the primary surveys its cache, and when a member loads the primary's blocks."""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import LiteralString

from pgregent.common.client.client import Client
from pgregent.common.client.replies import Reply
from pgregent.common.messages.warmup import FetchBlockMap, WarmupProgress
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import aligned
from pgregent.common.utilities.threads import start_thread
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.settings import site_key
from pgregent.core.types.warmup_status import WarmupStatus
from pgregent.member.api.node import Node, primary_record
from pgregent.member.config.sections.warmup import Warmup
from pgregent.member.warmup.cache import block_map, newest_wal, shared_buffers
from pgregent.member.warmup.cache.loading import Loading
from pgregent.member.warmup.cache.memory import find_room
from pgregent.member.warmup.cache.survey import write_map
from pgregent.member.warmup.cache.transfer import fetch_map
from pgregent.member.warmup.pace import Interrupted, Pace
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance

_CPU_S_PER_INTERVAL = 0.24
"""Costly rounds become rarer. By default, this is 0.8 % of a core."""
_MOST_INTERVALS = 120
_LOOK_EVERY_S = 2.0
_SURVEY_WAIT_S = 2.0
"""A switchover waits no longer for a new map, and then uses the last one."""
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
_NO_MAP = "the primary's agent has another key, or its `restapi` does not admit this member"
_PAUSED = "loading has paused for a lagging replay"
_ROUNDS = WorkPlan(
    name="warming the cache",
    time_limit=900.0,
    backoff=Backoff(first=2.0, limit=300.0),
    has_own_finding=True,
)
_ACTIVITY: LiteralString = """
SELECT sum(pg_stat_get_db_blocks_fetched(oid) - 0.9999 * pg_stat_get_db_blocks_hit(oid)
           + pg_stat_get_db_tuples_inserted(oid) + pg_stat_get_db_tuples_updated(oid))::int8
FROM pg_database
"""

log = logging.getLogger("pgregent")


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
    has_spared_readers: bool = False
    warm_bytes: int = 0
    note: str = ""
    """Why the last round has left blocks out."""
    activity: int = 0
    counted_at: float | None = None
    readers_until: float = 0.0
    buffers: dict[str, bytes] = field(default_factory=dict[str, bytes])
    buffers_due_at: float = 0.0
    buffers_schema: str = ""
    buffers_note: str = ""
    """Why the blocks in shared_buffers are unknown."""
    surveys_left: int = 2
    """It takes two surveys to find the lasting blocks."""


class CacheWarmer:
    def __init__(
        self,
        node: Node,
        config: Callable[[], Instance],
        settings: Callable[[], Warmup],
        client: Client,
        runner: Runner,
    ) -> None:
        self._node = node
        self._config = config
        self.settings = settings
        self._client = client
        self._role = _Role(key=None)
        self._loading: Loading | None = None
        self._tickets: dict[str, float] = {}
        """When each planned change first asked for a round."""
        self._served_until = 0.0
        self._is_chosen = False
        self._has_new_ticket = False
        """True if the running round has to give way to a fast one."""
        self._runner = runner
        self._rounds = runner.add(_ROUNDS)

    def start(self) -> None:
        self._runner.repeat(WorkPlan(name="scheduling the cache's warmup"), self.look, self._wait)
        self._runner.at_end(self._rounds.cancel)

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
        self._note_role()
        if ticket not in self._tickets:
            self._is_chosen = is_chosen
            self._tickets = dict([*self._tickets.items(), (ticket, time.monotonic())][-_TICKETS:])
            self._has_new_ticket = True
            self._rounds.forget_failures()
            self._rounds.start(self._turn)
        return self._progress(self._tickets[ticket])

    def _progress(self, asked_at: float) -> WarmupProgress:
        rounds = self._rounds
        loading = self._loading
        if why := rounds.trouble or rounds.status.error:
            return _stays_cold(why)
        if asked_at <= self._served_until:
            return _stays_cold(self._role.note) if self._role.note else WarmupProgress(is_done=True)
        if self._node.state.is_primary:
            if time.monotonic() - asked_at > time_limit(_SURVEY_WAIT_S):
                return WarmupProgress(is_done=True)
            return WarmupProgress(is_done=False, text="listing the cached blocks")
        if self._is_paused:
            return _stays_cold(_PAUSED)
        if loading is None or not loading.wanted:
            return WarmupProgress(is_done=False, text="examining the cache")
        done = min(loading.done, loading.wanted)
        text = f"warming the cache: {done >> 20} of {loading.wanted >> 20} MB"
        return WarmupProgress(is_done=False, text=text)

    async def look(self) -> None:
        """Start a round if one is due, and report the state of the work."""
        rounds = self._rounds
        rounds.plan = replace(_ROUNDS, report_after=2 * self.settings().interval)
        if self._note_role() and self._role.key is None:
            with suppress(OSError, Refused):  # The map would be outdated when the work resumes.
                await start_thread(self.map_path.unlink, "warmup")
        if ticket := self._expected_change():
            self.hurry(ticket)
        if self._may_work() and (self._is_asked or time.monotonic() >= self._role.due_at):
            rounds.start(self._turn)
        self._report()

    async def _wait(self) -> None:
        await asyncio.sleep(aligned(min(_LOOK_EVERY_S, self.settings().interval)))

    def _note_role(self) -> bool:
        """Begin again if the role has changed, and return whether it has."""
        if (key := self._role_key()) == self._role.key:
            return False
        self._role = _Role(key=key)
        self._rounds.forget_failures()
        return True

    @property
    def _is_asked(self) -> bool:
        return max(self._tickets.values(), default=0.0) > self._served_until

    @property
    def _is_paused(self) -> bool:
        return self._loading is not None and self._loading.pace.is_paused

    def _role_key(self) -> object:
        """Return a value that changes with this member's role; None if it has nothing to do."""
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

    async def _turn(self) -> None:
        """Have a round, and another for each ticket that comes meanwhile."""
        while self._may_work():
            self._has_new_ticket = False
            with suppress(Interrupted):
                await self._round(self._role, is_asked=self._is_asked)
            if not self._has_new_ticket:
                return

    async def _round(self, role: _Role, *, is_asked: bool) -> None:
        began = time.monotonic()
        settings = self.settings()
        is_primary = self._node.state.is_primary
        is_new_primary = is_primary and not role.has_loaded
        speed = 1.0 if is_asked else 0.5 if is_new_primary else 0.25
        pace = Pace(share=0.8 * speed, rate=settings.max_rate * 1e6 * speed)
        try:
            if not is_primary:
                await self._follow(role, pace, is_asked=is_asked)
            elif not (is_asked and await self._has_large_map()):
                if is_new_primary:  # A survey of a cold cache would replace the better map.
                    await self._load(role, pace, has_readers=False, is_urgent=False)
                if is_asked or not is_new_primary:
                    await self._survey(role, pace, is_asked=is_asked)
        except Interrupted:
            raise
        except Exception:
            role.has_loaded = True  # A new primary's surveys must begin nevertheless.
            self._end_round(role, began, pace)
            raise
        self._end_round(role, began, pace)

    def _end_round(self, role: _Role, began: float, pace: Pace) -> None:
        self._served_until = began
        role.due_at = time.monotonic() + pause_after(pace, self.settings())
        self._report()

    async def _has_large_map(self) -> bool:
        return await start_thread(lambda: block_map.is_large(self.map_path), "warmup")

    async def _in_thread[T](self, role: _Role, pace: Pace, work: Callable[[], T]) -> T:
        """Run `work` in a thread, as long as the role lasts. Raises Interrupted."""
        noted_at = pace.active_at

        def may_continue() -> bool:
            nonlocal noted_at
            if pace.active_at > noted_at:
                noted_at = pace.active_at
                self._rounds.note_progress()
            is_standby_loading = self._loading is not None and not self._node.state.is_primary
            pace.is_paused = is_standby_loading and (self._node.lag() or 0) > _REPLAY_LAG
            return role is self._role and self._may_work() and not self._has_new_ticket

        return await pace.run(work, may_continue)

    async def _survey(self, role: _Role, pace: Pace, *, is_asked: bool) -> None:
        config = self._config()

        def survey() -> str:
            with block_map.reading(self.map_path) as old, block_map.replacing(self.map_path) as new:
                return write_map(config.data_dir, role.buffers, pace, old=old, new=new)

        async with config.local_session() as conn:
            activity = await _count_activity(conn)
            schema, remedy = await shared_buffers.find_extension(conn)
        if abs(activity - role.activity) > _IDLE_ACTIVITY or schema != role.buffers_schema:
            role.activity = activity
            role.surveys_left = 2
        if remedy or schema != role.buffers_schema:
            role.buffers = {}
            role.buffers_due_at = 0.0
            role.buffers_schema = schema
            role.buffers_note = remedy
        if role.surveys_left > 0 or is_asked:
            is_due = time.monotonic() >= role.buffers_due_at
            if schema and is_due and not (is_asked and role.buffers):
                await self._list_buffers(role, pace)
            role.note = await self._in_thread(role, pace, survey)
            role.surveys_left -= 1

    async def _list_buffers(self, role: _Role, pace: Pace) -> None:
        config = self._config()
        began = time.monotonic()

        def listing() -> dict[str, bytes]:
            return asyncio.run(shared_buffers.list_blocks(config, role.buffers_schema, pace))

        try:
            role.buffers = await self._in_thread(role, pace, listing)
            role.buffers_note = ""
        except (Refused, Unavailable) as error:  # For example, temp_file_limit may end the listing.
            role.buffers_note = f"pg_buffercache has failed ({error})"
        intervals = max(_RENEW_AFTER, (time.monotonic() - began) / _CPU_S_PER_INTERVAL)
        role.buffers_due_at = began + intervals * self.settings().interval

    async def _follow(self, role: _Role, pace: Pace, *, is_asked: bool) -> None:
        loop = asyncio.get_running_loop()
        primary = primary_record(self._node.state)
        assert primary is not None

        def send(request: FetchBlockMap) -> Reply:
            sending = self._client.post(primary.incarnation.name, primary.api_url, request)
            return asyncio.run_coroutine_threadsafe(sending, loop).result()

        version = await self._in_thread(role, pace, lambda: fetch_map(self.map_path, send, pace))
        if version is None:
            role.note = _NO_MAP
            role.loaded_version = 0
        elif is_asked:
            is_complete = version == role.loaded_version and not role.has_spared_readers
            if not (is_complete and await self._has_large_map()):
                has_readers = not self._is_chosen and await self._has_readers(role)
                await self._load(role, pace, has_readers=has_readers, is_urgent=True)
        elif version != role.loaded_version:
            await self._load(role, pace, has_readers=await self._has_readers(role), is_urgent=False)
            role.loaded_version = version

    async def _has_readers(self, role: _Role) -> bool:
        """Whether clients read here. The first count may be that of a former primary."""
        async with self._config().local_session() as conn:
            read = await _count_activity(conn) - role.activity
        now = time.monotonic()
        seconds = 0.0 if role.counted_at is None else now - role.counted_at
        if read > _IDLE_ACTIVITY + seconds * _READERS_BLOCKS_PER_S:
            role.readers_until = now if role.counted_at is None else now + _READERS_STAY_S
        role.activity += read
        role.counted_at = now
        return now <= role.readers_until

    async def _load(self, role: _Role, pace: Pace, *, has_readers: bool, is_urgent: bool) -> None:
        data_dir = self._config().data_dir
        state = self._node.state
        loading = Loading(
            data_dir=data_dir, pace=pace, has_readers=has_readers, is_urgent=is_urgent
        )
        if not state.is_primary:
            loading.keep_wal = lambda: newest_wal.keep_cached(data_dir / "pg_wal", state.postgres)
        self._loading = loading
        began = time.monotonic()
        try:
            role.note = await self._in_thread(
                role, pace, lambda: loading.run(self.map_path, find_room(has_readers=has_readers))
            )
        finally:
            self._loading = None
        if is_urgent and (seconds := time.monotonic() - began) >= 1:
            log.info("a planned change of primary has waited %.0f s for a warm cache", seconds)
        role.has_loaded = True
        role.has_spared_readers = has_readers
        role.warm_bytes = loading.done

    def _report(self) -> None:
        role = self._role
        rounds = self._rounds
        unknown = role.buffers_note and f"the hottest blocks are unknown: {role.buffers_note}"
        self._node.warmup = WarmupStatus(
            warm_bytes=role.warm_bytes,
            cache_note=_PAUSED if self._is_paused else role.note or unknown,
            cache_failure=rounds.trouble if rounds.is_left_to_owner else "",
        )


def _stays_cold(why: str) -> WarmupProgress:
    return WarmupProgress(is_done=True, text=f"the cache stays cold in part: {why}")


async def _count_activity(conn: sql.Connection) -> int:
    """Return a count that grows when clients read from the page cache, or write. Hits in
    shared_buffers count very little, because the agent's own queries cause many."""
    return await sql.value(conn, _ACTIVITY, timeout=10.0)
