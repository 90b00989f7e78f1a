"""Writes the configuration files of a member's server, and prepares its directory for a start."""

import logging
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.atomic_files import (
    file_errors,
    file_mode,
    make_dir,
    overwrite_in_place,
    remove_file,
    set_owner,
    write_file,
)
from pgregent.common.utilities.background_workers import PRELOADED, without_workers
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused
from pgregent.member.server.conf import (
    access_files,
    hosts_file,
    logging_collector,
    manual_edits,
    operator_pgpass,
    post_bootstrap,
    tls_files,
)
from pgregent.member.server.conf.passfile import pass_entries
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import (
    DEFAULT_PARAMETERS,
    LOGICAL_PARAMETERS,
    Rehearsal,
    ServerConfig,
    raise_to_primary_values,
)
from pgregent.postgres.conf import agent_files, auto_conf, base_settings, socket_dirs, wal_sizes
from pgregent.postgres.connections import sql
from pgregent.postgres.datadir import slot_state
from pgregent.postgres.formats import conf_format, layout
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.system.postmaster import remove_stale_pid_file
from pgregent.postgres.wal import torn_record
from pgregent.postgres.wal.control_file import ControlData
from pgregent.postgres.wal.first_segment import complete_first_segments
from pgregent.postgres.wal.timelines import remove_trailing_stubs

log = logging.getLogger("pgregent")

REMOVED_CONF = "alter-system.removed.conf"
"""The file in the state directory that keeps the lines removed from postgresql.auto.conf."""
SPARSE_NEEDS_BYTES = 4 << 30
"""The free space that sparse segments require. On a full disk, a write to one ends the server,
whereas a failure to fill a segment with zeros ends only the walreceiver."""
_ENVIRONMENT_OVERRIDES = {
    "password": "",
    "hostaddr": "",
    "options": "",
    "target_session_attrs": "any",
}
"""The server inherits the agent's environment. These options override variables such as PGPASSWORD,
because the walreceiver must not be able to log in without its password file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleSettings:
    """What a server's role consists of. A primary or a sealed standby has no `upstream`."""

    label: str = ""
    """The application_name."""
    names: str = ""
    """synchronous_standby_names."""
    upstream: Upstream | None = None
    standbys: tuple[str, ...] = ()
    """The members that must have a commit before logical consumers get it; none on a standby."""
    retries_slowly: bool = False
    sparse_segments: bool = False
    """Both apply only to a standby that streams: see walreceiver_tuning.py."""


def prepare_start(config: ServerConfig, role: RoleSettings, standby: bool) -> bool:
    """Prepare the data directory for a start, as a standby or as a primary that is closed to
    clients. Return True if a standby's parameters were raised to its primary's values."""
    owner = config.owner
    data = config.data_dir
    post_bootstrap.check_not_failed(data)
    remove_stale_pid_file(data, config.state_dir)
    tls_files.restore(config)
    _make_socket_dir(config)
    if not config.conf_dir.exists():
        # The operator's restore command could have created it, but has not.
        with file_errors(f"could not create config_dir {config.conf_dir}"):
            make_dir(config.conf_dir, owner)
    conf_format.ensure_base_conf(config.conf_dir, data, owner)
    strip_auto_conf(config)
    control = config.control_data(data) if standby else None
    raised = write_static(config, control)
    if why := logging_collector.collector_problem(config):
        log.warning("%s", why)
    socket_dirs.prepare(config, _socket_directories(config))
    access_files.write_hba(config, open_to_clients=standby)
    write_role(config, role)
    slot_files.set_flags(config)
    remove_trailing_stubs(data)
    if control is not None:
        slot_state.remove_conflict_slot(config)
        if not (data / "standby.signal").exists():
            slot_state.clear_feedback(config)
        complete_first_segments(data)
        torn_record.erase(data, control.redo_lsn)
    for signal_file in layout.PROMOTE_SIGNALS:
        remove_file(data / signal_file)
    conf_format.set_standby_signal(data, standby, owner)
    return raised


