"""Where a member's files are, and with which parameters its server is started."""

import hashlib
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from pgregent.adapters.postgres.atomic_files import Owner
from pgregent.adapters.postgres.conf_format import HBA_CONF, IDENT_CONF, POSTGRESQL_CONF, Value
from pgregent.adapters.postgres.postmaster import listens_at
from pgregent.adapters.postgres.sql import Credentials, Server
from pgregent.adapters.postgres.wal.control_file import ControlData
from pgregent.ports.postgres import ReplicaMethod, Restoration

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
"""Defaults of parameters that only pgregent's configuration sets, and no file of PostgreSQL's: they
have to be the same on all members, or decide whether an acknowledged commit can be lost."""

DECODING_PARAMETERS: Mapping[str, Value] = {"wal_level": "logical", "hot_standby_feedback": "on"}
"""What logical slots need, whatever else is configured. By its feedback, a standby keeps its
primary from removing rows of the catalogs that the standby's copies of the slots need."""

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

REMOTE_HBA = (
    "host replication all 0.0.0.0/0 scram-sha-256",
    "host replication all ::/0 scram-sha-256",
    "host all all 0.0.0.0/0 scram-sha-256",
    "host all all ::/0 scram-sha-256",
)
DEFAULT_HBA = ("local all all scram-sha-256", *REMOTE_HBA)

ARCHIVE_SLOT = "pgregent_archive"
"""The physical slot by which a member keeps the WAL that is not archived yet."""

_REACHED_AT = {"": "127.0.0.1", "*": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}
"""The address at which the agent reaches a server that listens on every address."""


@dataclass(frozen=True, slots=True)
class DecodingSlot:
    """A logical replication slot: the database whose changes it tells, and its output plugin."""

    database: str
    plugin: str


@dataclass(frozen=True, slots=True)
class Followed:
    """The server that a standby cluster follows: its hosts ("": there is only an archive) and ports
    as libpq reads them, and the slot that it keeps for this cluster."""

    host: str
    port: str
    slot: str


