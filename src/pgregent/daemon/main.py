"""Starts an agent: takes its locks, checks its configuration and the DCS, and runs it."""

import logging
import os
import resource
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import uvloop

from pgregent.common.adapters.clock import BoottimeClock
from pgregent.common.ports.postgres import ArchiveIncomplete
from pgregent.core.cluster.adopted import is_untouched
from pgregent.core.cluster.view import is_foreign_register
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.state import State
from pgregent.daemon.connected_agent import Start
from pgregent.daemon.start_checks import check_dcs, check_server, drop_unknown_parameters
from pgregent.daemon.wiring import serve
from pgregent.member.agent.dynamic_config import DynamicConfig
from pgregent.member.agent.log import configure_log, copying_log, log_config_warnings
from pgregent.member.agent.open_dcs import keys, open_dcs
from pgregent.member.agent.publish_address import address_publisher
from pgregent.member.agent.settings import (
    build_server_config,
    build_settings,
    fallback_dynamic_config,
    load_custom_conf,
    make_dir,
    watchdog_error,
)
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.default_mode import describe_default_mode, uses_default_mode
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import Loaded
from pgregent.member.config.lockfile import hold_lock
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.conf.saved_passwords import with_saved_passwords
from pgregent.member.server.control.start_failure import correct_mode
from pgregent.member.server.datadir import dynamic_copy
from pgregent.member.server.datadir.preflight import check_configuration, check_no_new_files
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.process.guard_client import is_guard_running
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
lazy from pgregent.setup.conversion.waiting import wait_for_cluster

log = logging.getLogger("pgregent")


def run_agent(loaded: Loaded, load_config: Callable[[], Loaded]) -> int:
    """Run the agent until a signal or the core ends it, and return the exit code. `load_config`
    rereads the configuration. Raises Refused if the agent cannot start."""
    with copying_log(loaded.config.state_dir):
        return _lock_and_run(loaded, load_config)


def _lock_and_run(loaded: Loaded, load_config: Callable[[], Loaded]) -> int:
    config = loaded.config
    configure_log(config.log)
    log_config_warnings(loaded.warnings, loaded.harmless)
    if config.bootstrap.existing_server is not None:
        config = wait_for_cluster(config, lambda: load_config().config)
    _check_mount_point(config.postgresql.data_dir)
    if watchdog_problem := watchdog_error(config):
        log.error("%s", watchdog_problem)
    # Idle REST connections must not use up all descriptors.
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):  # The hard limit may be above fs.nr_open.
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    bin_dir = upgraded_bin_dir.find(config.postgresql.bin_dir, config.postgresql.data_dir)
    state_dir = config.state_dir
    make_dir(state_dir)
    with ExitStack() as locks:
        locks.callback(hold_lock(state_dir / "agent.lock").release)
        correct_mode(config.postgresql.data_dir)
        upgraded_bin_dir.forget_if_superseded(config.postgresql.bin_dir, config.postgresql.data_dir)
        folder = config.postgresql.config_dir
        if folder is not None and os.access(folder, os.W_OK | os.X_OK):
            # Two members with one config_dir would overwrite each other's configuration files.
            locks.callback(hold_lock(folder / "pgregent.lock").release)
        try:
            uvloop.run(_run(config, state_dir, bin_dir, load_config))
        except Unavailable as error:
            log.error("agent exiting after an error: %s", error)
            return 1
        except ArchiveIncomplete as error:
            log.error("%s", error)
            return 1
    return 0


def _check_mount_point(data_dir: Path) -> None:
    """Warn if the data directory is a mount point. Raises Refused if the state directory next to it
    would be deleted with its pod."""
    if not (problem := tablespaces.mount_point_problem(data_dir)):
        return
    in_pod = "KUBERNETES_SERVICE_HOST" in os.environ
    if in_pod and data_dir.parent.stat().st_dev == os.stat("/").st_dev:
        raise Refused(
            f"{problem}; otherwise the member's state is lost with the pod",
            "data_dir_is_mount_point",
        )
    log.warning("%s", problem)


async def _run(
    config: AgentConfig, state_dir: Path, bin_dir: Path, load_config: Callable[[], Loaded]
) -> None:
    def in_use(dynamic: Dcs) -> ServerConfig:
        """Return the server's settings with the programs that an upgrade may have chosen since."""
        chosen = upgraded_bin_dir.read(config.postgresql.data_dir)
        return build_server_config(
            config, dynamic, Path(chosen.bin_dir) if chosen else bin_dir, None
        )

    async def check(dynamic: Dcs, current: Dcs) -> None:
        await check_configuration(in_use(dynamic), in_use(current))
        await check_no_new_files(in_use(dynamic), in_use(current))

    store = StateFile(state_dir)
    durable = store.load(config.name)
    dcs = await open_dcs(config, config.name, skip_dns=is_guard_running(state_dir), is_agent=True)
    try:
        guarded = is_guard_running(state_dir)
        at_start = await check_dcs(config, dcs, durable, guarded=guarded)
        known = at_start.known
        dynamic_config: DynamicConfig = DynamicConfig(
            dcs,
            f"{config.dcs_path}/config",
            state_dir,
            fallback_dynamic_config(config, known),
            lambda dynamic: check(dynamic, dynamic_config.current),
            bytes_max=config.dynamic_bytes_max,
        )
        # The data directory of a server that is not running may be another cluster's backup.
        spare = config.postgresql.data_dir / dynamic_copy.COPY_FILE if guarded else None
        dynamic = await dynamic_config.load(log.warning, spare)
        if known is None and uses_default_mode(config):
            log.info("%s", describe_default_mode(config))
        adopted = known is not None and is_untouched(known) and known.primary.name == config.name
        if adopted and dynamic.pause:
            # `pgregent adopt` keeps Patroni's pause: until the primary's agent runs, a Patroni that
            # is started by accident must not promote a standby.
            await dynamic_config.patch_with_retry({"pause": None})
            dynamic = await dynamic_config.load(log.warning)
        server_config = await drop_unknown_parameters(
            build_server_config(config, dynamic, bin_dir, load_custom_conf(config))
        )
        server_config = with_saved_passwords(server_config)
        settings = build_settings(config, dynamic)
        await check_server(server_config, dynamic, durable, at_start, guarded=guarded)
        log_dir = server_config.log_file.parent
        make_dir(log_dir)
        if (owner := server_config.owner) is not None:
            os.chown(log_dir, owner.uid, owner.gid)
        clock = BoottimeClock()
        state = State.at_start(settings, durable, clock.now(), clock.epoch())
        stored = at_start.register
        state.dcs.foreign = stored is not None and is_foreign_register(durable.register, stored)
        start = Start(
            config=config,
            dynamic_config=dynamic_config,
            state=state,
            store=store,
            server_config=server_config,
            dcs=dcs,
            on_address=address_publisher(state, keys(config), at_start.entries),
            load_config=load_config,
            check_dynamic=check,
        )
        await serve(start)
    finally:
        await dcs.close()