def write_static(
    config: ServerConfig, control: ControlData | None = None, *, segment_size: int = 0
) -> bool:
    """Write the files that depend only on the configuration, not on the member's role.

    Pass `control` for a standby that is about to start: its parameters are raised to the primary's
    values where required, and the result is True if any was. `segment_size` overrides the data
    directory's.
    """
    include = _included_file(config)
    if config.custom_conf is not None:
        # Include a copy of the operator's file that PostgreSQL's parser has accepted. A later error
        # in the original would keep the server from reloading its upstream and synchronous
        # standbys.
        _write(config, include, config.custom_conf)
    parameters = config.all_parameters(config.name)
    raised = control is not None and raise_to_primary_values(parameters, control)
    if config.major < Since.NO_TRIGGER_FILE:
        parameters["promote_trigger_file"] = ""
    if logging_collector.collector_problem(config):
        parameters["logging_collector"] = "off"
    logical_slots = slot_state.logical_slot_names(config.data_dir)
    managed = slot_files.read_created(config) | slot_files.read_tracked(config).names
    if config.slots.logical_slots or logical_slots & managed:
        parameters |= LOGICAL_PARAMETERS
        if config.major >= Since.FAILOVER_SLOTS:
            parameters["sync_replication_slots"] = "off"  # It fails on the agent's slot copies.
    elif logical_slots:
        # With a logical slot, PostgreSQL does not start at a lower wal_level.
        parameters["wal_level"] = "logical"
    if config.major >= Since.DECODING_ON_DEMAND and not config.needs_logical_wal:
        parameters["wal_level"] = "replica"  # The slots need no restart.
    if config.config_dir is not None:
        # pg_rewind starts a server to finish recovery, which finds its data by this parameter.
        parameters["data_directory"] = str(config.data_dir)
    parameters["unix_socket_directories"] = _socket_directories(config)
    if config.rehearsal is not None and config.rehearsal.omits_libraries:
        parameters[PRELOADED] = without_workers(_configured_libraries(config, config.rehearsal))
    parameters |= hosts_file.parameters(config)
    sizes = wal_sizes.defaults(segment_size or config.segment_size())
    defaults = {**DEFAULT_PARAMETERS, **sizes, **hosts_file.defaults(config)}
    text = agent_files.postgresql_conf(parameters, defaults=defaults, include=include)
    manual_edits.save_and_log(config.conf_file, config.state_dir)
    _write(config, conf_format.POSTGRESQL_CONF, manual_edits.with_checksum(text))
    access_files.write_ident(config)
    access_files.write_hosts(config)
    return raised


def _write(dirs: Directories, name: str, text: str | bytes, *, durably: bool = True) -> None:
    file = dirs.conf_dir / name
    write_file(file, text, dirs.owner, durably=durably, mode=file_mode(dirs.data_dir))


def _included_file(config: ServerConfig) -> str:
    return conf_format.BASE_CONF if config.custom_conf is None else conf_format.CUSTOM_CONF


def _configured_libraries(config: ServerConfig, rehearsal: Rehearsal) -> str:
    """Return the libraries that the server would preload if there were no rehearsal."""
    altered = auto_conf.read_aside(rehearsal.altered_file) if rehearsal.altered_file else {}
    given = {**config.parameters, **altered}
    if PRELOADED in given:
        return given[PRELOADED]
    return base_settings.read(config, config.conf_dir / _included_file(config), PRELOADED)


def _socket_directories(config: ServerConfig) -> str:
    given = config.socket_directories
    if "unix_socket_directories" in config.parameters:
        return given
    own = socket_dirs.default_directories(config, config.conf_dir / _included_file(config))
    return ", ".join(filter(None, (config.outside_data_dir(own), given)))


def strip_auto_conf(dirs: Directories, *also: str, state_dir: Path | None = None) -> None:
    """Undo ALTER SYSTEM for the parameters that the agent manages, and for `also`."""
    backup = (state_dir or dirs.state_dir) / REMOVED_CONF
    stripped = auto_conf.strip_auto_conf(dirs.data_dir, dirs.owner, backup, also)
    if stripped:
        names = ", ".join(stripped)
        log.warning(
            "pgregent manages %s, which %s would override: moved the lines to %s; if they came "
            "from ALTER SYSTEM, use `pgregent edit-config --pg` instead",
            names,
            conf_format.AUTO_CONF,
            backup,
        )


