"""The roles, settings and parameters of a member's server."""

import hashlib
import re
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field, fields, replace
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.background_workers import NO_SUBSCRIPTION_WORKERS
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused
from pgregent.member.server.settings import (
    AccessSettings,
    BootstrapSettings,
    CloneSettings,
    SlotSettings,
    SubscriptionSettings,
    TimeLimits,
)
from pgregent.postgres.conf import wal_sizes
from pgregent.postgres.conf.setting_lines import Value
from pgregent.postgres.connections.sql import Connection, Credentials, Server, session
from pgregent.postgres.instance import Instance
from pgregent.postgres.wal import segments
from pgregent.postgres.wal.control_file import ControlData

FIXED_PARAMETERS: Mapping[str, Value] = {
    "hot_standby": "on",
    "restart_after_crash": "off",
    "wal_log_hints": "on",
    "full_page_writes": "on",
    "wal_retrieve_retry_interval": "20ms",
    "recovery_end_command": "",
    "recovery_target": "",
    "recovery_target_lsn": "",
    "recovery_target_name": "",
    "recovery_target_time": "",
    "recovery_target_xid": "",
}
"""Parameters that pgregent relies on; no configuration overrides them."""

CLUSTER_PARAMETERS: Mapping[str, Value] = {
    "wal_level": "replica",
    "max_connections": 100,
    "max_wal_senders": 10,
    "max_replication_slots": 10,
    "max_worker_processes": 8,
    "max_locks_per_transaction": 64,
    "max_prepared_transactions": 0,
    "track_commit_timestamp": "off",
    "fsync": "on",
    "synchronous_commit": "on",
}
"""Defaults of parameters that only pgregent's configuration may set, not PostgreSQL's files: they
must match on all members, or decide whether an acknowledged commit can be lost."""

LOGICAL_PARAMETERS: Mapping[str, Value] = {"wal_level": "logical", "hot_standby_feedback": "on"}
"""Forced when there are logical slots. The feedback stops the primary from removing catalog rows
that a standby's copies of the slots need."""

DEFAULT_PARAMETERS: Mapping[str, Value] = {
    "wal_keep_size": "128MB",
    "max_slot_wal_keep_size": "1GB",
    "password_encryption": "scram-sha-256",
    "wal_receiver_timeout": "10s",
    "wal_sender_timeout": "10s",
    "tcp_keepalives_idle": 10,
    "tcp_keepalives_interval": 5,
    "tcp_keepalives_count": 3,
    "log_line_prefix": "%m [%p] %q%u@%d ",
}

COPY_PREFIX = "pgregent_for_"
"""Begins the name of a standby's copy of a member's slot; see `copy_name`."""

HOLD_COMMAND = (
    "echo pgregent: this archive may belong to another cluster, see pgregent why >&2; false"
)
"""Replaces an archive_command that must not run. It fails, so that PostgreSQL keeps the WAL."""

_ALL_WAL_MB = 2**31 - 1


@dataclass(frozen=True, slots=True, kw_only=True)
class UpstreamCluster:
    """A standby cluster's upstream: libpq host and port lists (no host: archive only), and slot."""

    host: str
    port: str
    slot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Rehearsal:
    """What keeps a rehearsal away from production; see standby_cluster/isolation.py."""

    stops_subscriptions: bool
    discards_wal: bool
    """True if a rewind need not save the WAL that it removes."""
    omits_libraries: bool = False
    """True if the server preloads no library that runs jobs or subscriptions."""
    altered_file: Path | None = None
    """It has the lines of postgresql.auto.conf that would override the isolation."""

    def parameters(self, major: int) -> dict[str, Value]:
        """Return the parameters that override the configured ones. All WAL is kept, on standbys
        too: the rewind at the end needs it, and so does the archive after a replacement."""
        return {
            "archive_command": HOLD_COMMAND,
            "archive_cleanup_command": "",
            "wal_keep_size": _ALL_WAL_MB,
            **({"archive_library": ""} if major >= Since.ARCHIVE_LIBRARY else {}),
            **(NO_SUBSCRIPTION_WORKERS if self.stops_subscriptions else {}),
        }


