"""The agent's configuration: Patroni's YAML as typed, frozen models.

Durations are plain numbers of seconds. `load.py` reads a file into an `AgentConfig` and reports its
errors; `dynamic.py` holds the settings that all members share.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any, Literal, Self, cast

from pydantic import (
    AliasChoices,
    Field,
    PlainValidator,
    ValidationInfo,
    field_validator,
    model_validator,
)

from pgregent.common.ports.keyring import Secrets
from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.member.config.closest_name import nearest
from pgregent.member.config.dynamic import DYNAMIC_HBA, EXPERT_TIMER, Dcs, document
from pgregent.member.config.dynamic_size import BYTES_MAX, CONSUL_BYTES_MAX, why_too_large
from pgregent.member.config.parameters import Parameters, RecoveryConf, merge
from pgregent.member.config.role_keys import WithRoleKeys
from pgregent.member.config.sections.backup import BackupSchedule
from pgregent.member.config.sections.base import (
    RELOADED,
    AbsolutePath,
    AccessLines,
    Address,
    Flag,
    Lines,
    Name,
    Needs,
    Secret,
    Section,
    Site,
    Text,
    config_error,
)
from pgregent.member.config.sections.basebackup import Options, arguments
from pgregent.member.config.sections.callbacks import Callbacks, Command
from pgregent.member.config.sections.consul import Consul
from pgregent.member.config.sections.doctor import Doctor
from pgregent.member.config.sections.etcd import Etcd3
from pgregent.member.config.sections.kubernetes import Kubernetes
from pgregent.member.config.sections.log import Log
from pgregent.member.config.sections.replica_methods import Methods
from pgregent.member.config.sections.rest import Ctl, RestSecurity
from pgregent.member.config.sections.zookeeper import Zookeeper
from pgregent.member.config.types import (
    INITDB,
    NAMESPACE,
    SCALAR,
    HostPort,
    Scalar,
    choice,
    integer,
    seconds,
    size,
)
from pgregent.member.config.yaml_document import NO_EFFECT

ANY_OTHER = "(any other)"
_TAG_SIMILARITY = 0.8
_MIN_WATCHDOG_LEASE = 4
"""Minimum lease in seconds with a watchdog: the guard suspends PostgreSQL 2 s before its end."""
_GENERATED_FILES = ("postgresql.conf", "postgresql.custom.conf", "pgregent.role.conf")
SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
HOLD_TIMEOUT_MAX = 600
_IN_ENTRY_POINTS = Needs(
    "to apply it, generate haproxy.cfg and pgbouncer.ini again and reload both programs; "
    "gates take it from the agents"
)
_AT_NEXT_CLONE = Needs("it applies to the next clone")
_IN_NEW_CLUSTERS = Needs(
    "it applies only to a new cluster: change this one with `pgregent edit-config` or SQL"
)
_SOCKET_BYTES_MAX = 107
_FLAGS = ("nofailover", "noloadbalance", "clonefrom", "nosync", "nostream")
_TAGS = (*_FLAGS, "failover_priority", "sync_priority", "replicatefrom")


class _Listening(Section):
    listen: Address = Field(description="the address and port to listen on")
    connect_address: Address | None = Field(
        default=None,
        description="the address that other members use; required if listen is a wildcard",
    )

    @property
    def address(self) -> HostPort:
        """The address that others connect to."""
        return self.connect_address or self.listen

    @model_validator(mode="after")
    def _is_reachable(self) -> Self:
        if self.connect_address is None and self.listen.is_wildcard:
            raise config_error("connect_address", f"an address, because listen is {self.listen}")
        if self.connect_address is not None and self.connect_address.is_wildcard:
            raise config_error(
                "connect_address", "a single address that other members can connect to"
            )
        return self


class RestApi(RestSecurity, _Listening):
    """The agent's port, which serves the REST API and the channel between agents."""


