"""Puts one agent together from its configuration and runs it."""

import asyncio
import logging
import os
import resource
import signal
import ssl
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

import uvloop
from aiohttp import web

from pgregent.adapters import names
from pgregent.adapters.peers.auth import derive_key
from pgregent.adapters.peers.channel import PATH as CHANNEL
from pgregent.adapters.peers.channel import PeerChannel
from pgregent.adapters.postgres import installation, trial, volumes
from pgregent.adapters.postgres.check import (
    check_configuration,
    check_data_dir,
    check_files,
    check_members_login,
    check_parameters,
    unknown_parameters,
    without,
)
from pgregent.adapters.postgres.foreign import foreign_postmaster
from pgregent.adapters.postgres.guard_client import guard_runs
from pgregent.adapters.postgres.layout import ServerConfig
from pgregent.adapters.postgres.server import LocalServer
from pgregent.adapters.postgres.sql import Server
from pgregent.agent.address import publisher
from pgregent.agent.callbacks import Callbacks
from pgregent.agent.connect import keys, open_dcs
from pgregent.agent.dynamic import DynamicConfig
from pgregent.agent.events import EventLog
from pgregent.agent.failover_key import FailoverKey
from pgregent.agent.log import configure_log
from pgregent.agent.loop import Agent
from pgregent.agent.namesake import refuse_namesake, refuse_scope, refuse_shared_slot
from pgregent.agent.outage import Outage
from pgregent.agent.patroni_keys import patroni_keeper, refuse_beside_patroni
from pgregent.agent.patroni_word import Entries, word
from pgregent.agent.reload import Hooks, Reload
from pgregent.agent.scheduled_restart import keep_restart_schedule
from pgregent.agent.settings import (
    custom_conf_of,
    dcs_of_new_cluster,
    lacks_watchdog,
    make_dir,
    server_of,
    settings_of,
)
from pgregent.agent.store import Store
from pgregent.agent.taking import Taking
from pgregent.api import app
from pgregent.api import server as rest
from pgregent.api.access import Access
from pgregent.api.actions import Actions
from pgregent.api.cluster import Cluster
from pgregent.api.drill import Drill
from pgregent.api.events import Events
from pgregent.api.forward import Forward
from pgregent.api.maintenance import Maintenance
from pgregent.api.node import Node
from pgregent.api.operate import Operate
from pgregent.api.signed import SIGNED
from pgregent.api.signed_config import SignedConfig
from pgregent.api.signed_schedule import SignedSchedule
from pgregent.api.tls import client_context, server_context
from pgregent.api.ui.site import Site
from pgregent.api.wal import FetchWal, WalParts
from pgregent.config.dynamic import Dcs
from pgregent.config.load import Loaded
from pgregent.config.lockfile import hold_lock
from pgregent.config.schema import AgentConfig
from pgregent.core.adoption import is_untouched
from pgregent.core.codec import Keys, api_address, decode
from pgregent.core.effects import Announce
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Leave, Restart, RestartAgent
from pgregent.core.seen import is_anothers
from pgregent.core.state import State
from pgregent.core.types import Durable, Register, Stage
from pgregent.ports import dcs as port
from pgregent.ports.keyring import Keyring

log = logging.getLogger("pgregent")


class BoottimeClock:
    """See ports.clock.Clock."""

    def now(self) -> float:
        """See the port."""
        return time.clock_gettime(time.CLOCK_BOOTTIME)

    def epoch(self) -> float:
        """See the port."""
        return time.time()


def run_agent(loaded: Loaded, again: Callable[[], Loaded]) -> int:
    """Run the agent until a signal or the core ends it; returns the exit code. `again` reads the
    configuration again. Raises Refused if the agent could not start."""
    config = loaded.config
    configure_log(config.log)
    for warning in loaded.warnings:
        log.warning("%s", warning)
    if found := volumes.irreplaceable(config.postgresql.data_dir):
        log.warning("%s", found)
    if lacking := lacks_watchdog(config):
        log.error("%s", lacking)
    _raise_file_limit()
    bin_dir = installation.find_bin_dir(
        config.postgresql.bin_dir, data_dir=config.postgresql.data_dir
    )
    state_dir = config.postgresql.data_dir.with_name(f"{config.postgresql.data_dir.name}.pgregent")
    make_dir(state_dir)
    with ExitStack() as locks:
        locks.callback(hold_lock(state_dir / "agent.lock").release)
        folder = config.postgresql.config_dir
        if folder is not None and os.access(folder, os.W_OK | os.X_OK):
            # Two members with one config_dir would overwrite each other's configuration files.
            locks.callback(hold_lock(folder / "pgregent.lock").release)
        return _until_it_ends(config, state_dir, bin_dir, again)