def _make_socket_dir(instance: Instance) -> None:
    directory = instance.socket_dir
    if instance.relative_socket_dir in instance.socket_directories:
        directory.mkdir(mode=0o755, exist_ok=True)
        # No server runs, so these files are stale. If another process has reused the pid in a lock
        # file, PostgreSQL does not start.
        for stale in directory.glob(".s.PGSQL.*"):
            remove_file(stale)
        set_owner(directory, instance.owner)


def write_role(
    config: ServerConfig,
    given: RoleSettings,
    *,
    no_apply_delay: bool = False,
    read_only: bool = False,
) -> None:
    """Write the settings that change while the server runs: its upstream and synchronous standbys.
    See agent_files.Role for `no_apply_delay` and `read_only`."""
    upstream = given.upstream
    strip_auto_conf(config, *(["recovery_min_apply_delay"] if no_apply_delay else []))
    if upstream is None or config.nostream or not upstream.host:
        config.passfile.unlink(missing_ok=True)
        # PostgreSQL itself runs restore_command for the upstream cluster's WAL, since no commit
        # here depends on that.
        restore = config.restore_command if upstream is not None and not upstream.host else ""
        role = agent_files.Role(
            restore_command=restore,
            synchronous_standby_names=given.names,
            from_archive=upstream is not None,
            no_apply_delay=no_apply_delay,
            read_only=read_only,
            synchronized_slots=_synchronized_slots(config, given.standbys),
        )
    else:
        entries = conf_format.pass_file(pass_entries(upstream, config.replication))
        write_file(config.passfile, entries, config.owner, durably=False)
        operator_pgpass.update(config, entries)
        user = config.replication.user
        selection = _host_selection_options(upstream)
        options = {**_ENVIRONMENT_OVERRIDES, **config.replication.options, **selection}
        if config.major >= Since.WALSENDER_SHUTDOWN_TIMEOUT:
            # A switchover needs the primary to send all WAL before it stops.
            options["options"] = "-cwal_sender_shutdown_timeout=-1"
        source = conf_format.Upstream(
            host=upstream.host,
            port=upstream.port,
            user=user,
            passfile=config.passfile,
            application_name=given.label,
            options=options,
        )
        own_slot = config.slot_of(config.name) if config.slots.use_slots else ""
        role = agent_files.Role(
            upstream=source,
            slot=own_slot if upstream.slot is None else upstream.slot,
            synchronous_standby_names=given.names,
            retries_slowly=given.retries_slowly,
            sparse_segments=given.sparse_segments and _allows_sparse_segments(config),
        )
    text = agent_files.role_conf(role)
    manual_edits.save_and_log(config.conf_dir / conf_format.ROLE_CONF, config.state_dir)
    try:
        _write(config, conf_format.ROLE_CONF, manual_edits.with_checksum(text), durably=False)
    except Refused:
        # On a full disk a standby must still be able to seal: an election may need its vote.
        if not overwrite_in_place(config.conf_dir / conf_format.ROLE_CONF, text):
            raise


def _allows_sparse_segments(instance: Instance) -> bool:
    try:
        free = shutil.disk_usage(instance.data_dir / "pg_wal").free
    except OSError:
        return False
    return free >= SPARSE_NEEDS_BYTES and "wal_init_zero" not in instance.parameters


def _host_selection_options(upstream: Upstream) -> Mapping[str, str]:
    """Return the libpq options that choose among the upstream's hosts."""
    return {} if upstream.any_host else sql.Server(upstream.host, upstream.port).options


def _synchronized_slots(config: ServerConfig, standbys: tuple[str, ...]) -> tuple[str, ...]:
    """Return the value for synchronized_standby_slots; empty if the operator sets it."""
    # An existing slot keeps wal_level = logical, whatever the configuration says.
    can_decode = config.allows_logical_slots or slot_state.logical_slot_names(config.data_dir)
    needed = standbys and can_decode and config.slots.use_slots
    if not needed or config.major < Since.FAILOVER_SLOTS:
        return ()
    is_set_by_operator = "synchronized_standby_slots" in config.parameters
    return () if is_set_by_operator else tuple(map(config.slot_of, standbys))
