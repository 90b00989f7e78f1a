"""The paths, roles and parameters of a member's server."""

import hashlib
import os
import re
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.common.utilities.atomic_files import Owner
from pgregent.common.utilities.background_workers import NO_SUBSCRIPTION_WORKERS
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.postgres.connections.sql import Connection, Credentials, Server, session
from pgregent.postgres.formats.conf_format import HBA_CONF, IDENT_CONF, POSTGRESQL_CONF, Value
from pgregent.postgres.system.postmaster import listen_address
from pgregent.postgres.wal.control_file import ControlData, controldata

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

ARCHIVE_SLOT = "pgregent_archive"
"""The physical slot that retains WAL until it is archived."""
COPY_PREFIX = "pgregent_for_"
"""Begins the name of a standby's copy of a member's slot; see `copy_name`."""

HOLD_COMMAND = (
    "echo pgregent: this archive may belong to another cluster, see pgregent why >&2; false"
)
"""Replaces an archive_command that must not run. It fails, so that PostgreSQL keeps the WAL."""

_ALL_WAL_MB = 2**31 - 1

_WILDCARD_TO_LOOPBACK = {"": "127.0.0.1", "*": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}
"""The address to connect to for each wildcard listen address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogicalSlotConfig:
    """A logical replication slot's database and output plugin."""

    database: str
    plugin: str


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


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerConfig:
    """A member's server. Changes of `listen_host` and `port` apply at the next start."""

    name: str
    data_dir: Path
    bin_dir: Path
    log_file: Path
    listen_host: str
    port: int
    superuser: Credentials
    replication: Credentials
    owner: Owner | None
    user: str | None
    parameters: Mapping[str, str] = frozendict()
    unknown_parameters: Mapping[str, str] = frozendict()
    """Configured parameters that this version does not know; a newer one may."""
    pg_hba: tuple[str, ...] = ()
    """The lines of pg_hba.conf; empty if the operator manages the file."""
    pg_ident: tuple[str, ...] = ()
    pg_hosts: tuple[str, ...] = ()
    """The configured lines; conf/hosts_file.py says whether they apply."""
    initdb_auth: Mapping[str, str] = frozendict()
    """The methods that `bootstrap.initdb` states for the connection types `local` and `host`."""
    bootstrap_hba: tuple[str, ...] = ()
    config_dir: Path | None = None
    custom_conf: bytes | None = None
    """The content of the file `custom_conf_path`, which replaces postgresql.base.conf."""
    custom_conf_path: Path | None = None
    initdb: tuple[str, ...] = ()
    restoration: BackupBootstrap | None = None
    """How to bootstrap the cluster from a backup; None means initdb."""
    post_bootstrap: tuple[str, ...] = ()
    peer_superuser: str | None = None
    creates_buffercache: bool = False
    use_slots: bool = True
    plain_slots: bool = True
    """See Register."""
    physical_slots: frozenset[str] = frozenset()
    """Physical slots that pgregent keeps although they belong to no member."""
    logical_slots: Mapping[str, LogicalSlotConfig] = frozendict()
    """Logical slots that pgregent keeps, by name."""
    ignored_slots: frozenset[str] = frozenset()
    """Physical slots that pgregent does not drop when no member needs them; "*": all."""
    ignore_entries: tuple[Mapping[str, str], ...] = ()
    """The entries of `ignore_slots`. Matching logical slots are not copied to standbys."""
    slot_ttl: float = 1800.0
    """Seconds after which a standby drops an idle slot that belongs to no member."""
    is_synchronous: bool = False
    """True if synchronous_mode is set, whether or not commits have a standby to wait for."""
    asynchronous_subscriptions: frozenset[str] = frozenset()
    """The subscriptions whose synchronous_commit the agent leaves alone."""
    rewind: Credentials | None = None
    """pg_rewind's role; None: the superuser."""
    pgpass: Path | None = None
    pgbouncer_auth_file: Path | None = None
    use_unix_socket: bool = False
    basebackup: tuple[str, ...] = ()
    scope: str = ""
    """The cluster's name, for the commands of `replica_methods`."""
    replica_methods: tuple[ReplicaMethod, ...] = ()
    """The methods for cloning this member, in order; empty means pg_basebackup."""
    restore_command: str = ""
    """Fetches a file from the WAL archive. The agent runs it, not PostgreSQL."""
    stop_timeout: float = 30.0
    """Seconds without progress after which a fast shutdown is killed."""
    stop_limit: float = 0.0
    """Total seconds that a fast shutdown may take; 0 means no limit."""
    start_timeout: float = 300.0
    """Seconds without progress after which a start has failed."""
    watchdog: Path | None = None
    """The device that resets the machine if the guard hangs while this server is the primary."""
    nostream: bool = False
    """True if WAL comes only from the archive."""
    upstream_cluster: UpstreamCluster | None = None
    """The upstream cluster; None unless this member is in a standby cluster."""
    configured_bin_dir: Path | None = None
    """The agent's file has this; `pgregent upgrade` may have chosen another `bin_dir`."""
    holds_wal: bool = False
    """True if PostgreSQL gets HOLD_COMMAND in place of the configured archive_command."""
    rehearsal: Rehearsal | None = None
    running_address: Server | None = None
    """The running server's address, if it differs from the configured one."""

    def with_reloadable(self, new: ServerConfig) -> ServerConfig:
        """Return a copy with the values of `new` that can change without a restart."""
        return replace(
            self,
            superuser=self.superuser.renewed(new.superuser),
            replication=self.replication.renewed(new.replication),
            rewind=self.rewind_role.renewed(new.rewind_role),
            pgbouncer_auth_file=new.pgbouncer_auth_file,
            parameters=new.parameters,
            unknown_parameters=new.unknown_parameters,
            pg_hba=new.pg_hba,
            pg_ident=new.pg_ident,
            pg_hosts=new.pg_hosts,
            custom_conf=new.custom_conf,
            custom_conf_path=new.custom_conf_path,
            use_slots=new.use_slots,
            physical_slots=new.physical_slots,
            logical_slots=new.logical_slots,
            ignored_slots=new.ignored_slots,
            ignore_entries=new.ignore_entries,
            slot_ttl=new.slot_ttl,
            is_synchronous=new.is_synchronous,
            asynchronous_subscriptions=new.asynchronous_subscriptions,
            basebackup=new.basebackup,
            replica_methods=new.replica_methods,
            restore_command=new.restore_command,
            nostream=new.nostream,
            upstream_cluster=new.upstream_cluster,
            stop_timeout=new.stop_timeout,
            stop_limit=new.stop_limit,
            start_timeout=new.start_timeout,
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

    def slot_of(self, member: str) -> str:
        """Return the name of the physical slot through which a member streams."""
        return member_slot_name(member, is_plain=self.plain_slots)

    @property
    def permanent_slots(self) -> frozenset[str]:
        """The configured physical slots, except this member's own, which nobody would read here."""
        return self.physical_slots - {self.slot_of(self.name)}

    @property
    def copies_member_slots(self) -> bool:
        """True if this member, as a standby, retains WAL for the others. One that does not stream
        may have no access to the primary, so its copies could not advance."""
        return self.use_slots and not self.nostream

    @property
    def needs_logical_wal(self) -> bool:
        """True if the configuration needs wal_level = logical."""
        return bool(self.logical_slots) or self.parameters.get("wal_level", "").lower() == "logical"

    @property
    def allows_logical_slots(self) -> bool:
        """True if users can create a logical slot without a restart."""
        with suppress(OSError):  # The data directory is being replaced.
            return self.needs_logical_wal or self.major >= Since.DECODING_ON_DEMAND
        return False

    def as_started(self) -> ServerConfig:
        """Return a copy with the running server's config_dir, address and port. Raises OSError."""
        options = (self.data_dir / "postmaster.opts").read_text()
        named = re.search(rf'"--config_file=([^"]*)/{POSTGRESQL_CONF}"', options)
        folder = Path(named[1]) if named else self.data_dir
        same = folder == self.data_dir.absolute()
        found = listen_address(self.data_dir)
        moved = found not in (None, (self._first_host, self.port))
        still_at = Server(*found) if found is not None and moved else None
        return replace(self, config_dir=None if same else folder, running_address=still_at)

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

    @property
    def major(self) -> int:
        """The PostgreSQL major version of the data directory. Raises OSError."""
        return int((self.data_dir / "PG_VERSION").read_text())

    def control_data(self, data_dir: Path | None = None) -> ControlData:
        """Run pg_controldata on this or another data directory. Blocks. Raises Refused,
        Unavailable."""
        return controldata(self.bin_dir, data_dir or self.data_dir)

    @property
    def state_dir(self) -> Path:
        """The agent's directory. It is next to the data directory, to outlive a container."""
        return self.data_dir.with_name(self.data_dir.name + ".pgregent")

    @property
    def conf_dir(self) -> Path:
        """Where PostgreSQL's configuration files are."""
        return self.config_dir or self.data_dir

    @property
    def conf_file(self) -> Path:
        return self.conf_dir / POSTGRESQL_CONF

    @property
    def passfile(self) -> Path:
        """The walreceiver's password file; removed when the member is sealed."""
        return self.state_dir / "upstream.pgpass"

    @property
    def tools_passfile(self) -> Path:
        """The password file of pg_rewind."""
        return self.state_dir / "tools.pgpass"

    @property
    def local(self) -> Server:
        """The address that the agent connects to. Even with `use_unix_socket` this is TCP if the
        running server was started without the socket."""
        at = self.running_address or Server(self._first_host, self.port)
        if self.use_unix_socket and (self.socket_dir / f".s.PGSQL.{at.port}").exists():
            return Server(str(self.socket_dir), at.port)
        return Server(_WILDCARD_TO_LOOPBACK.get(at.host, at.host), at.port)

    def local_session(self, database: str = "") -> AbstractAsyncContextManager[Connection]:
        """Open a superuser session, which has the configuration that the postmaster read last."""
        return session(self.local, self.superuser, timeout=2.0, dbname=database, superuser=True)

    def remote_session(self, source: Upstream) -> AbstractAsyncContextManager[Connection]:
        """Open a session on another member's server."""
        server = Server(source.host, source.port)
        return session(server, self.remote_role, timeout=5.0, superuser=self.is_remote_superuser)

    @property
    def tcp_host(self) -> str:
        """The first listen address, in a form that the agent can connect to."""
        return _WILDCARD_TO_LOOPBACK.get(self._first_host, self._first_host)

    @property
    def _first_host(self) -> str:
        return self.listen_host.split(",")[0].strip()

    @property
    def socket_dir(self) -> Path:
        """Holds the agent's socket, and any socket configured inside the data directory."""
        return self.state_dir / "socket"

    @property
    def relative_socket_dir(self) -> str:
        """`socket_dir` relative to the data directory, because socket paths must be short."""
        return os.path.relpath(os.path.realpath(self.socket_dir), os.path.realpath(self.data_dir))

    @property
    def socket_directories(self) -> str:
        """unix_socket_directories outside the data directory, where sockets break pg_rewind."""
        given = self.outside_data_dir(self.parameters.get("unix_socket_directories", ""))
        own = [self.relative_socket_dir] if self.use_unix_socket else []
        return ", ".join(dict.fromkeys([*given.split(", "), *own] if given else own))

    def outside_data_dir(self, given: str) -> str:
        """Replace the socket directories that are inside the data directory with `socket_dir`."""
        directories = (d.strip() for d in given.split(",") if d.strip())
        return ", ".join(dict.fromkeys(map(self._outside, directories)))

    def _outside(self, directory: str) -> str:
        if directory.startswith("@"):
            return directory
        resolved = Path(os.path.normpath(self.data_dir / directory))
        return self.relative_socket_dir if resolved.is_relative_to(self.data_dir) else directory

    @property
    def path_arguments(self) -> tuple[str, ...]:
        """The postgres arguments that locate its files. They override the configuration files."""
        found = {
            "config_file": self.conf_file,
            "data_directory": self.data_dir,
            "hba_file": self.conf_dir / HBA_CONF,
            "ident_file": self.conf_dir / IDENT_CONF,
        }
        settings = (f"--{name}={path.absolute()}" for name, path in found.items())
        return ("-D", str(self.data_dir.absolute()), *settings)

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