class Credentials(Section):
    """One database role."""

    username: Text = Field(description="the role's name")
    password: Annotated[Secret | None, RELOADED] = Field(
        default=None,
        description="the role's password; optional if pg_hba does not ask for one. Without "
        "`pgregent.key`, [the agents' key](security.md#the-agents-key) comes from the passwords of "
        "`superuser` and `replication`",
    )
    sslmode: Annotated[str | None, choice(*SSL_MODES), RELOADED] = Field(
        default=None, description="whether to use TLS and verify the server, as in libpq"
    )
    sslcert: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="the role's client certificate file; by default none is sent"
    )
    sslkey: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="the private key file of sslcert"
    )
    sslrootcert: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="the CA file used to verify servers"
    )
    sslcrl: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="a certificate revocation list (CRL) file"
    )
    sslcrldir: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="a directory of CRL files"
    )
    gssencmode: Annotated[str | None, choice("disable", "prefer", "require"), RELOADED] = Field(
        default=None, description="whether to use GSSAPI encryption, as in libpq"
    )
    channel_binding: Annotated[str | None, choice("disable", "prefer", "require"), RELOADED] = (
        Field(default=None, description="whether to use SCRAM channel binding, as in libpq")
    )

    @property
    def secret(self) -> str:
        """The password, or an empty string."""
        return self.password.get_secret_value() if self.password is not None else ""

    @property
    def connection(self) -> Mapping[str, str]:
        """libpq's options besides name and password."""
        given = self.model_dump(exclude={"username", "password"}, exclude_none=True)
        return {name: str(value) for name, value in given.items()}


class Authentication(Section):
    """The roles that the agent uses."""

    superuser: Credentials = Field(description="username and password")
    replication: Credentials = Field(description="username and password")
    rewind: Credentials | None = Field(
        default=None,
        description="username and password of pg_rewind's role; default: the superuser",
    )


class Postgresql(_Listening):
    """This member's PostgreSQL server."""

    proxy_address: Annotated[Address | None, RELOADED] = Field(
        default=None,
        description="a connection pooler (such as PgBouncer) in front of this member; only "
        "published as `proxy_url` in the DCS, for other tools",
    )
    data_dir: AbsolutePath = Field(
        description="the absolute path of the data directory; the agent keeps its state in "
        "`<data_dir>.pgregent`"
    )
    bin_dir: AbsolutePath | None = Field(
        default=None,
        description="the directory of PostgreSQL's programs; by default, the agent looks for the "
        "version of data_dir, else the cluster's version, else the newest version",
    )
    pgpass: AbsolutePath | None = Field(
        default=None,
        description="a password file for your own programs: a standby's agent keeps the "
        "replication password in it, and preserves the other lines",
    )
    authentication: Authentication = Field(description="superuser and replication")
    parameters: Annotated[Parameters, RELOADED] = Field(
        default={},
        description="PostgreSQL parameters of this member; they override the dynamic "
        "configuration, except those that must be the same on all members",
    )
    pg_hba: Annotated[AccessLines, RELOADED] = Field(
        default=(),
        description="lines of this member's pg_hba.conf; if unset, [you manage the "
        "file](#who-may-log-in)",
    )
    pg_ident: Annotated[AccessLines, RELOADED] = Field(
        default=(),
        description="lines of this member's pg_ident.conf; if unset, you manage the file",
    )
    pg_hosts: Annotated[Lines, RELOADED] = Field(
        default=(),
        description="lines of this member's [pg_hosts.conf](#a-certificate-for-each-host-name), "
        "from PostgreSQL 19 on; if unset, you manage the file",
    )
    config_dir: AbsolutePath | None = Field(
        default=None,
        description="where the agent writes PostgreSQL's configuration files; default: data_dir",
    )
    custom_conf: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None,
        description="your own configuration file, used instead of postgresql.base.conf",
    )
    callbacks: Annotated[Callbacks, RELOADED] = Callbacks()
    pre_promote: Annotated[Command, RELOADED] = Field(
        default=None,
        description="a fencing command to run before this member is promoted; if it fails, the "
        "member is not promoted. See [Scripts](#scripts)",
    )
    before_stop: Annotated[Command, RELOADED] = Field(
        default=None,
        description="a command to run before a clean shutdown of PostgreSQL, which waits for it",
    )
    basebackup: Annotated[Options, RELOADED, _AT_NEXT_CLONE] = Field(
        default=(), description="pg_basebackup options for cloning this member"
    )
    create_replica_methods: Annotated[Methods, RELOADED, _AT_NEXT_CLONE] = Field(
        default=(),
        description="methods for cloning this member, tried in order: `basebackup`, or the name of "
        "a section of `postgresql` with your own `command`; see [Scripts](#scripts)",
    )
    recovery_conf: Annotated[RecoveryConf, RELOADED] = Field(
        default={},
        description="`restore_command` (fetches WAL that the primary has removed), "
        "`archive_cleanup_command` and `recovery_min_apply_delay` (for a delayed standby)",
    )
    pg_ctl_timeout: Annotated[float | None, seconds(1, 3600), RELOADED] = Field(
        default=None,
        description="seconds without progress after which the agent kills this member's server "
        "during a shutdown; default: the dynamic configuration's value",
    )
    use_unix_socket: Flag = Field(
        default=False,
        description="the agent connects to its own server through a Unix socket in "
        "`<data_dir>.pgregent/socket` instead of TCP; pg_hba then needs a `local` line",
    )
    use_unix_socket_repl: Flag = Field(
        default=False,
        description=f"{NO_EFFECT}: the agent makes no replication connection to its own server",
    )

    @property
    def log_file(self) -> Path:
        return self.data_dir.parent / "log" / "postgresql.log"

    @field_validator("config_dir")
    @classmethod
    def _unless_data_dir(cls, folder: Path | None, info: ValidationInfo) -> Path | None:
        return None if folder == info.data.get("data_dir") else folder

    @model_validator(mode="after")
    def _check_paths(self) -> Self:
        data = self.data_dir
        folder = self.config_dir or self.data_dir
        custom = self.custom_conf
        if folder != data and folder.is_relative_to(data):
            raise config_error("config_dir", "a directory outside data_dir")
        if (
            custom is not None
            and custom.parent in (data, folder)
            and custom.name in _GENERATED_FILES
        ):
            raise config_error("custom_conf", "a file that pgregent does not write: rename it")
        socket = f"{data}.pgregent/socket/.s.PGSQL.{self.listen.port}"
        if self.use_unix_socket and len(os.fsencode(socket)) > _SOCKET_BYTES_MAX:
            expected = f"false, because {socket} has more than {_SOCKET_BYTES_MAX} bytes"
            raise config_error("use_unix_socket", expected)
        return self


