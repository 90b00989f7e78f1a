"""Turns an agent's configuration into the settings of its core and of its PostgreSQL server."""

import os
import pwd
import shlex
from dataclasses import replace
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.core.types.register import Register
from pgregent.core.types.settings import CrossSite, Settings
from pgregent.member.agent.reload import START_TIMEOUT_MIN
from pgregent.member.config import schema
from pgregent.member.config.default_mode import with_default_mode
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.initdb_auth import auth_methods
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.sections.slots import ignored_names, physical_slots
from pgregent.member.config.timers import member_timing
from pgregent.member.server.server_config import ServerConfig, UpstreamCluster
from pgregent.member.server.settings import (
    AccessSettings,
    BootstrapSettings,
    CloneSettings,
    LogicalSlotConfig,
    SlotSettings,
    SubscriptionSettings,
    TimeLimits,
)
from pgregent.postgres.conf import same_cluster
from pgregent.postgres.conf.agent_files import read_custom_conf
from pgregent.postgres.connections.sql import Credentials
from pgregent.postgres.programs import installation

_UNLIMITED = {"max_slot_wal_keep_size": "-1"}


def load_custom_conf(config: AgentConfig) -> bytes | None:
    path = config.postgresql.custom_conf
    return read_custom_conf(path) if path else None


def initial_dynamic_config(config: AgentConfig) -> Dcs:
    """Return a new cluster's dynamic configuration: `bootstrap.dcs`, the default mode and, as in
    Patroni, no limit on the WAL that slots retain. An existing cluster keeps its own limit."""
    dcs = with_default_mode(config)
    shared = dcs.postgresql
    changed = {"parameters": {**_UNLIMITED, **shared.parameters}}
    return dcs.model_copy(update={"postgresql": shared.model_copy(update=changed)})


def fallback_dynamic_config(config: AgentConfig, register: Register | None) -> Dcs:
    """Return the dynamic configuration to use if neither the DCS nor this member has one. If the
    file leaves the mode open, an existing cluster's `register` shows which mode it has run in."""
    if register is None:
        return initial_dynamic_config(config)
    is_synchronous = any(sync_set.k or sync_set.strict for sync_set in register.sync_sets)
    return with_default_mode(config) if is_synchronous else config.bootstrap.dcs


def build_server_config(
    config: AgentConfig, dynamic: Dcs, bin_dir: Path, custom: bytes | None
) -> ServerConfig:
    """Return the server's configuration for these programs and this content of `custom_conf`."""
    postgresql = config.postgresql
    auth = postgresql.authentication
    owner = installation.service_owner()
    superuser = credentials(auth.superuser)
    replication = credentials(auth.replication)
    rewinder = superuser if superuser.has_secret else replication
    standby_cluster = dynamic.standby_cluster
    return ServerConfig(
        name=config.name,
        data_dir=postgresql.data_dir,
        bin_dir=bin_dir,
        configured_bin_dir=postgresql.bin_dir,
        log_file=postgresql.log_file,
        listen_host=postgresql.listen.host,
        port=postgresql.listen.port,
        superuser=superuser,
        replication=replication,
        rewind=credentials(auth.rewind) if auth.rewind is not None else rewinder,
        owner=owner,
        user=pwd.getpwuid(owner.uid).pw_name if owner is not None else None,
        parameters=config.server_parameters(dynamic),
        bootstrap=_bootstrap_settings(config),
        access=AccessSettings(
            pg_hba=tuple(same_cluster.expand(config.server_hba(dynamic), config.member_hosts)),
            pg_ident=config.server_ident(dynamic),
            pg_hosts=config.server_hosts(dynamic),
        ),
        config_dir=postgresql.config_dir,
        custom_conf=custom,
        custom_conf_path=config.postgresql.custom_conf,
        slots=_slot_settings(dynamic),
        subscriptions=SubscriptionSettings(
            is_synchronous=dynamic.synchronous_mode != "off",
            asynchronous_subscriptions=frozenset(dynamic.asynchronous_subscriptions),
        ),
        cloning=CloneSettings(
            replica_methods=config.replica_methods(dynamic), basebackup=config.basebackup(dynamic)
        ),
        limits=TimeLimits(
            start_timeout=max(START_TIMEOUT_MIN, dynamic.primary_start_timeout),
            stop_timeout=config.stop_timeout(dynamic),
            stop_limit=dynamic.primary_stop_timeout,
        ),
        scope=config.scope,
        restore_command=config.restore_command(dynamic),
        pgpass=postgresql.pgpass,
        pgbouncer_auth_file=config.pgregent.pgbouncer_auth_file,
        use_unix_socket=postgresql.use_unix_socket,
        watchdog=config.watchdog.device if config.watchdog.mode == "required" else None,
        nostream=config.tags.nostream,
        upstream_cluster=UpstreamCluster(
            host=standby_cluster.host or "",
            port=standby_cluster.port,
            slot=standby_cluster.primary_slot_name or "",
        )
        if standby_cluster.is_configured
        else None,
    )