@dataclass(frozen=True, kw_only=True)
class Reloadable:
    """The part of `ServerConfig` that a reload replaces. A setting needs no restart of the agent if
    it is declared here, or in one of these groups."""

    access: AccessSettings = field(default_factory=AccessSettings)
    cloning: CloneSettings = field(default_factory=CloneSettings)
    slots: SlotSettings = field(default_factory=SlotSettings)
    subscriptions: SubscriptionSettings = field(default_factory=SubscriptionSettings)
    limits: TimeLimits = field(default_factory=TimeLimits)
    unknown_parameters: Mapping[str, str] = frozendict()
    """Configured parameters that this version does not know; a newer one may."""
    custom_conf: bytes | None = None
    """The content of the file `custom_conf_path`, which replaces postgresql.base.conf."""
    custom_conf_path: Path | None = None
    pgbouncer_auth_file: Path | None = None
    restore_command: str = ""
    """Fetches a file from the WAL archive. The agent runs it, not PostgreSQL."""
    nostream: bool = False
    """True if WAL comes only from the archive."""
    upstream_cluster: UpstreamCluster | None = None
    """The upstream cluster; None unless this member is in a standby cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerConfig(Instance, Reloadable):
    """An instance as a member of a cluster. A function takes this only if neither `Directories`,
    nor `Instance`, nor one group of the settings is enough."""

    scope: str = ""
    """The cluster's name, for the commands of `replica_methods`."""
    replication: Credentials
    rewind: Credentials | None = None
    """pg_rewind's role; None: the superuser."""
    bootstrap: BootstrapSettings = field(default_factory=BootstrapSettings)
    pgpass: Path | None = None
    watchdog: Path | None = None
    """The device that resets the machine if the guard hangs while this server is the primary."""
    configured_bin_dir: Path | None = None
    """The agent's file has this; `pgregent upgrade` may have chosen another `bin_dir`."""
    plain_slots: bool = True
    """See Register."""
    holds_wal: bool = False
    """True if PostgreSQL gets HOLD_COMMAND in place of the configured archive_command."""
    rehearsal: Rehearsal | None = None

    def with_reloadable(self, new: ServerConfig) -> ServerConfig:
        """Return a copy with the parameters, the passwords and the `Reloadable` part of `new`."""
        return replace(
            self,
            parameters=new.parameters,
            superuser=self.superuser.renewed(new.superuser),
            replication=self.replication.renewed(new.replication),
            rewind=self.rewind_role.renewed(new.rewind_role),
            **{setting.name: getattr(new, setting.name) for setting in fields(Reloadable)},
        )

    def with_role(self, role: Credentials) -> ServerConfig:
        """Return a copy in which every use of this role has its passwords."""

        def updated(one: Credentials) -> Credentials:
            return replace(role, options=one.options) if one.user == role.user else one

        return replace(
            self,
            superuser=updated(self.superuser),
            replication=updated(self.replication),
            rewind=self.rewind and updated(self.rewind),
        )

    def with_bin_dir(self, bin_dir: Path) -> ServerConfig:
        """Return a copy for another version, which again has all configured parameters."""
        parameters = {**self.unknown_parameters, **self.parameters}
        return replace(self, bin_dir=bin_dir, parameters=parameters, unknown_parameters={})

    def with_replica_methods(self, methods: tuple[ReplicaMethod, ...]) -> ServerConfig:
        """Return a copy that clones with these methods, or without any with pg_basebackup."""
        return replace(self, cloning=replace(self.cloning, replica_methods=methods))

    def segment_size(self) -> int:
        """Return the size of the data's WAL segments or, if that is unknown, a new cluster's."""
        try:
            return segments.segment_size(self.data_dir)
        except Refused:
            return wal_sizes.initdb_size(self.bootstrap.initdb)

    def slot_of(self, member: str) -> str:
        """Return the name of the physical slot through which a member streams."""
        return member_slot_name(member, is_plain=self.plain_slots)

    @property
    def permanent_slots(self) -> frozenset[str]:
        """The configured physical slots, except this member's own, which nobody would read here."""
        return self.slots.physical_slots - {self.slot_of(self.name)}

    @property
    def copies_member_slots(self) -> bool:
        """True if this member, as a standby, retains WAL for the others. One that does not stream
        may have no access to the primary, so its copies could not advance."""
        return self.slots.use_slots and not self.nostream

    @property
    def needs_logical_wal(self) -> bool:
        """True if the configuration needs wal_level = logical."""
        level = self.parameters.get("wal_level", "").lower()
        return bool(self.slots.logical_slots) or level == "logical"

    @property
    def allows_logical_slots(self) -> bool:
        """True if users can create a logical slot without a restart."""
        with suppress(OSError):  # The data directory is being replaced.
            return self.needs_logical_wal or self.major >= Since.DECODING_ON_DEMAND
        return False

    @property
    def rewind_role(self) -> Credentials:
        return self.rewind or self.superuser

    @property
    def roles(self) -> tuple[Credentials, ...]:
        """The roles that agents log in as. One can appear twice."""
        return self.rewind_role, self.replication, self.superuser

    @property
    def remote_role(self) -> Credentials:
        """The role that the agent uses on other members' servers."""
        return self.superuser if self.superuser.has_secret else self.rewind_role

    @property
    def is_remote_superuser(self) -> bool:
        return self.remote_role == self.superuser

    def remote_session(self, source: Upstream) -> AbstractAsyncContextManager[Connection]:
        """Open a session on another member's server."""
        server = Server(source.host, source.port)
        return session(server, self.remote_role, timeout=5.0, superuser=self.is_remote_superuser)

    def all_parameters(self, cluster_name: str) -> dict[str, Value]:
        """Return the parameters for postgresql.conf; they override custom_conf or the base file."""
        return {
            **cluster_defaults(self.major),
            **self.parameters,
            **FIXED_PARAMETERS,
            **({"archive_command": HOLD_COMMAND} if self.holds_wal else {}),
            **(self.rehearsal.parameters(self.major) if self.rehearsal else {}),
            "listen_addresses": self.listen_host,
            "port": self.port,
            "cluster_name": cluster_name,
        }