def _until_it_ends(
    config: AgentConfig, state_dir: Path, bin_dir: Path, again: Callable[[], Loaded]
) -> int:
    try:
        return uvloop.run(_run(config, state_dir, bin_dir, again))
    except Unavailable as error:
        log.error("ended: %s", error)
        return 1


def _raise_file_limit() -> None:
    """Allow more open files, so that idle REST connections leave some for PostgreSQL's."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


async def _known(config: ServerConfig) -> ServerConfig:
    """The configuration without parameters that this PostgreSQL does not know, as for Patroni."""
    unknown = await unknown_parameters(config)
    for name in sorted(unknown):
        log.warning("postgresql.parameters.%s: no effect: this PostgreSQL does not know it", name)
    return without(config, unknown)


async def _prepare(
    server: LocalServer, callbacks: Callbacks, config: AgentConfig, dynamic: Dcs, *, files: bool
) -> Callable[[], Awaitable[None]]:
    """See agent.reload.Hooks."""
    custom = custom_conf_of(config) if files else server.config.custom_conf
    changed = await _known(server_of(config, dynamic, server.config.bin_dir, custom))
    await check_configuration(changed, server.config)
    # Some keys keep their old values until the agent restarts: check the mix that will be used.
    await check_files(server.config.changed_to(changed))
    reconfigure = partial(server.reconfigure, changed)
    return partial(callbacks.reconfigured, config.postgresql.callbacks, reconfigure)


async def _run(
    config: AgentConfig, state_dir: Path, bin_dir: Path, again: Callable[[], Loaded]
) -> int:
    store = Store(state_dir)
    durable = store.load(config.name)
    dcs = await open_dcs(config, config.name, hurry=guard_runs(state_dir))
    try:
        in_hand = guard_runs(state_dir)
        entries = await refuse_beside_patroni(dcs, keys(config), config.name, in_hand=in_hand)
        tls = client_context(config.restapi, config.ctl)
        await refuse_namesake(config.name, config.scope, keys(config), entries, tls, hurry=in_hand)
        shown = _register(entries, keys(config), durable)
        known = shown or durable.register
        told = word(entries, f"{config.namespace}/{config.scope}", leader_counts=False)
        # If PostgreSQL still runs under its guard, only an agent that starts can stop it.
        if not in_hand:
            refuse_scope(config, durable, shown, told)
            refuse_shared_slot(config.name, keys(config), entries, known)
        changes = DynamicConfig(
            dcs,
            f"{config.namespace}/{config.scope}/config",
            state_dir,
            dcs_of_new_cluster(config) if known is None else config.bootstrap.dcs,
            lambda dynamic: check_configuration(
                server_of(config, dynamic, bin_dir, None),
                server_of(config, changes.in_force, bin_dir, None),
            ),
        )
        dynamic = await _load(changes)
        adopted = known is not None and is_untouched(known) and known.primary.name == config.name
        if adopted and dynamic.pause:
            # `pgregent adopt` leaves Patroni's pause in force: until there is a primary's agent, a
            # Patroni that somebody starts must not promote a standby.
            await changes.change({"pause": None})
            dynamic = await _load(changes)
        server_config = await _known(server_of(config, dynamic, bin_dir, custom_conf_of(config)))
        settings = settings_of(config, dynamic)
        check_parameters(server_config.parameters)
        await check_files(server_config)
        if not in_hand:
            await _check_start(server_config, dynamic, is_new=known is None)
        if durable.stage is Stage.NONE:
            register = durable.register or shown
            system_id = register.system_id if register is not None else ""
            check_data_dir(server_config.data_dir, server_config.bin_dir, system_id)
        if shown is None:
            _refuse_foreign(server_config)
        if known is None and told.system_id:
            _refuse_to_create(server_config, told.system_id)
        log_dir = server_config.log_file.parent
        make_dir(log_dir)
        if (owner := server_config.owner) is not None:
            os.chown(log_dir, owner.uid, owner.gid)
        clock = BoottimeClock()
        now = clock.now()
        state = State.of_new_life(settings, durable, now, clock.epoch())
        state.dcs_foreign = shown is not None and is_anothers(durable.register, shown)
        await _serve(
            config,
            changes,
            state,
            store=store,
            server_config=server_config,
            dcs=dcs,
            on_address=publisher(state, keys(config), entries),
            again=again,
        )
    finally:
        await dcs.close()
    return 0


async def _load(changes: DynamicConfig) -> Dcs:
    return await changes.load(lambda text: log.warning("%s", text))


async def _check_start(config: ServerConfig, dynamic: Dcs, *, is_new: bool) -> None:
    """Raise Refused if PostgreSQL would not start, and this member's own file is at fault or there
    is no cluster yet. A mistake in a cluster's dynamic configuration is only logged: an operator
    needs a running agent to correct the mistake."""
    try:
        check_members_login(config)
    except Refused as refused:
        log.warning("%s", refused)
    found = await trial.complaint(config)
    if not found:
        return
    text = f"PostgreSQL would not start with this configuration: {found}"
    given = dynamic.postgresql.parameters.items()
    parameters = {name: value for name, value in given if name in config.parameters}
    shared = replace(config, parameters=parameters, custom_conf=b"")
    if is_new or not await trial.complaint(shared):
        raise Refused(text)
    log.error("%s: change the dynamic configuration", text)


def _refuse_foreign(config: ServerConfig) -> None:
    """Raise Unavailable if a server runs here that pgregent did not start: without the register,
    nothing says which cluster that server belongs to."""
    postmaster = foreign_postmaster(config.data_dir, config.state_dir)
    if postmaster is not None:
        raise Unavailable(
            "dcs",
            f"it holds no register, and PostgreSQL runs in {config.data_dir} (process "
            f"{postmaster}), which pgregent did not start: stop it, or see `pgregent adopt --help`",
        )


def _refuse_to_create(config: ServerConfig, system_id: str) -> None:
    """Raise Unavailable if this agent would create a cluster in the scope of a Patroni cluster."""
    if not (config.data_dir / "PG_VERSION").exists():
        raise Unavailable(
            "dcs",
            f"it holds no register, but its key `initialize` names a Patroni cluster, {system_id}, "
            f"and {config.data_dir} holds no data: to take that cluster over, run `pgregent adopt` "
            "on its primary's host; for a new one choose another scope, or see `patronictl remove`",
        )


class _Told:
    """Writes what happens to the log and to the file of events."""

    def __init__(self, name: str, file: Path, clock: BoottimeClock) -> None:
        self._name = name
        self._events = EventLog(file, name, clock.epoch)
        self.outage = Outage()
        self.newest = self._events.newest

    def look(self, state: State) -> None:
        """Follow an outage. A mistake in that must not end an agent."""
        try:
            self.outage.look(state)
        except Exception:
            log.exception("cannot tell the parts of this outage")

    def announce(self, effect: Announce) -> None:
        log.info("%s: %s (term %d): %s", self._name, effect.event, effect.term, effect.why)
        self._events.write(effect, self.outage.parts(effect.outage))

    def set_aside(self, path: Path, size: int) -> None:
        log.info("set_aside: %s, %d bytes", path, size)
        self._events.set_aside(path, size)


async def _serve(
    config: AgentConfig,
    changes: DynamicConfig,
    state: State,
    *,
    store: Store,
    server_config: ServerConfig,
    dcs: port.Dcs,
    on_address: Callable[[Server | None], None],
    again: Callable[[], Loaded],
) -> None:
    clock = BoottimeClock()
    told = _Told(config.name, server_config.state_dir / "events.jsonl", clock)
    key = Keyring(_key(config), partial(_key_of_file, again))
    tls = client_context(config.restapi, config.ctl)
    server = LocalServer(server_config, told.set_aside, config.pgregent.lease)
    server.on_address, server.fetch_wal = on_address, FetchWal(key, tls).part
    agent = Agent(
        state,
        store=store,
        server=server,
        dcs=dcs,
        keys=keys(config),
        clock=clock,
        announce=told.announce,
        before_step=told.look,
    )
    channel = PeerChannel(config.name, key, agent.on_peer, tls=tls)
    known = {n: (a.host, a.port) for n, a in config.pgregent.peers.items() if n != config.name}
    agent.know_peers(known)

    def processes() -> Mapping[str, int | None]:
        guard, postmaster = server.processes()
        return {"agent": os.getpid(), "guard": guard, "postmaster": postmaster}

    node = Node(state, config.scope, clock.now, server.version, lambda: server.slots.kept)
    access = _access(config, agent, key, [host for host, _ in known.values()])
    port_tls = server_context(config.restapi)
    taking = Taking(state, node, access, settings_of, port_tls, tls, partial(_renew, key))
    taking.take(config, changes.in_force)
    callbacks = Callbacks(state, config.scope, config.postgresql.callbacks)
    hooks = Hooks(again, partial(_prepare, server, callbacks), taking.take, taking.pending)
    reload = Reload(config, changes.in_force, server, hooks)
    failover = FailoverKey(
        dcs,
        f"{config.namespace}/{config.scope}/failover",
        node,
        post=agent.post,
        announce=told.announce,
    )
    forward = Forward(key, tls)
    actions = Actions(state, agent.post, forward.switchover, reload.ask, failover)
    keeper = patroni_keeper(dcs, keys(config), node)
    maintenance = Maintenance(node, agent.post)
    site = Site(node, Events(node, told.newest, tls), forward)
    routes = app.routes(
        node,
        processes,
        changes,
        actions,
        Operate(state, key, agent.post),
        maintenance=maintenance,
        signed_config=SignedConfig(key, changes, reload.file, reload.pending_with),
        signed_schedule=SignedSchedule(node, key, actions, maintenance),
        cluster=Cluster(node, tls),
        wal=WalParts(key, server.read_wal),
        site=site,
        drill=Drill(node, key, processes),
    )
    runner = rest.runner(rest.application([*channel.routes(), *routes], access))
    await runner.setup()
    await _listen(runner, config, port_tls)
    await channel.start()
    agent.peers, server.wants_restart = channel, partial(_restart, agent)
    _handle_signals(agent, reload)
    watching = [
        _begin(work)
        for work in (
            changes.watch(reload.change),
            reload.run(),
            callbacks.run(),
            keep_restart_schedule(node, agent.post),
            failover.watch(),
            failover.run(),
            site.run(),
            names.keep_known(access.members),
        )
    ]
    if keeper is not None:
        watching.append(_begin(keeper.run()))
    try:
        await agent.run()
        await agent.farewell()
    finally:
        for task in watching:
            task.remove_done_callback(_report_end)
            task.cancel()
        # A task that still writes could store a key again after keeper.leave() has removed it.
        await asyncio.wait(watching, timeout=0.5)
        if keeper is not None:
            await keeper.leave()
        await channel.close()
        await server.close()
        await runner.cleanup()
        await callbacks.close()


def _begin(work: Coroutine[None, None, None]) -> asyncio.Task[None]:
    task = asyncio.create_task(work)
    task.add_done_callback(_report_end)
    return task


def _report_end(task: asyncio.Task[None]) -> None:
    """Log a part of the agent that has ended before the agent: nothing else would tell."""
    error = None if task.cancelled() else task.exception()
    log.error("%r has ended; restart the agent (SIGUSR1)", task.get_coro(), exc_info=error)


def _key(config: AgentConfig) -> bytes:
    return derive_key(config.secret, config.scope)


def _access(config: AgentConfig, agent: Agent, key: Keyring, hosts: list[str]) -> Access:
    without_password = derive_key("", config.scope)

    def unproven() -> frozenset[str]:
        return SIGNED | {CHANNEL} if without_password in key.accepted() else frozenset()

    return Access(config.restapi, lambda: _member_hosts(agent, hosts), SIGNED, unproven)


def _renew(key: Keyring, config: AgentConfig) -> None:
    key.renew(_key(config))


def _key_of_file(again: Callable[[], Loaded]) -> bytes | None:
    try:
        config = again().config
    except Refused:
        return None  # The next reload reports what is wrong with the file.
    # A request that has passed Access must not make this agent accept a key that everybody knows.
    return _key(config) if config.secret else None


def _register(entries: Entries, keys: Keys, durable: Durable) -> Register | None:
    """The register in the DCS, or None. Raises Refused for a corrupt one if this member has no
    copy of the register."""
    found = entries.get(keys.register)
    try:
        return decode(Register, found.value, f"the DCS key {keys.register}") if found else None
    except Refused:
        if durable.register is None:
            raise
        return None


async def _listen(runner: web.AppRunner, config: AgentConfig, tls: ssl.SSLContext | None) -> None:
    listen = config.restapi.listen
    try:
        await rest.listen(runner, listen.host, listen.port, tls)
    except OSError as error:
        raise Refused(f"restapi.listen: cannot listen on {listen}: {error.strerror}") from error


def _member_hosts(agent: Agent, known: Iterable[str]) -> list[str]:
    """The hosts of all known members: where their PostgreSQL and their agents listen."""
    found = [agent.state.settings.host, *known]
    own = api_address(agent.state.settings.api_url)
    for record in agent.records().values():
        found.append(record.host)
        if (address := api_address(record.api_url)) is not None:
            found.append(address[0])
    return found + ([own[0]] if own else [])


def _restart(agent: Agent, why: str) -> None:
    """Have a standby's PostgreSQL started again, unless the cluster is paused. The standby may have
    become the primary meanwhile."""
    if not agent.state.settings.paused and not agent.state.is_primary:
        agent.post(Restart(why))


def _handle_signals(agent: Agent, reload: Reload) -> None:
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGHUP, reload.ask)
    loop.add_signal_handler(signal.SIGTERM, lambda: agent.post(Leave(cluster=False)))
    loop.add_signal_handler(signal.SIGINT, lambda: agent.post(Leave(cluster=True)))
    loop.add_signal_handler(signal.SIGUSR1, lambda: agent.post(RestartAgent()))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})  # `up` starts agents with a mask.