def _restoration(value: object) -> BackupBootstrap:
    if not isinstance(value, BackupBootstrap):
        raise ValueError("the name of a section of `bootstrap`")
    return value


class ExistingServer(Section):
    """The [running server](existing-server.md) of which `pgregent install` makes the cluster."""

    host: Name = Field(
        description="the member that has this server; until it is converted, the agents wait, and "
        "create no cluster"
    )
    accept_changes: Lines = Field(
        default=(), description="the names that were given to `pgregent install --accept-change`"
    )


class Bootstrap(Section):
    """How a new cluster is created. Has no effect on an existing cluster."""

    dcs: Dcs = Dcs()
    existing_server: ExistingServer | None = None
    initdb: Annotated[tuple[str, ...], INITDB] = Field(
        default=(),
        description="initdb options, added to UTF8, C.UTF-8 and data checksums; `auth`, "
        "`auth-local` and `auth-host` apply only if `postgresql.pg_hba` is not set",
    )
    method: Annotated[BackupBootstrap | None, PlainValidator(_restoration)] = Field(
        default=None,
        description="creates the cluster from a backup (for example for PITR): the name of a "
        "section of `bootstrap` with your own `command`; see [Scripts](#scripts)",
    )
    post_bootstrap: Command = Field(
        default=None,
        validation_alias=AliasChoices("post_bootstrap", "post_init"),
        description="a command to run once in a new cluster; if it fails, the cluster is not "
        "created",
    )
    peer_superuser: Name | None = Field(
        default=None,
        description="a further superuser to create, without a password, for `peer` logins",
    )
    pg_buffercache: Flag = Field(
        default=False,
        description="after initdb, create this extension in the database `postgres` for "
        "[the warmup](warmup.md#the-cache), if it is installed",
    )
    pg_hba: AccessLines = Field(
        default=(),
        description="lines for a new cluster's pg_hba.conf, unless `postgresql.pg_hba` is set "
        "here or under `dcs`; see [Who may log in](#who-may-log-in)",
    )

    @property
    def initdb_options(self) -> tuple[str, ...]:
        """The options to pass to initdb; the agent writes pg_hba.conf itself later."""
        return tuple(option for option in self.initdb if not option.startswith("--auth"))