def _bootstrap_settings(config: AgentConfig) -> BootstrapSettings:
    bootstrap = config.bootstrap
    return BootstrapSettings(
        initdb=bootstrap.initdb_options,
        initdb_auth=auth_methods(bootstrap.initdb),
        added_hba=bootstrap.pg_hba,
        restoration=bootstrap.method,
        post_bootstrap=tuple(shlex.split(bootstrap.post_bootstrap or "")),
        peer_superuser=bootstrap.peer_superuser,
        creates_buffercache=bootstrap.pg_buffercache,
    )


def _slot_settings(dynamic: Dcs) -> SlotSettings:
    return SlotSettings(
        # Without a slot, a standby that reconnects counts twice until its old walsender exits.
        use_slots=dynamic.postgresql.use_slots or dynamic.synchronous_node_count > 1,
        physical_slots=physical_slots(dynamic.applicable_slots),
        logical_slots={
            name: LogicalSlotConfig(database=slot["database"], plugin=slot["plugin"])
            for name, slot in dynamic.applicable_slots.items()
            if slot["type"] == "logical"
        },
        ignored_slots=ignored_names(dynamic.ignore_slots),
        ignore_entries=dynamic.ignore_slots,
        slot_ttl=dynamic.slot_ttl,
    )


def watchdog_error(config: AgentConfig) -> str:
    """Return why this member cannot use its required watchdog device; empty if it can."""
    device = config.watchdog.device
    if config.watchdog.mode != "required" or os.access(device, os.W_OK):
        return ""
    what = "does not exist" if not device.exists() else "is not writable"
    return (
        f"watchdog.device: {device} {what}, so this member cannot become the primary; load the "
        "kernel module (such as softdog), give this user write access, and restart the agent"
    )


def credentials(role: schema.Credentials) -> Credentials:
    return Credentials(user=role.username, password=role.secret, options=role.connection)


def make_dir(directory: Path) -> None:
    """Create a directory next to the data directory. PostgreSQL's user can reach its password file
    there, but cannot list it. Raises Refused, also if the parent directory is missing: the disk
    with this member's state may not be mounted yet."""
    try:
        directory.mkdir(exist_ok=True, mode=0o711)
    except FileNotFoundError:
        raise Refused(
            f"postgresql.data_dir: {directory.parent} does not exist; mount its disk or, on a new "
            "host, create the directory and make PostgreSQL's user its owner",
            "missing_directory",
        ) from None
    except OSError as error:
        raise Refused(f"could not create directory {directory}: {error.strerror}") from error


def build_settings(config: AgentConfig, dynamic: Dcs) -> Settings:
    own = config.pgregent
    count = dynamic.synchronous_node_count
    synchronous = dynamic.synchronous_mode != "off"
    address = config.postgresql.address
    api = config.restapi.address
    return replace(
        member_timing(config, dynamic),
        standby_grace=own.standby_grace,
        synchronous_node_count=count,
        minimum_k=1 if dynamic.synchronous_mode_strict and synchronous else 0,
        strict_after_first_standby=dynamic.strict_after_first_standby,
        site=config.site or "",
        sites=dynamic.sites,
        cross_site=CrossSite(dynamic.synchronous_cross_site),
        failback_member=dynamic.failback.member or "",
        failback_site=dynamic.failback.site or "",
        disposable_unlogged_tables=dynamic.are_unlogged_tables_disposable,
        failback_after=dynamic.failback.after,
        maximum_lag=dynamic.maximum_lag_on_failover,
        primary_start_timeout=max(START_TIMEOUT_MIN, dynamic.primary_start_timeout),
        slot_ttl=dynamic.slot_ttl,
        use_slots=dynamic.postgresql.use_slots,
        paused=dynamic.pause,
        nofailover=config.tags.never_primary or bool(watchdog_error(config)),
        priority=config.tags.failover_priority,
        nosync=config.tags.never_synchronous,
        sync_priority=config.tags.sync_priority if dynamic.synchronous_mode == "on" else 1,
        noloadbalance=config.tags.noloadbalance,
        read_only_max_lag=dynamic.read_only_max_lag,
        # Only the primary can tell a nostream standby which of the archived WAL is the cluster's.
        replicate_from="" if config.tags.nostream else config.tags.replicatefrom or "",
        clone_source=config.tags.clonefrom,
        repairs_in_place=any(method.keep_data for method in config.replica_methods(dynamic)[:1]),
        can_restore_without_primary=any(
            method.no_leader for method in config.replica_methods(dynamic)
        ),
        nostream=config.tags.nostream,
        follows_host=bool(dynamic.standby_cluster.host),
        promotes=dynamic.ends_standby_cluster,
        promotion_lsn=dynamic.cluster_switch.promotion_lsn,
        pre_promote=tuple(shlex.split(config.postgresql.pre_promote or "")),
        before_stop=tuple(shlex.split(config.postgresql.before_stop or "")),
        script_timeout=own.script_timeout,
        use_pg_rewind=dynamic.postgresql.use_pg_rewind,
        host=address.host,
        port=address.port,
        api_url=f"{config.restapi.scheme}://{api}/patroni",
        agent_pid=os.getpid(),
    )