@dataclass(frozen=True, slots=True)
class ServerConfig:
    """A member's server. PostgreSQL listens at `listen_host` and `port` from its next start on."""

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
    parameters: Mapping[str, str] = field(default_factory=dict[str, str])
    pg_hba: tuple[str, ...] = ()
    """The lines of pg_hba.conf; (): the file is the operator's."""
    pg_ident: tuple[str, ...] = ()
    initdb_hba: tuple[str, ...] = ()
    """initdb's lines, if a new cluster's pg_hba.conf begins with them."""
    bootstrap_hba: tuple[str, ...] = ()
    config_dir: Path | None = None
    custom_conf: bytes | None = None
    """The content of a file that takes the place of postgresql.base.conf."""
    custom_conf_path: Path | None = None
    """Where that file is."""
    initdb: tuple[str, ...] = ()
    restoration: Restoration | None = None
    """What creates a new cluster from a backup; None: initdb creates an empty one."""
    post_bootstrap: tuple[str, ...] = ()
    use_slots: bool = True
    plain_slots: bool = True
    """See core.types.Register."""
    physical_slots: frozenset[str] = frozenset()
    """Physical slots that pgregent keeps although they belong to no member."""
    decoding_slots: Mapping[str, DecodingSlot] = field(default_factory=dict[str, DecodingSlot])
    """Logical slots that pgregent keeps, by name."""
    ignored_slots: frozenset[str] = frozenset()
    """Physical slots that pgregent does not drop when no member needs them; "*": all."""
    ignore_entries: tuple[Mapping[str, str], ...] = ()
    """The entries of `ignore_slots`: logical slots that match one do not follow the primary."""
    slot_ttl: float = 1800.0
    """Seconds after which a standby drops an idle slot that belongs to no member."""
    rewind: Credentials | None = None
    """pg_rewind's role; None: the superuser."""
    pgpass: Path | None = None
    use_unix_socket: bool = False
    basebackup: tuple[str, ...] = ()
    scope: str = ""
    """The cluster's name, for the commands of `replica_methods`."""
    replica_methods: tuple[ReplicaMethod, ...] = ()
    """What may clone this member, in order; (): pg_basebackup."""
    restore_command: str = ""
    """Gets a file from the WAL archive. The agent runs it, not PostgreSQL."""
    stop_timeout: float = 30.0
    """Seconds for which a clean stop may make no progress before the server is killed."""
    stop_limit: float = 0.0
    """Seconds that it may take in all; 0: any time."""
    start_timeout: float = 300.0
    """Seconds in which a server has to answer after its start."""
    watchdog: Path | None = None
    """The device that resets the machine if the guard hangs while this server is the primary."""
    nostream: bool = False
    """Whether WAL comes from the archive alone."""
    followed: Followed | None = None
    """What this member's standby cluster follows; None: it is in no standby cluster."""
    still_at: Server | None = None
    """Where the running server listens, if it was started with another address or port."""

    def changed_to(self, new: "ServerConfig") -> "ServerConfig":
        """This configuration with those values of `new` that a running server and its agent can
        take."""
        return replace(
            self,
            superuser=self.superuser.renewed(new.superuser),
            replication=self.replication.renewed(new.replication),
            rewind=self.rewinder.renewed(new.rewinder),
            parameters=new.parameters,
            pg_hba=new.pg_hba,
            pg_ident=new.pg_ident,
            custom_conf=new.custom_conf,
            custom_conf_path=new.custom_conf_path,
            use_slots=new.use_slots,
            physical_slots=new.physical_slots,
            decoding_slots=new.decoding_slots,
            ignored_slots=new.ignored_slots,
            ignore_entries=new.ignore_entries,
            slot_ttl=new.slot_ttl,
            basebackup=new.basebackup,
            replica_methods=new.replica_methods,
            restore_command=new.restore_command,
            nostream=new.nostream,
            followed=new.followed,
            stop_timeout=new.stop_timeout,
            stop_limit=new.stop_limit,
            start_timeout=new.start_timeout,
        )

    def slot_of(self, member: str) -> str:
        """The name of the physical slot through which a member streams."""
        plain = plain_slot(member)
        if self.plain_slots or plain[:50] == member:
            return plain
        return f"{plain[:50]}_{hashlib.sha256(member.encode()).hexdigest()[:8]}"

    @property
    def permanent_slots(self) -> frozenset[str]:
        """The operator's physical slots that this member keeps. Nobody would read from a member's
        own slot on that member."""
        return self.physical_slots - {self.slot_of(self.name)}

    @property
    def decodes(self) -> bool:
        """Whether the configuration asks for wal_level = logical."""
        return (
            bool(self.decoding_slots) or self.parameters.get("wal_level", "").lower() == "logical"
        )

    def as_started(self) -> "ServerConfig":
        """This configuration with the config_dir, address and port that the running server was
        started with. The agent's own may have changed since. Raises OSError."""
        options = (self.data_dir / "postmaster.opts").read_text()
        named = re.search(rf'"--config_file=([^"]*)/{POSTGRESQL_CONF}"', options)
        folder = Path(named[1]) if named else self.data_dir
        same = folder == self.data_dir.absolute()
        found = listens_at(self.data_dir)
        moved = found not in (None, (self._first_host, self.port))
        still_at = Server(*found) if found is not None and moved else None
        return replace(self, config_dir=None if same else folder, still_at=still_at)

    @property
    def rewinder(self) -> Credentials:
        """The role as which pg_rewind logs in."""
        return self.rewind or self.superuser

    @property
    def visitor(self) -> Credentials:
        """The role as which the agent logs in to other members' servers."""
        return self.superuser if self.superuser.proves_itself else self.rewinder

    @property
    def first_hba(self) -> tuple[str, ...]:
        """The lines of pg_hba.conf in a cluster that initdb creates."""
        if self.pg_hba or not self.initdb_hba:
            return self.pg_hba or DEFAULT_HBA
        return (*self.initdb_hba, *(self.bootstrap_hba or REMOTE_HBA))

    @property
    def major(self) -> int:
        """The major version of the PostgreSQL that the data directory is for. Raises OSError."""
        return int((self.data_dir / "PG_VERSION").read_text())

    @property
    def state_dir(self) -> Path:
        """Beside the data directory, on the same file system: it survives a new container."""
        return self.data_dir.with_name(self.data_dir.name + ".pgregent")

    @property
    def conf_dir(self) -> Path:
        """Where PostgreSQL's configuration files are."""
        return self.config_dir or self.data_dir

    @property
    def conf_file(self) -> Path:
        """The main configuration file, postgresql.conf."""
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
        """Where the agent reaches its own server. Even with `use_unix_socket` this may be TCP: the
        running server may have been started without a socket."""
        at = self.still_at or Server(self._first_host, self.port)
        if self.use_unix_socket and (self.socket_dir / f".s.PGSQL.{at.port}").exists():
            return Server(str(self.socket_dir), at.port)
        return Server(_REACHED_AT.get(at.host, at.host), at.port)

    @property
    def tcp_host(self) -> str:
        """The address at which the agent connects to its server: the first that it listens on."""
        return _REACHED_AT.get(self._first_host, self._first_host)

    @property
    def _first_host(self) -> str:
        return self.listen_host.split(",")[0].strip()

    @property
    def socket_dir(self) -> Path:
        """The directory of the agent's own socket, and of any socket that the configuration puts
        into the data directory."""
        return self.state_dir / "socket"

    @property
    def own_sockets(self) -> str:
        """`socket_dir` relative to the data directory, in which PostgreSQL runs: the path of a
        socket has to be short."""
        return os.path.relpath(os.path.realpath(self.socket_dir), os.path.realpath(self.data_dir))

    @property
    def socket_directories(self) -> str:
        """unix_socket_directories without any in the data directory: pg_rewind would try to copy
        the socket of its source from there, and fail."""
        given = self.outside_data_dir(self.parameters.get("unix_socket_directories", ""))
        own = [self.own_sockets] if self.use_unix_socket else []
        return ", ".join(dict.fromkeys([*given.split(", "), *own] if given else own))

    def outside_data_dir(self, given: str) -> str:
        """These directories for sockets, with `socket_dir` in place of those in the data
        directory."""
        directories = (d.strip() for d in given.split(",") if d.strip())
        return ", ".join(dict.fromkeys(map(self._outside, directories)))

    def _outside(self, directory: str) -> str:
        if directory.startswith("@"):
            return directory
        resolved = Path(os.path.normpath(self.data_dir / directory))
        if not resolved.is_relative_to(self.data_dir):
            return directory
        return self.own_sockets

    @property
    def places(self) -> tuple[str, ...]:
        """The server's arguments that say where its files are. They win over any file's setting."""
        found = {
            "config_file": self.conf_file,
            "data_directory": self.data_dir,
            "hba_file": self.conf_dir / HBA_CONF,
            "ident_file": self.conf_dir / IDENT_CONF,
        }
        settings = (f"--{name}={path.absolute()}" for name, path in found.items())
        return ("-D", str(self.data_dir.absolute()), *settings)

    def all_parameters(self, cluster_name: str) -> dict[str, Value]:
        """The static parameters in postgresql.conf, which win over custom_conf or the original."""
        return {
            **CLUSTER_PARAMETERS,
            **self.parameters,
            **FIXED_PARAMETERS,
            "listen_addresses": self.listen_host,
            "port": self.port,
            "cluster_name": cluster_name,
        }