class Tags(Section):
    """Tags that restrict or prefer this member for certain jobs, and custom tags."""

    nofailover: Flag = Field(default=False, description="never promote this member")
    noloadbalance: Flag = Field(
        default=False, description="do not send read-only clients to this member"
    )
    clonefrom: Flag = Field(
        default=False,
        description="clone other members from this one while it is a streaming standby",
    )
    nosync: Flag = Field(default=False, description="never make this member a synchronous standby")
    nostream: Flag = Field(
        default=False,
        description="do not stream: fetch WAL only from the archive, with `restore_command`; "
        "`replicatefrom` then has no effect",
    )
    failover_priority: Annotated[int, integer(0, 1000)] = Field(
        default=1,
        description="among standbys that are equally up to date, the one with the highest priority "
        "becomes the primary. 0: never promote this member, unless `nofailover` is set to false",
    )
    sync_priority: Annotated[int, integer(0, 1000)] = Field(
        default=1,
        description="with `synchronous_mode: on`, this standby is synchronous only while too few "
        "standbys with a higher priority are streaming. 0: never synchronous, unless `nosync` is "
        "set to false",
    )
    replicatefrom: Text | None = Field(
        default=None,
        description="cascading replication: stream asynchronously from the named standby. The "
        "member uses the primary instead while that standby sends no WAL, or commits lack a "
        "synchronous standby",
    )
    custom: Mapping[str, Annotated[Scalar, SCALAR]] = Field(
        default={},
        validation_alias=ANY_OTHER,
        description="a custom tag with a scalar value; `/replica?tag_KEY=VALUE` tests for it",
    )

    @model_validator(mode="before")
    @classmethod
    def _gather_custom(cls, data: Any) -> Any:
        """Move custom tags into `custom`. A misspelt known tag stays, and is rejected."""
        if not isinstance(data, dict):
            return data
        items = cast(dict[Any, Any], data)
        custom = {k: v for k, v in items.items() if nearest(str(k), _TAGS, _TAG_SIMILARITY) is None}
        rest: dict[Any, Any] = {k: v for k, v in items.items() if k not in custom}
        return rest | {ANY_OTHER: {k: v for k, v in custom.items() if v is not None}}

    @property
    def all(self) -> Mapping[str, Scalar]:
        """The tags that the REST API shows: known tags that are set, and custom tags."""
        flags = {name: True for name in _FLAGS if getattr(self, name)}
        others = ("failover_priority", "sync_priority", "replicatefrom")
        given = {name: getattr(self, name) for name in others if name in self.model_fields_set}
        return {**flags, **given, **self.custom}

    @property
    def never_primary(self) -> bool:
        """True if this member is never promoted: `nofailover` decides if it is set, and otherwise a
        `failover_priority` of 0."""
        return self._excluded("nofailover", self.failover_priority)

    @property
    def never_synchronous(self) -> bool:
        """True if this member is never synchronous: `nosync` decides if it is set, and otherwise a
        `sync_priority` of 0."""
        return self._excluded("nosync", self.sync_priority)

    def _excluded(self, flag: str, priority: int) -> bool:
        return getattr(self, flag) if flag in self.model_fields_set else priority == 0


class Watchdog(Section):
    """The Linux watchdog device. A guard process stops PostgreSQL if its agent hangs; the device
    resets the machine if the guard hangs, too."""

    mode: Annotated[
        Literal["off", "automatic", "required"], choice("off", "automatic", "required", false="off")
    ] = Field(
        default="off",
        description="`required`: promote this member only if it can use the watchdog device, a "
        "last defence against split brain; `automatic` means `off`",
    )
    device: AbsolutePath = Field(
        default=Path("/dev/watchdog"),
        description="the watchdog device for `required`; its driver must not use `nowayout`",
    )
    safety_margin: Annotated[int, integer(-1, 86400)] = Field(
        default=5, description=f"{NO_EFFECT}: the device's timeout follows the lease"
    )


class LocalDcs(Section):
    """The DCS for a single machine: an SQLite file that all its agents share."""

    path: AbsolutePath = Field(description="the SQLite file's absolute path")


