"""Runs this member's probes for `pgregent doctor`. The first request imports this module."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import nullcontext
from dataclasses import replace

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.errors import Refused
from pgregent.core.events import CheckPoolers, Event
from pgregent.core.fitness.scripts import BEFORE_STOP, PRE_PROMOTE
from pgregent.core.state import State
from pgregent.core.types.unapplied import Unapplied
from pgregent.member.agent.open_dcs import tls_context
from pgregent.member.agent.settings import build_server_config, load_custom_conf
from pgregent.member.api.polling import wait_until
from pgregent.member.api.tls import client_context, server_context
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import Loaded
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.datadir import preflight
from pgregent.member.server.monitor.check import RUNNING
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.doctor.gather import attempt, in_own_thread
from pgregent.operations.doctor.probe_results import Catalog, Probes
from pgregent.operations.doctor.probes import archiver, clone_room, start
from pgregent.operations.doctor.probes.catalog import read_catalog
from pgregent.operations.doctor.probes.databases import visit_databases
from pgregent.operations.doctor.probes.loading import find_load_error
from pgregent.operations.doctor.probes.logins import Login, needed_logins, try_logins
from pgregent.operations.doctor.probes.programs import missing_programs
from pgregent.operations.doctor.probes.rotation import Rotation
from pgregent.postgres.connections.sql import Server
from pgregent.postgres.system.own_thread import in_own_loop

FILES_S = 5.0
STEP_S = 20.0
POOLERS_S = 5.0
"""Time limits: for reading files, for each of the other steps, and for the poolers' watchers."""
SEARCH_S = 2.5
REGULAR_SEARCH_S = 0.25
"""Seconds of each search of the data files, on request and in the regular probes."""
_THREAD = "probes"


async def run_probes(
    config: AgentConfig,
    dynamic: Dcs,
    server: ServerConfig,
    state: State,
    load_config: Callable[[], Loaded],
    *,
    post: Callable[[Event], None],
    find_unapplied: Callable[[], Awaitable[list[Unapplied]]],
    rotation: Rotation,
    is_regular: bool,
) -> Probes:
    """Return the results within STEP_S and twice FILES_S. `config` is the one in force.

    Nobody waits for the regular probes, so they take one step at a time, and hold at most two of
    the server's connections.
    """
    if state.is_kept:
        return Probes()
    if not state.running:
        return Probes(
            unchecked=(Unchecked(what="starts and logins", why="PostgreSQL is not running"),)
        )
    if state.register is not None and state.register.pending_upgrade is not None:
        return Probes(
            unchecked=(Unchecked(what="starts and logins", why="an upgrade is in progress"),)
        )
    unchecked: list[Unchecked] = []

    turn = asyncio.Lock() if is_regular else nullcontext()

    async def step[T](
        what: str, begin: Callable[[], Awaitable[T]], limit: float = STEP_S
    ) -> T | None:
        # A coroutine that was made earlier would cause a warning if the agent stopped meanwhile.
        async with turn:
            return await attempt(what, begin(), limit, unchecked)

    def read_files[T](what: str, work: Callable[[], T]) -> Awaitable[T | None]:
        return step(what, lambda: in_own_thread(work, _THREAD), FILES_S)

    def read_disks() -> tuple[tuple[str, ...], ServerConfig | None, str]:
        return start.missing_tablespaces(server), *_next_start(load_config, dynamic, server)

    read = await read_files("whether PostgreSQL and the agent would start", read_disks)
    tablespaces, from_file, agent_error = read or ((), None, "")
    logins = _logins(server, from_file, state)

    async def try_starts() -> tuple[str, str, str]:
        if read is None:  # Leave a disk that hangs alone.
            return "", "", ""
        if error := await start.find_obstacle(server):
            return error, "", ""
        refusal = await _refusal(from_file, server) if from_file else ""
        load_error = await attempt(
            "whether libraries load", find_load_error(server), STEP_S, unchecked
        )
        return "", refusal, load_error or ""

    starts, failed, shared, databases, poolers, unapplied = await asyncio.gather(
        # On a disk that hangs, repeated trials would use up the threads of the agent's own loop.
        step("whether PostgreSQL would start", lambda: in_own_loop(server.data_dir, try_starts)),
        step("logins", lambda: try_logins(logins, unchecked)),
        step("roles, checksums, defaults and plugins", lambda: read_catalog(server)),
        step(
            "the databases",
            lambda: visit_databases(server, unchecked, rotation, is_regular=is_regular),
        ),
        _ask_poolers(state, post, unchecked),
        step("the settings in effect", find_unapplied),
    )
    catalog: Catalog | None
    catalog, archive_command = shared or (None, "")
    scripts = {f"the callback {k}": v for k, v in config.postgresql.callbacks.commands.items()}
    scripts |= {PRE_PROMOTE: state.settings.pre_promote, BEFORE_STOP: state.settings.before_stop}
    search_s = REGULAR_SEARCH_S if is_regular else SEARCH_S
    system_id = state.register.system_id if state.register is not None else ""
    files, small_disks, archive_obstacles = await asyncio.gather(
        read_files(
            "the programs of commands, and the data directory's files",
            lambda: (
                missing_programs(server, archive_command, scripts),
                start.unreadable_files(server, search_s),
            ),
        ),
        step(
            "whether a clone would fit",
            lambda: in_own_thread(
                lambda: clone_room.small_disks(server, search_s), "room for a clone"
            ),
            FILES_S,
        ),
        step(
            "whether WAL could be archived",
            lambda: archiver.find_obstacles(server, archive_command, system_id),
            FILES_S,
        ),
    )
    programs, unreadable = files or (None, ())
    start_error, refusal, load_error = starts or ("", "", "")
    return Probes(
        start_error=start_error,
        agent_error=agent_error or refusal,
        load_error=load_error,
        missing_programs=programs or {},
        archive_obstacles=archive_obstacles or (),
        missing_tablespaces=tablespaces,
        unreadable_files=unreadable,
        small_disks=small_disks or (),
        unapplied=tuple(unapplied or ()),
        failed_logins=failed or (),
        catalog=catalog,
        databases=databases,
        blocked_poolers=poolers,
        unchecked=tuple(unchecked),
    )