def cluster_defaults(major: int) -> Mapping[str, Value]:
    locks = {"max_locks_per_transaction": 128} if major >= Since.HALVED_LOCK_TABLE else {}
    return {**CLUSTER_PARAMETERS, **locks}


def copy_name(slot: str) -> str:
    """Return the name of a standby's copy of a member's slot. Under the original's name, the member
    could stream from an elected standby whose WAL is not known to be intact yet. Agents of all
    releases rely on having no slot there."""
    name = COPY_PREFIX + slot
    if len(name) <= 63:
        return name
    return f"{name[:54]}_{hashlib.sha256(slot.encode()).hexdigest()[:8]}"


def member_slot_name(member: str, *, is_plain: bool) -> str:
    """Return the name of a member's slot: Patroni's if `Register.plain_slots` is set. Otherwise
    an early build of 0.1.0 has created the cluster, and a name that has to change gets a hash."""
    plain = re.sub("[^a-z0-9]", "_", member.lower())
    if is_plain or plain[:50] == member:
        return plain
    return f"{plain[:50]}_{hashlib.sha256(member.encode()).hexdigest()[:8]}"


def cluster_wide_parameters(control: ControlData) -> dict[str, Value]:
    """Return the cluster-wide parameters in `control` that exceed pgregent's defaults."""
    found: dict[str, Value] = {
        name: value
        for name, value in control.standby_minimums.items()
        if value > int(CLUSTER_PARAMETERS[name])
    }
    if control.wal_level == "logical":
        found["wal_level"] = control.wal_level
    if control.track_commit_timestamp == "on":
        found["track_commit_timestamp"] = control.track_commit_timestamp
    return found


def raise_to_primary_values(parameters: dict[str, Value], control: ControlData) -> bool:
    """Raise parameters that are below the primary's, or PostgreSQL would not start the standby. So
    a lower value applies only after it has on the primary. Return True if any was raised."""
    raised = False
    for name, minimum in control.standby_minimums.items():
        given = str(parameters.get(name, 0))
        if given.isdigit() and int(given) < minimum:
            parameters[name] = minimum
            raised = True
    return raised