def plain_slot(member: str) -> str:
    """The name that Patroni gives to a member's slot."""
    return re.sub("[^a-z0-9]", "_", member.lower())


def needed_by_standbys(control: ControlData) -> dict[str, int]:
    """The parameters that must not be lower on a standby than on its primary, with the primary's
    values at the time when it wrote the WAL that this standby has replayed."""
    return {
        "max_connections": control.max_connections,
        "max_worker_processes": control.max_worker_processes,
        "max_wal_senders": control.max_wal_senders,
        "max_prepared_transactions": control.max_prepared_xacts,
        "max_locks_per_transaction": control.max_locks_per_xact,
    }


def cluster_wide(control: ControlData) -> dict[str, Value]:
    """The parameters that have to be the same on all members, where the server that wrote `control`
    had more than pgregent's defaults."""
    found: dict[str, Value] = {
        name: value
        for name, value in needed_by_standbys(control).items()
        if value > int(CLUSTER_PARAMETERS[name])
    }
    if control.wal_level == "logical":
        found["wal_level"] = control.wal_level
    if control.track_commit_timestamp == "on":
        found["track_commit_timestamp"] = control.track_commit_timestamp
    return found


def raise_to_primarys(parameters: dict[str, Value], control: ControlData) -> bool:
    """Raise the parameters in which a standby would be below its primary: PostgreSQL does not start
    such a standby. A lower value takes effect here after it has on the primary. Returns whether any
    was raised."""
    raised = False
    for name, least in needed_by_standbys(control).items():
        given = str(parameters.get(name, 0))
        if given.isdigit() and int(given) < least:
            parameters[name], raised = least, True
    return raised