async def probe_logins(server: ServerConfig, state: State, limit: float = STEP_S) -> Probes:
    """Try only the logins with the credentials in force."""
    unchecked: list[Unchecked] = []
    trying = try_logins(_logins(server, None, state), unchecked)
    failed = await attempt("logins", trying, limit, unchecked)
    return Probes(failed_logins=failed or (), unchecked=tuple(unchecked))


async def probe_restart(server: ServerConfig, state: State, limit: float) -> Probes:
    """Try a start and the logins, within `limit` seconds."""
    unchecked: list[Unchecked] = []
    looking = in_own_thread(lambda: start.missing_tablespaces(server), "tablespaces")
    error, tablespaces, logins = await asyncio.gather(
        attempt("whether PostgreSQL would start", start.find_obstacle(server), limit, unchecked),
        attempt("the tablespaces", looking, min(limit, FILES_S), unchecked),
        probe_logins(server, state, limit),
    )
    return Probes(
        start_error=error or "",
        missing_tablespaces=tablespaces or (),
        failed_logins=logins.failed_logins,
        unchecked=(*unchecked, *logins.unchecked),
    )


def _next_start(
    load_config: Callable[[], Loaded], dynamic: Dcs, server: ServerConfig
) -> tuple[ServerConfig | None, str]:
    """Return the server's settings as a new agent would read them, or why it could not. Blocks."""
    try:
        config = load_config().config
    except Refused:
        return None, ""  # The facts say so, without the message, which may quote a secret.
    try:
        server_context(config.restapi)
        client_context(config.restapi, config.ctl)
        tls_context(config.zookeeper or config.etcd3 or config.consul or config.kubernetes)
        data_dir = config.postgresql.data_dir
        bin_dir = upgraded_bin_dir.find(config.postgresql.bin_dir, data_dir)
        if data_dir != server.data_dir or bin_dir != server.bin_dir:
            preflight.check_data_dir(data_dir, bin_dir, "")
        found = build_server_config(config, dynamic, bin_dir, load_custom_conf(config))
    except Refused as refused:
        return None, str(refused)
    return preflight.without_parameters(found, server.unknown_parameters), ""


async def _refusal(from_file: ServerConfig, server: ServerConfig) -> str:
    try:
        await preflight.check_files(from_file)
        await preflight.check_configuration(from_file, server)
    except Refused as refused:
        return "; ".join(str(refused).splitlines())
    return ""


def _logins(server: ServerConfig, from_file: ServerConfig | None, state: State) -> list[Login]:
    """Return the logins with the credentials in force, and with only those of the file, as a member
    with a new disk would have them."""
    upstreams = dict(_possible_upstreams(state))
    rewinds = state.settings.use_pg_rewind
    logins = list(needed_logins(server, upstreams, rewinds=rewinds))
    if from_file is None:
        return logins
    changed = replace(
        server,
        superuser=from_file.superuser,
        replication=from_file.replication,
        rewind=from_file.rewind,
    )
    later = needed_logins(changed, upstreams, rewinds=rewinds)
    return logins + [replace(login, from_file=True) for login in later if login not in logins]


def _possible_upstreams(state: State) -> Iterator[tuple[str, Server]]:
    leader = state.register.primary.name if state.register is not None else ""
    for name in sorted(state.peers):
        if (record := state.recent_record_or_dcs(name)) and record.state in RUNNING:
            is_chosen = name in (leader, state.settings.replicate_from)
            if is_chosen or record.eligible or record.clone_source:
                yield name, Server(record.host, record.port)


async def _ask_poolers(
    state: State, post: Callable[[Event], None], unchecked: list[Unchecked]
) -> dict[str, str]:
    """Have the watchers look at their poolers, and return why any does not serve."""
    if not state.poolers.reports or state.register is None or state.register.primary != state.me:
        return {}
    # Heartbeat numbers never repeat, so no answer to an earlier question counts for this one.
    number = state.heartbeats.beat + 1
    post(CheckPoolers(number))

    def silent() -> list[str]:
        return [
            name for name, (report, _) in state.poolers.reports.items() if report.checked != number
        ]

    await wait_until(lambda: not silent(), time_limit(POOLERS_S))
    why = "its watcher does not answer"
    unchecked += [Unchecked(what=f"pooler {name}", why=why) for name in silent()]
    reports = (report for report, _ in state.poolers.reports.values() if report.checked == number)
    return {report.name: report.blocked for report in reports if report.blocked}