class Pgregent(Section):
    """pgregent's own settings."""

    suspect_after: Annotated[float, seconds(0.2, 60), RELOADED] = Field(
        default=1.0,
        description=f"{EXPERT_TIMER}: when a standby, PostgreSQL or a disk counts as hung. Set "
        "`failover_timeout` before you set this key",
    )
    lease: Annotated[float, seconds(1, 300), RELOADED] = Field(
        default=5.0,
        description=f"{EXPERT_TIMER}: how long a primary may serve without its standbys and the "
        "DCS. Set `failover_timeout` before you set this key",
    )
    short_lease: Annotated[Flag, RELOADED] = Field(
        default=True,
        description=f"{EXPERT_TIMER}: `false` slows down asynchronous failovers",
    )
    standby_grace: Annotated[float, seconds(0, 86400), RELOADED] = Field(
        default=5.0,
        description=f"{EXPERT_TIMER}: how long an absent standby stays synchronous",
    )
    hold_timeout: Annotated[
        Annotated[float, seconds(0, HOLD_TIMEOUT_MAX)] | None, RELOADED, _IN_ENTRY_POINTS
    ] = Field(
        default=None,
        description="seconds that a gate or HAProxy holds a new connection while there is no "
        "primary; the same on all members; default: as long as a failover can take, which is 30 "
        "with the default timing. After a change, restart `pgregent up` or regenerate haproxy.cfg",
    )
    script_timeout: Annotated[float, seconds(1, 3600), RELOADED] = Field(
        default=60.0,
        description="seconds after which `postgresql.pre_promote` or `postgresql.before_stop` is "
        "killed, and counts as failed",
    )
    pgbouncer_auth_file: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None,
        description="the `auth_file` of a PgBouncer whose `auth_user` is the superuser; the agent "
        "keeps that role's line up to date through a password change",
    )
    drill: Annotated[Flag, RELOADED] = Field(
        default=False,
        description="allow `pgregent drill` to kill and freeze this member; for staging only",
    )
    key: Annotated[Secret | None, RELOADED] = Field(
        default=None,
        description="the secret with which agents, commands and watchers sign their "
        "messages; the same on all members; by default, the key comes from the "
        "superuser's and replication passwords",
    )
    peers: Mapping[Name, Address] = Field(
        default={},
        description="the other members' agents, as `name: host:port`; tried when the address "
        "in the DCS is missing or does not answer. Their hosts are also what [`samecluster`]"
        "(#who-may-log-in) stands for",
    )
    backup: Annotated[BackupSchedule, RELOADED] = BackupSchedule()
    doctor: Annotated[Doctor, RELOADED] = Doctor()

    @model_validator(mode="after")
    def _check_lease(self) -> Self:
        if self.lease <= self.suspect_after:
            raise config_error("lease", f"more than suspect_after, which is {self.suspect_after:g}")
        return self


DCS_SECTIONS = ("zookeeper", "etcd3", "consul", "kubernetes", "local")


