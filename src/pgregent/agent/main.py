"""Starts an agent: takes its locks, checks its configuration and the DCS, and runs it."""

import logging
import os
import resource
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import uvloop

from pgregent.adapters.clock import BoottimeClock
from pgregent.adapters.postgres import tablespaces
from pgregent.adapters.postgres.preflight import (
    check_configuration,
    check_data_dir,
    check_files,
    check_parameters,
)
from pgregent.adapters.postgres.process import installation
from pgregent.adapters.postgres.process.guard_client import guard_runs
from pgregent.agent.duplicate_name import refuse_namesake, refuse_scope, refuse_shared_slot
from pgregent.agent.dynamic_config import DynamicConfig
from pgregent.agent.log import configure_log
from pgregent.agent.open_dcs import keys, open_dcs
from pgregent.agent.patroni_keys.reader import Entries, word
from pgregent.agent.patroni_keys.writer import refuse_beside_patroni
from pgregent.agent.publish_address import publisher
from pgregent.agent.settings import (
    custom_conf_of,
    dcs_of_new_cluster,
    lacks_watchdog,
    make_dir,
    server_of,
    settings_of,
)
from pgregent.agent.start_checks import (
    check_start,
    drop_unknown_parameters,
    refuse_to_create,
    refuse_unmanaged_server,
)
from pgregent.agent.state_file import Store
from pgregent.agent.wiring import serve
from pgregent.api.tls import client_context
from pgregent.config.dynamic import Dcs
from pgregent.config.load import Loaded
from pgregent.config.lockfile import hold_lock
from pgregent.config.schema import AgentConfig
from pgregent.core.cluster_view import is_anothers
from pgregent.core.codec import Keys, decode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.migration.adoption import is_untouched
from pgregent.core.state import State
from pgregent.core.types import Durable, Register, Stage

log = logging.getLogger("pgregent")


def run_agent(loaded: Loaded, again: Callable[[], Loaded]) -> int:
    """Run the agent until a signal or the core ends it; returns the exit code. `again` reads the
    configuration again. Raises Refused if the agent could not start."""
    config = loaded.config
    configure_log(config.log)
    for warning in loaded.warnings:
        log.warning("%s", warning)
    if found := tablespaces.irreplaceable(config.postgresql.data_dir):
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
        server_config = await drop_unknown_parameters(
            server_of(config, dynamic, bin_dir, custom_conf_of(config))
        )
        settings = settings_of(config, dynamic)
        check_parameters(server_config.parameters)
        await check_files(server_config)
        if not in_hand:
            await check_start(server_config, dynamic, is_new=known is None)
        if durable.stage is Stage.NONE:
            register = durable.register or shown
            system_id = register.system_id if register is not None else ""
            check_data_dir(server_config.data_dir, server_config.bin_dir, system_id)
        if shown is None:
            refuse_unmanaged_server(server_config)
        if known is None and told.system_id:
            refuse_to_create(server_config, told.system_id)
        log_dir = server_config.log_file.parent
        make_dir(log_dir)
        if (owner := server_config.owner) is not None:
            os.chown(log_dir, owner.uid, owner.gid)
        clock = BoottimeClock()
        now = clock.now()
        state = State.of_new_life(settings, durable, now, clock.epoch())
        state.dcs_foreign = shown is not None and is_anothers(durable.register, shown)
        await serve(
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
