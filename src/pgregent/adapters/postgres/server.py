"""The local server: guard, tools, SQL and files put together, one method per effect."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import ParamSpec, TypeVar

from pgregent.adapters.postgres import incidents, slot_files, sql, start_failure
from pgregent.adapters.postgres.adoption import unmanaged
from pgregent.adapters.postgres.archive.completeness import Archiving
from pgregent.adapters.postgres.background import SideWork
from pgregent.adapters.postgres.conf import conf_files, post_bootstrap
from pgregent.adapters.postgres.datadir import diverged_wal, rewind, roles
from pgregent.adapters.postgres.datadir.replacement import Replacement
from pgregent.adapters.postgres.monitor import disks, end_of_wal, server_log
from pgregent.adapters.postgres.monitor.observer import Observer, now
from pgregent.adapters.postgres.monitor.probe import probe
from pgregent.adapters.postgres.monitor.safety_settings import SettingsWatch
from pgregent.adapters.postgres.postmaster import remember_pid_file
from pgregent.adapters.postgres.preflight import current_custom_conf
from pgregent.adapters.postgres.process.environment import inherited
from pgregent.adapters.postgres.process.guard_client import (
    DeadlinePassed,
    Emptied,
    Exited,
    Guard,
    GuardEvent,
    GuardLost,
    Started,
)
from pgregent.adapters.postgres.process.progress import while_it_goes_on
from pgregent.adapters.postgres.process.shutdown import CONSUMER_TIMEOUT, NO_LIMIT, stop_fast
from pgregent.adapters.postgres.process.watchdog import Watchdog
from pgregent.adapters.postgres.queries import barrier as barrier_queries
from pgregent.adapters.postgres.queries import config as config_queries
from pgregent.adapters.postgres.queries import promotion as promotion_queries
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.slots import logical, physical
from pgregent.adapters.postgres.slots.manager import MemberSlots
from pgregent.adapters.postgres.standby import catch_up_from_peer
from pgregent.adapters.postgres.standby.seal import until_sealed
from pgregent.adapters.postgres.wal import torn_record
from pgregent.adapters.postgres.wal.first_segment import fill_holes
from pgregent.adapters.postgres.wal.segments import format_lsn
from pgregent.adapters.postgres.wal.timelines import (
    correct_fork,
    ensure_history,
    fill_history,
    forks,
    history_files,
    is_stub,
    newest_history,
)
from pgregent.core.divergence import diverged_at
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Promoted, Sealed
from pgregent.core.types import MEMBER_UNFIT, PgState, Postgres, Problem
from pgregent.ports.postgres import FOLLOWED, Answer, OnExit, Original, Upstream

CHECKPOINT_PATIENCE = 300.0
"""Seconds without progress after which the agent stops waiting for a checkpoint."""
PROMOTE_TIMEOUT = 15.0
"""Seconds without progress after which the agent stops waiting for a promotion."""
REPLAY_PATIENCE = 15.0
"""Seconds without progress after which replay, which a promotion waits for, counts as stuck."""
SEAL_TIMEOUT = 10.0
BARRIER_TIMEOUT = 10.0
CATCH_UP_TIMEOUT = 10.0
CATCH_UP_NAME = "pgregent_catch_up"
"""The application_name of a standby that streams from another one in an election. It is never in
synchronous_standby_names, so this standby confirms no commits."""
POLL = 0.005
RECOVERING = (PgState.STARTING, PgState.STANDBY)
REFUSED_TO_START = 1
"""The exit code of a postmaster that gave up its start, or whose startup process did."""
REMEDY_PATIENCE = 1.0
"""Seconds to wait, after a reload, for a server that refused its agent to let the agent in."""
RELOAD_TIMEOUT = 5.0
"""Seconds for which the agent waits until the server has read its configuration again."""
OTHER_PASSWORD_AFTER = 2.0
"""Seconds for which a standby that knows two passwords tries to stream with one of them."""
MOST_RECORDS = 100_000
"""Records in which a vote looks for the last complete one: 0.5 s, if replay is that far behind."""
OOM_ADJUST = {"PG_OOM_ADJUST_FILE": "/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE": "0"}
"""These have PostgreSQL's child processes give up the protection from the OOM killer that agent,
guard and postmaster may have."""

log = logging.getLogger("pgregent")

FetchWal = Callable[[str, int, int, int], Awaitable[tuple[int, bytes]]]
P = ParamSpec("P")
T = TypeVar("T")


async def _no_agent(api_url: str, number: int, start: int, end: int) -> tuple[int, bytes]:
    raise Unavailable("peer", f"nobody asks the agent at {api_url}")


def _fill_history_below(config: ServerConfig, term: int) -> None:
    """Have the next promotion take the timeline `term`. An ancestor's file that a clone lacks is
    rebuilt: a stub in its place could reach the archive."""
    files = history_files(config.data_dir)
    if newest := max((n for n, text in files.items() if not is_stub(text)), default=0):
        fill_history(config.data_dir, newest, files[newest], config.owner)
    ensure_history(config.data_dir, {}, below=term, owner=config.owner)


class LocalServer:
    """Implements the port ports.postgres.PostgresServer, which documents the methods."""

    def __init__(
        self, config: ServerConfig, on_set_aside: Callable[[Path, int], None], lease: float = 5.0
    ) -> None:
        self.config = config
        self._config_dir = config.config_dir
        self._on_set_aside = on_set_aside
        self._on_exit: OnExit = lambda why, *, data_at_fault=True: None
        self.on_address: Callable[[sql.Server | None], None] = lambda still_at: None
        """Called with `ServerConfig.still_at` when a server is found running, or is started."""
        self.fetch_wal: FetchWal = _no_agent
        """Asks the agent at a URL for a part of a segment: its number, the part's start and end."""
        self._starts = False
        """Whether a server is being started and has not answered yet."""
        self._log_mark = server_log.Mark()
        self._is_standby = False
        """Whether this agent has started the server as a standby, and not begun to promote it."""
        self._telling: asyncio.Task[None] | None = None
        self._guard: Guard | None = None
        self._watchdog = Watchdog(lease)
        self._start = 0
        self._ended: int | None = None
        """The guard's number of the last server that ended. The agent may learn of the end before
        it handles an earlier reply of the guard, which shows the server as running."""
        self._misled = False
        """Whether recovery has read the beginning of a record that `wal_tail.cut` has overwritten
        since."""
        self._whole = False
        """Whether `wal_tail.cut` has looked at the WAL since a walreceiver could last write."""
        self._stopping = False
        self._observer = Observer(config)
        self._closing = False
        self._connecting = asyncio.Lock()
        self._replacement = Replacement(self._files, on_set_aside)
        self._side_work = SideWork(self._observer, self._files)
        self._archiving = Archiving(self._observer, self._files)
        self._settings = SettingsWatch(self._observer, self._files, self._reload)
        self._disks = disks.Disks()
        self._primary: Upstream | None = None
        """The primary, as of the last request about slots."""
        self.wants_restart: Callable[[str], None] = lambda why: None
        """Called with a reason when the running standby has to be started again."""
        self.slots = MemberSlots(self._observer, self._files)
        self._thread = ThreadPoolExecutor(1, "files")
        self._open_to_clients: bool | None = None
        """Whether the server's pg_hba.conf lets clients in; None if an earlier agent wrote it."""
        self._role: tuple[str, str, Upstream | None] = ("", "", None)
        """The newest arguments of `conf_files.write_role`: label, names and upstream."""
        self._standbys: tuple[str, ...] = ()
        """The same of `standbys`: only a primary has any."""
        self._password_tried_at = float("-inf")
        self._changed_at = 0.0
        """When the server was last told to read changed parameters, in seconds since 1970."""

    async def _files(self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Do `work` on files in the one thread for it. So an effect that was cancelled cannot write
        after the effect that replaced it."""
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._thread, partial(work, *args, **kwargs))

    # --- the guard -----------------------------------------------------------------------------

    async def open(self, on_exit: OnExit) -> None:
        """See the port."""
        self._on_exit = on_exit
        await unmanaged.end(self.config)
        await self._connect_guard()

    async def _connect_guard(self) -> Guard:
        async with self._connecting:
            return await self._connect_guard_once()

    async def _connect_guard_once(self) -> Guard:
        if self._guard is not None and not self._guard.closed.is_set():
            return self._guard
        config, self._ended = self.config, None
        guard = await Guard.connect_or_spawn(
            config.state_dir, config.data_dir, user=config.user, on_event=self._guard_event
        )
        status = await guard.status()
        self._guard, self._start = guard, status.start
        await self._watchdog.use(guard, config.watchdog)
        if status.descendants:
            with contextlib.suppress(OSError):
                self._take_started(self.config.as_started())
        self._note_postmaster(guard, status.postmaster if status.descendants else None)
        return guard

    def _note_postmaster(self, guard: Guard, pid: int | None) -> None:
        """Give the observer this postmaster, unless the postmaster or the guard has ended."""
        ended = self._ended == self._start or guard.closed.is_set()
        self._observer.postmaster = None if ended else pid

    async def _reload(self) -> None:
        await (await self._connect_guard()).signal("HUP")

    def _take_started(self, config: ServerConfig) -> None:
        """Use the configuration with which the server was started, or is about to be."""
        self.config = self._observer.config = config
        self.on_address(config.still_at)

    def _guard_event(self, event: GuardEvent) -> None:
        match event:
            case Exited(ended):
                self._ended = ended.start
                self._observer.gone()
                if not self._stopping:
                    how = f"signal {ended.signal}" if ended.signal else f"exit code {ended.code}"
                    why = f"its postmaster ended ({ended.cause or how})"
                    if self._starts and ended.code == REFUSED_TO_START:
                        self._telling = asyncio.create_task(self._tell_failed_start(why))
                    elif self._is_standby and ended.code == REFUSED_TO_START:
                        # Replay may fail just after the start. A primary's end must not wait.
                        said = server_log.since(self.config, self._log_mark)
                        why = f"{why}: {said.last_fatal}" if said.last_fatal else why
                        self._on_exit(why, data_at_fault=start_failure.blames_the_data(said))
                    else:
                        self._on_exit(why)
            case DeadlinePassed():
                self._on_exit("its authority ran out: the guard stopped it")
            case GuardLost(reason):
                if not self._closing:
                    self._observer.gone()
                    self._on_exit(f"its guard is gone ({reason})")
            case Emptied():
                pass

    async def _tell_failed_start(self, why: str) -> None:
        """Report a failed start. Find out first whether the data is at fault: a new copy of it does
        not help against a wrong setting or a full disk."""
        said = await asyncio.to_thread(server_log.since, self.config, self._log_mark)
        found, data_at_fault = await start_failure.examine(self.config, said)
        why = f"PostgreSQL does not start: {found}" if found else why
        self._on_exit(why, data_at_fault=data_at_fault)

    async def _log_in(self, timeout: float) -> sql.Connection:
        return await sql.connect(
            self.config.local, self.config.superuser, timeout=timeout, superuser=True
        )

    # --- looking -------------------------------------------------------------------------------

    async def observe(self) -> Postgres:
        """See the port."""
        lost = self._guard is None or self._guard.closed.is_set()
        if not self._closing and (lost or self._watchdog.failure):
            with contextlib.suppress(Refused, Unavailable):
                await self._watchdog.use(await self._connect_guard(), self.config.watchdog)
        seen = await self._observer.look()
        self._settings.begin(seen, self._role[1])
        self._side_work.begin(self.config, seen, self._role[2])
        if seen.state in RECOVERING:
            seen = replace(seen, divergence=self._side_work.divergence)
        in_lineage = self._side_work.in_lineage(self.config, seen)
        self._archiving.begin(self.config, seen, self._origin(), in_lineage)
        source = self._role[2]
        from_archive = source is not None and (self.config.nostream or not source.host)
        if seen.streaming or (from_archive and seen.state is PgState.STANDBY):
            await self._replacement.works(self.config)
        if seen.state is PgState.STANDBY:
            await self._choose_hosts()
            if not seen.streaming and self._role[2] is not None:
                await self._try_other_password()
        return await asyncio.to_thread(self._with_slots_and_problems, seen)

    def _with_slots_and_problems(self, seen: Postgres) -> Postgres:
        seen = self.slots.add_to(self.config, seen)
        past = incidents.current(self.config.state_dir)
        present = (*self._archiving.problems, *self._side_work.problems, *seen.problems)
        data, fault = self.config.data_dir, None
        unfit = self._watchdog.failure or disks.full(data, data / "pg_wal")
        present += (*self._settings.problems, *([Problem(MEMBER_UNFIT, unfit)] if unfit else []))
        if seen.state in (PgState.PRIMARY, PgState.STANDBY) and not self._closing:
            fault = self._observer.session_fault or self._disks.fault(self.config, seen)
        else:
            self._disks.close()
        return replace(seen, problems=(*present, *past), fault=fault)

    def _origin(self) -> Upstream | None:
        """The primary of a standby, even of a cascading one; in a standby cluster, the server that
        it streams from."""
        source = self._role[2]
        return source if source is None or self.config.followed else self._primary or source

    async def _choose_hosts(self) -> None:
        """Have a standby cluster's leader stream from a standby of the other cluster only while
        that cluster has no primary."""
        label, names, source = self._role
        leads = source is not None and source.name == FOLLOWED and self.config.followed is not None
        if leads and source != (wanted := self.followed()):
            self._role = label, names, wanted
            with contextlib.suppress(Refused, Unavailable):
                await self._files(conf_files.write_role, self.config, *self._role)
                await self._reload()

    async def probe(self, host: str, port: int) -> Answer:
        """See the port."""
        return await probe(sql.Server(host, port), self.config.superuser)

    # --- starting and stopping -----------------------------------------------------------------

    async def start(
        self,
        label: str,
        names: str,
        upstream: Upstream | None,
        standby: bool,
        deadline: float | None,
        *,
        standbys: tuple[str, ...] = (),
    ) -> None:
        """See the port."""
        guard = await self._connect_guard()
        if (postmaster := await self._end_foreign(guard)) is not None:
            # That server may have written, or been promoted: the core has to look and decide again.
            raise Unavailable(
                "postgres",
                f"somebody had started it by hand (process {postmaster}); it was shut down, since "
                "only `pgregent restart` keeps it under its guard",
            )
        if not standby:
            await self._watchdog.require(guard, self.config.watchdog)
        custom = await current_custom_conf(self.config)
        self._take_started(
            replace(self.config, config_dir=self._config_dir, still_at=None, custom_conf=custom)
        )
        config = self.config
        self._open_to_clients, self._role = standby, (label, names, upstream)
        self._standbys = standbys
        self._side_work.end()
        self._archiving.end()
        await self._files(self._archiving.before_start, config, upstream)
        if upstream is not None:
            await self.slots.logical_copies.install(config, self._publisher(upstream))
        raised = await self._files(
            conf_files.prepare_start, config, label, names, upstream, standby, standbys=standbys
        )
        # `unopened` reads the title of the startup process.
        argv = [str(config.bin_dir / "postgres"), *config.places, "--update_process_title=on"]
        env = {**inherited(config.owner), **OOM_ADJUST, "PGDATA": str(config.data_dir)}
        self._log_mark = await self._files(server_log.mark, config, time.time())
        self._is_standby = standby
        self._starts, self._misled, self._whole = True, False, upstream is None
        try:
            started = await guard.start(
                argv,
                env=env,
                cwd=config.data_dir,
                log_file=config.log_file,
                deadline=self._watchdog.before_reset(deadline),
            )
            await self._wait_for_answer(guard, started, config)
        finally:
            self._starts = False
        if raised:
            # The server runs with its primary's higher values. With its own ones in the file,
            # PostgreSQL shows that these wait for a restart.
            await self._files(conf_files.write_static, self.config)
            self._changed_at = time.time()
            await guard.signal("HUP")

    async def _wait_for_answer(self, guard: Guard, started: Started, config: ServerConfig) -> None:
        self._start = started.start
        self._note_postmaster(guard, started.pid)
        began = now()
        while not await self._observer.answers(config.start_timeout):
            with contextlib.suppress(OSError):
                remember_pid_file(config.data_dir, config.state_dir, started.pid)
            if self._observer.postmaster != started.pid:
                if self._telling is not None:
                    await self._telling
                # `on_exit` has told the core of the end; the core's decision cancels this start.
                await asyncio.sleep(5.0)
                raise Unavailable("postgres", f"it ended while it started: see {config.log_file}")
            if now() - max(began, await self._observer.recovered_at()) > config.start_timeout:
                limit = f"{config.start_timeout:.0f} s"
                raise Unavailable("postgres", f"not started in {limit} without progress")
            diverged = diverged_at(Postgres(divergence=self._side_work.divergence))
            if self._observer.unopened is not None or diverged:
                break
            self._side_work.find_end(self.config)
            self._side_work.check_for_removed_wal(self.config, self._role[2])
            await asyncio.sleep(0.02)
        with contextlib.suppress(OSError):
            remember_pid_file(config.data_dir, config.state_dir, started.pid)

    async def _end_foreign(self, guard: Guard) -> int | None:
        """Shut down a server that was started by hand, since it may be using the files that are
        about to change; returns the pid of its postmaster, None if there was none."""
        if (await guard.status()).descendants:
            return None
        return await unmanaged.end_beside_guard(self.config)

    async def stop(self, immediate: bool) -> None:
        """See the port."""
        guard = await self._connect_guard()
        self._stopping = True
        self._side_work.end()
        self._archiving.end()
        try:
            if immediate:
                await guard.kill()
            else:
                postmaster, consumers = self._observer.postmaster, await self._consumers()
                await stop_fast(guard, self.config, postmaster, consumers)
        finally:
            self._stopping = False
        self._observer.gone()

    async def _consumers(self) -> frozenset[int]:
        """The pids of the logical walsenders, as far as the server tells them at once."""
        if slot_files.logical(self.config.data_dir):
            with contextlib.suppress(Refused, Unavailable, TimeoutError):
                async with asyncio.timeout(CONSUMER_TIMEOUT), self._observer.connection() as conn:
                    return await slot_queries.consumers(conn)
        return frozenset()

    async def set_deadline(self, at: float | None) -> None:
        """See the port."""
        guard = await self._connect_guard()
        if self._observer.postmaster is not None:
            await guard.deadline(self._start, self._watchdog.before_reset(at))

    async def quit(self) -> None:
        """See the port."""
        self._closing = True
        guard = await self._connect_guard()
        await guard.quit()
        await self.close()

    async def close(self) -> None:
        """See the port."""
        self._closing = True
        self._side_work.end()
        self._archiving.end()
        self._settings.end()
        self._disks.close()
        await self._observer.close()
        await self.slots.logical_copies.close()
        await self._replacement.close()
        if self._guard is not None:
            await self._guard.close()

    def processes(self) -> tuple[int | None, int | None]:
        """See the port."""
        guard = self._guard.pid if self._guard and not self._guard.closed.is_set() else None
        return guard, self._observer.postmaster

    def version(self) -> int | None:
        """The version of the server that answered last, as a number (150004); None if none has."""
        return self._observer.version

    # --- other parameters ----------------------------------------------------------------------

    async def reconfigure(self, config: ServerConfig) -> None:
        """Use `config` from now on, except for what a running agent cannot change. A running server
        reloads its files, even if it refuses its agent. Parameters that PostgreSQL reads only at a
        start wait for the next start. Raises Refused, Unavailable."""
        self.config = self._observer.config = self.config.changed_to(config)
        if self._observer.postmaster is None:
            return
        if (self.config.data_dir / "standby.signal").exists():
            # A standby is always open to clients. A primary that an earlier agent started may be
            # open or not: `admit` opens it.
            self._open_to_clients = True
        await self._files(self._rewrite)
        if self._standbys:  # Consumers must not wait for slots that the standbys no longer use.
            write = partial(conf_files.write_role, standbys=self._standbys)
            await self._files(write, self.config, *self._role)
        guard = await self._connect_guard()
        self._changed_at = time.time()
        await guard.signal("HUP")
        until = time.monotonic() + REMEDY_PATIENCE
        while self._observer.refusal and time.monotonic() < until:
            await asyncio.sleep(POLL)
            await self._observer.answers()

    def _rewrite(self) -> None:
        conf_files.write_static(self.config)
        if self._open_to_clients is not None:
            conf_files.write_hba(self.config, open_to_clients=self._open_to_clients)
        self._rewrite_password()

    def _rewrite_password(self) -> None:
        """Write the agent's present replication password into the walreceiver's password file, and
        the present address of the server that a standby cluster follows."""
        label, names, source = self._role
        if source is not None and source.name == FOLLOWED and self.config.followed is not None:
            self._role = label, names, self.followed()
        if source is not None:
            conf_files.write_role(self.config, *self._role)

    async def _try_other_password(self) -> None:
        """Let the walreceiver try the other replication password, if the agent knows two: the
        agent's file and the role in the database do not change at the same moment."""
        now, replication = time.monotonic(), self.config.replication
        if replication.earlier and now - self._password_tried_at >= OTHER_PASSWORD_AFTER:
            self._password_tried_at = now
            self.config = replace(self.config, replication=replication.swapped())
            with contextlib.suppress(Refused):
                await self._files(self._rewrite_password)

    async def pending_restart(self) -> Mapping[str, tuple[str, str]]:
        """The parameters that wait for a restart of the server: name to the value in force and the
        value in the configuration files. Raises Unavailable."""
        if self._observer.postmaster is None:
            return {}
        until = time.monotonic() + RELOAD_TIMEOUT
        while True:
            async with self._observer.connection() as conn:
                if (
                    await config_queries.loaded_at(conn) >= self._changed_at
                    or time.monotonic() > until
                ):
                    self._changed_at = 0.0
                    return await config_queries.pending_restart(conn)
            await asyncio.sleep(POLL)

    # --- a running standby ---------------------------------------------------------------------

    async def _reconfigure(
        self,
        label: str,
        names: str,
        upstream: Upstream | None,
        *,
        at_once: bool = False,
        read_only: bool = False,
        standbys: tuple[str, ...] = (),
    ) -> None:
        self._role, self._standbys = (label, names, upstream), standbys
        self._side_work.end_feeding()
        if upstream is not None:
            self._observer.unopened, self._whole = None, False
        await self._files(
            conf_files.write_role,
            self.config,
            label,
            names,
            upstream,
            at_once=at_once,
            read_only=read_only,
            standbys=standbys,
        )
        await self._reload()

    async def follow(self, label: str, names: str, upstream: Upstream) -> None:
        """See the port."""
        # Before a server without an upstream was started, its WAL was looked at.
        whole = self._whole or self._observer.unopened is not None
        if not whole and not await self._streams_from(upstream):
            await self._reconfigure("", names, None)
            async with self._observer.connection() as conn:
                await until_sealed(conn, self.config)
                await self._cut((await status_queries.observe(conn)).replay_lsn)
        if self._misled:
            await self.stop(immediate=True)
            await self.start(label, names, upstream, True, None)
        else:
            await self._reconfigure(label, names, upstream)

    async def _streams_from(self, upstream: Upstream) -> bool:
        """Whether the server already streams from `upstream` (an earlier agent may have seen to
        that), and has replayed WAL of the timeline that it receives: then no WAL is missing."""
        async with self._observer.connection() as conn:
            status = await status_queries.observe(conn)
        receiver = status.walreceiver
        if receiver is None or receiver.status != "streaming":
            return False
        began = (await self._files(forks, self.config.data_dir)).get(receiver.received_timeline)
        there = (receiver.sender_host, receiver.sender_port) == (upstream.host, upstream.port)
        return there and (began is None or status.replay_lsn > began.switch_lsn)

    async def _cut(self, known: int) -> None:
        found = await self._files(torn_record.cut, self.config.data_dir, known)
        self._misled, self._whole = found or self._misled, True

    async def seal(self, round_: int, names: str, read_archive: bool = False) -> Sealed:
        """See the port."""
        await self._reconfigure("", names, None)
        archived = 0
        if read_archive:
            async with self._observer.connection() as conn:
                await until_sealed(conn, self.config)
            archived = await self._side_work.read_archive(self.config)
        async with self._observer.connection() as conn:
            await until_sealed(conn, self.config)
            until = time.monotonic() + SEAL_TIMEOUT
            while time.monotonic() < until:
                position = await self._observer.log_end(conn, most=MOST_RECORDS)
                if position is not None:
                    await self._files(fill_holes, self.config.data_dir, position.lsn)
                    await self._cut(position.lsn)
                    newest = max(archived, newest_history(self.config.data_dir))
                    return Sealed(round_, position, newest)
                await asyncio.sleep(POLL)
        raise Unavailable("postgres", f"it still reads its WAL after {SEAL_TIMEOUT:.0f} s")

    async def catch_up(self, round_: int, names: str, source: Upstream, until: int) -> Sealed:
        """See the port. The source is a standby and keeps no slot for this member."""
        # The log grows, even if this fails half-way: where it was seen to end no longer holds.
        self._observer.forget()
        self._whole = False
        await self._files(
            conf_files.write_role, self.config, CATCH_UP_NAME, names, source, slot=False
        )
        await self._reload()
        async with self._observer.connection() as conn:
            await self._wait_for_log(conn, until)
        return await self.seal(round_, names)

    async def read_log(self, round_: int) -> Sealed:
        """See the port."""
        await self._end_foreign(await self._connect_guard())
        end = await end_of_wal.log_end(self.config, self._observer.flushed)
        return Sealed(round_, end, newest_history(self.config.data_dir))

    async def read_wal(self, number: int, start: int, end: int) -> tuple[int, bytes]:
        """The timeline of a segment of this stopped server, and a part of it. Raises Refused."""
        if self._observer.postmaster is not None:
            raise Refused("its PostgreSQL runs: stream from it")
        return await asyncio.to_thread(
            catch_up_from_peer.read, self.config.data_dir, number, start, end
        )

    async def complete_log(self, round_: int, names: str, source: Upstream, until: int) -> Sealed:
        """See the port."""
        async with self._observer.connection() as conn:
            end = await self._observer.log_end(conn)
        if end is None:
            raise Unavailable("postgres", "it still reads its WAL")
        self._observer.forget()
        self._whole = False
        fetch = partial(self.fetch_wal, source.api_url)
        await catch_up_from_peer.complete(self.config, self._files, fetch, end.lsn, until)
        async with self._observer.connection() as conn:
            await self._wait_for_log(conn, until)
        return await self.seal(round_, names)

    async def _wait_for_log(self, conn: sql.Connection, until: int) -> None:
        """Wait until the log of this standby is known to reach `until`, or for CATCH_UP_TIMEOUT."""
        deadline = time.monotonic() + CATCH_UP_TIMEOUT
        while time.monotonic() < deadline:
            end = await self._observer.log_end(conn)
            if end is not None and end.lsn >= until:
                return
            await asyncio.sleep(POLL)

    async def promote(
        self,
        term: int,
        names: str,
        standbys: tuple[str, ...] = (),
        sent: int = 0,
        accepts_loss: bool = False,
    ) -> Promoted:
        """See the port."""
        config = self.config
        await self._watchdog.require(await self._connect_guard(), config.watchdog)
        newest, self._is_standby = newest_history(config.data_dir), False
        if newest >= term:
            raise Refused(f"a history file of timeline {newest} exists: term {term} is taken")
        await self._files(_fill_history_below, config, term)
        has_consumers = await self._files(logical.are_in_use, config)
        if has_consumers:
            sent = max(sent, self._observer.sent)
            await self._files(slot_files.note_promotion, config, term, sent, accepts_loss)
        await self._reconfigure("", names, None, at_once=True, read_only=has_consumers)
        async with self._observer.connection() as conn:
            await self._finish_replay(conn)
            if has_consumers:
                await logical.drop_copies_beyond_wal(conn, config)
            timeline = await self._end_recovery(conn)
            fork = await self._files(correct_fork, config.data_dir, timeline, config.owner)
        self._observer.sent = 0
        await self.slots.logical.finish_promotion(config)
        await physical.begin(self._observer.connection, config, standbys)
        self._observer.forget()
        # Every standby is open to clients, also one that an earlier agent started.
        self._open_to_clients = True
        return Promoted(timeline, fork.timeline, fork.switch_lsn)

    async def _end_recovery(self, conn: sql.Connection) -> int:
        """Promote; returns the new timeline. With many files on a slow disk this takes long."""
        work, observer = promotion_queries.promote(conn, timeout=NO_LIMIT), self._observer
        with contextlib.suppress(TimeoutError):
            done = await while_it_goes_on(
                work, observer.postmaster, PROMOTE_TIMEOUT, observer.promotion_goes_on
            )
            if isinstance(done, promotion_queries.Promoted):
                return done.timeline
        raise Unavailable("postgres", "promotion has not completed")

    async def _finish_replay(self, conn: sql.Connection) -> None:
        """Wait until all received WAL is replayed, and end the sessions that hold replay back. A
        lower max_standby_streaming_delay would not help: waiting replay does not read it again."""
        until, replayed = time.monotonic() + REPLAY_PATIENCE, 0
        while time.monotonic() < until:
            status = await status_queries.observe(conn)
            if not status.in_recovery or status.replay_lsn >= status.receive_lsn:
                return
            if status.replay_lsn > replayed:
                until, replayed = time.monotonic() + REPLAY_PATIENCE, status.replay_lsn
                self._observer.replay_goes_on(status)
            if await self._observer.replay_is_idle(conn):
                return
            await promotion_queries.terminate_sessions_blocking_replay(conn)
            await asyncio.sleep(POLL)
        raise Unavailable("postgres", f"replay is stuck at {format_lsn(replayed)}")

    # --- a running primary ---------------------------------------------------------------------

    async def apply_names(
        self,
        names: str,
        checkpoint: bool,
        all_walsenders: bool = False,
        standbys: tuple[str, ...] = (),
    ) -> None:
        """See the port."""
        await self.slots.logical.finish_promotion(self.config)  # An earlier agent may have died.
        await self._reconfigure("", names, None, standbys=standbys)
        until = time.monotonic() + RELOAD_TIMEOUT
        while True:
            conn = await self._log_in(2.0)
            try:
                status = await status_queries.observe(conn)
                if status.synchronous_standby_names == names:
                    if checkpoint:
                        await self._checkpoint(conn)
                    if all_walsenders:
                        await config_queries.walsenders_have_reloaded(conn)
                    return
            finally:
                await sql.close(conn)
            if time.monotonic() > until:
                shown = status.synchronous_standby_names
                raise Refused(f"synchronous_standby_names is {shown!r}, not {names!r}")
            await asyncio.sleep(POLL)

    async def admit(self) -> None:
        """See the port."""
        self._open_to_clients = True
        await self._files(conf_files.write_hba, self.config, open_to_clients=True)
        before, until = await self._loaded_at(), time.monotonic() + RELOAD_TIMEOUT
        await self._reload()
        while await self._loaded_at() == before:  # It may be earlier: a clock can be set back.
            if time.monotonic() > until:
                raise Unavailable("postgres", "the postmaster has not read pg_hba.conf again")
            await asyncio.sleep(POLL)

    async def _loaded_at(self) -> float:
        conn = await self._log_in(2.0)
        try:
            return await config_queries.loaded_at(conn)
        finally:
            await sql.close(conn)

    async def barrier(self, names: str) -> None:
        """See the port."""
        result = await barrier_queries.barrier(
            self.config.local, self.config.superuser, names=names, timeout=BARRIER_TIMEOUT
        )
        match result:
            case barrier_queries.BarrierDone():
                return
            case barrier_queries.BarrierWaiting():
                raise Unavailable("postgres", "no standby has acknowledged the barrier")
            case barrier_queries.BarrierOtherRule(found):
                raise Unavailable("postgres", f"a new session works under {found!r}")

    async def checkpoint(self) -> None:
        """See the port."""
        conn = await self._log_in(2.0)
        try:
            await self._checkpoint(conn)
        finally:
            await sql.close(conn)

    async def _checkpoint(self, conn: sql.Connection) -> None:
        work = promotion_queries.checkpoint(conn, timeout=NO_LIMIT)
        try:
            await while_it_goes_on(work, self._observer.postmaster, CHECKPOINT_PATIENCE)
        except TimeoutError:
            raise Unavailable("postgres", "the checkpoint makes no progress") from None

    def followed(self) -> Upstream:
        """See the port."""
        if (found := self.config.followed) is None:
            raise Unavailable("postgres", "the dynamic configuration has no standby_cluster")
        any_host = self._side_work.no_primary
        return Upstream(FOLLOWED, found.host, found.port, slot=found.slot, any_host=any_host)

    def name_slots(self, plain: bool) -> None:
        """See the port."""
        self.config = replace(self.config, plain_slots=plain)

    async def keep_slots(
        self,
        members: tuple[str, ...],
        fed: tuple[str, ...] = (),
        relayed: Mapping[str, int] = MappingProxyType({}),
        primary: Upstream | None = None,
    ) -> None:
        """See the port."""
        self._primary = primary
        if primary is not None and self.config.followed is None:
            await self._files(self.slots.logical_copies.report_unlisted, self.config)
        of_members = physical.OfMembers(members, fed, relayed)
        await self.slots.keep_for_members(self.config, of_members, self._role[2] is not None)
        if (origin := self._origin()) is None:
            await self.slots.logical.keep(self.config)
        elif why := await self.slots.keep_copies(self.config, origin, self._publisher(origin)):
            self.wants_restart(why)

    def _publisher(self, upstream: Upstream) -> Upstream:
        """The primary that has the logical slots: for a standby cluster, the other cluster's."""
        return upstream if self.config.followed is None else self.followed()

    # --- data directories ----------------------------------------------------------------------

    async def initdb(self) -> str:
        """See the port."""
        return await self._replacement.create(self.config)

    async def ensure_roles(self) -> None:
        """See the port."""
        await roles.create_if_due(self.config)
        await post_bootstrap.run_if_due(self.config)

    async def rewind(self, source: Upstream, lost_from: int = 0) -> None:
        """See the port."""
        await self._end_foreign(await self._connect_guard())
        if lost_from and (kept := await self._files(diverged_wal.keep, self.config, lost_from)):
            size = sum(segment.stat().st_size for segment in kept.iterdir())
            self._on_set_aside(kept, size)
        await rewind.rewind(self.config, self._files, source)

    async def copy(
        self, source: Upstream, of: Original | None = None, basebackup: bool = False
    ) -> None:
        """See the port."""
        await self._replacement.copy(self._copying(basebackup), source, of, reuse=not basebackup)

    async def clone(
        self, source: Upstream, of: Original | None = None, basebackup: bool = False
    ) -> None:
        """See the port."""

        async def stop_others() -> None:
            await self._end_foreign(await self._connect_guard())

        await self._replacement.clone(self._copying(basebackup), source, of, stop_others)

    async def restore_backup(self, system_id: str, newest: int) -> None:
        """See the port."""
        await self._replacement.restore_backup(self.config, system_id, newest)

    def _copying(self, basebackup: bool) -> ServerConfig:
        return replace(self.config, replica_methods=()) if basebackup else self.config