class AgentConfig(WithRoleKeys):
    """One agent's configuration file. Exactly one of DCS_SECTIONS is given (see load.py)."""

    scope: Name = Field(description="the cluster's name")
    name: Name = Field(description="this member's name")
    site: Annotated[Site | None, RELOADED] = Field(
        default=None, description="this member's [site](sites.md), such as an availability zone"
    )
    namespace: Annotated[str, NAMESPACE] = Field(
        default="/service", description="the path prefix of the cluster's keys in the DCS"
    )
    thread_pool_size: Annotated[int, integer(5, 2**31)] = Field(
        default=5, description=f"{NO_EFFECT}: the agent has no such thread pool"
    )
    thread_stack_size: Annotated[int, size(64 << 10)] = Field(
        default=512 << 10, description=f"{NO_EFFECT}: the agent has no such thread pool"
    )
    restapi: RestApi = Field(description="a section with listen")
    ctl: Ctl = Ctl()
    postgresql: Postgresql = Field(description="a section with listen, data_dir, authentication")
    zookeeper: Zookeeper | None = None
    etcd3: Etcd3 | None = None
    consul: Consul | None = None
    kubernetes: Kubernetes | None = None
    local: LocalDcs | None = None
    bootstrap: Annotated[Bootstrap, RELOADED, _IN_NEW_CLUSTERS] = Bootstrap()
    tags: Annotated[Tags, RELOADED] = Tags()
    watchdog: Watchdog = Watchdog()
    log: Annotated[Log, RELOADED] = Log()
    pgregent: Pgregent = Pgregent()

    @model_validator(mode="after")
    def _check_watchdog_lease(self) -> Self:
        if self.watchdog.mode == "required" and self.pgregent.lease < _MIN_WATCHDOG_LEASE:
            raise config_error(
                "watchdog", f"pgregent.lease of at least {_MIN_WATCHDOG_LEASE} s in mode `required`"
            )
        return self

    @model_validator(mode="after")
    def _check_key_is_set(self) -> Self:
        rest = self.restapi
        protected = rest.authentication is not None or rest.verify_client == "optional"
        if protected and not self.secret:
            raise config_error(
                ("postgresql", "authentication", "replication", "password"),
                "a password, or pgregent.key: the agents derive their key from it, and without a "
                "key any user of their hosts could bypass the checks of `restapi`",
            )
        return self

    @model_validator(mode="after")
    def _check_dynamic_size(self) -> Self:
        if expected := why_too_large(document(self.bootstrap.dcs), self.dynamic_bytes_max):
            raise config_error(("bootstrap", "dcs"), expected)
        return self

    @property
    def dynamic_bytes_max(self) -> int:
        """The size of the largest dynamic configuration that the DCS can store."""
        return BYTES_MAX if self.consul is None else CONSUL_BYTES_MAX

    @property
    def secret(self) -> str:
        """The secret that all members and watchers share; empty if there is none."""
        return self.secrets.key or self.secrets.replication

    @property
    def secrets(self) -> Secrets:
        """The secrets that the agents' keys are derived from."""
        roles = self.postgresql.authentication
        return Secrets(
            scope=self.scope,
            key=self.pgregent.key.get_secret_value() if self.pgregent.key else "",
            replication=roles.replication.secret,
            superuser=roles.superuser.secret,
        )

    @property
    def state_dir(self) -> Path:
        """The directory of the agent's own files."""
        data_dir = self.postgresql.data_dir
        return data_dir.with_name(f"{data_dir.name}.pgregent")

    @property
    def dcs_hosts(self) -> tuple[str, ...]:
        """The host of each listed server of etcd or ZooKeeper."""
        if self.zookeeper is not None:
            return tuple(server.host for server in self.zookeeper.hosts)
        return tuple(member.host for member in self.etcd3.members) if self.etcd3 else ()

    @property
    def dcs_path(self) -> str:
        """The path of the cluster's keys in the DCS."""
        return f"{self.namespace}/{self.scope}"

    def server_parameters(self, dcs: Dcs) -> Mapping[str, str]:
        """Return this member's PostgreSQL parameters under the dynamic configuration `dcs`."""
        given = merge(dcs.postgresql.parameters, self.postgresql.parameters)
        recovery = self._recovery_conf(dcs).items()
        return {**given, **{name: text for name, text in recovery if name != "restore_command"}}

    def restore_command(self, dcs: Dcs) -> str:
        """Return this member's restore_command, or an empty string."""
        return self._recovery_conf(dcs).get("restore_command", "")

    def _recovery_conf(self, dcs: Dcs) -> Mapping[str, str]:
        own = self.postgresql.recovery_conf or dcs.postgresql.recovery_conf
        return {**own, **dcs.standby_cluster.recovery}

    def replica_methods(self, dcs: Dcs) -> tuple[ReplicaMethod, ...]:
        """Return the methods for cloning this member, in order; () means pg_basebackup."""
        own = self.postgresql.create_replica_methods
        wanted = dcs.standby_cluster
        if not wanted.is_configured or not wanted.create_replica_methods:
            return own
        known = {method.name: method for method in (ReplicaMethod(name="basebackup"), *own)}
        return tuple(known[name] for name in wanted.create_replica_methods if name in known)

    def server_hba(self, dcs: Dcs) -> tuple[str, ...]:
        """Return the lines of this member's pg_hba.conf; () if none are configured."""
        own = self.postgresql.pg_hba
        shared = dcs.postgresql.pg_hba
        if DYNAMIC_HBA not in own:
            return own or shared
        at = own.index(DYNAMIC_HBA) + 1
        return (*own[:at], *shared, *own[at:])

    @property
    def member_hosts(self) -> tuple[str, ...]:
        """The hosts of this member and its configured peers."""
        hosts = {name: at.host for name, at in self.pgregent.peers.items()}
        return tuple(sorted({*hosts.values(), hosts.get(self.name, self.postgresql.address.host)}))

    def server_ident(self, dcs: Dcs) -> tuple[str, ...]:
        """Return the lines of this member's pg_ident.conf."""
        return self.postgresql.pg_ident or dcs.postgresql.pg_ident

    def server_hosts(self, dcs: Dcs) -> tuple[str, ...]:
        """Return the lines of this member's pg_hosts.conf."""
        return self.postgresql.pg_hosts or dcs.postgresql.pg_hosts

    def basebackup(self, dcs: Dcs) -> tuple[str, ...]:
        """Return the configured pg_basebackup options for cloning this member."""
        return arguments(self.postgresql.basebackup or dcs.postgresql.basebackup)

    def stop_timeout(self, dcs: Dcs) -> float:
        """Return the seconds for which a clean shutdown may make no progress."""
        return self.postgresql.pg_ctl_timeout or dcs.postgresql.pg_ctl_timeout
