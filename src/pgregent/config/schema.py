"""The agent's configuration: Patroni's YAML as typed, frozen models.

Durations are plain numbers of seconds. `load.py` reads a file into an `AgentConfig` and words
the mistakes; `dynamic.py` holds what all members have in common.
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

from pgregent.config.dynamic import Dcs
from pgregent.config.parameters import Parameters, RecoveryConf, merge
from pgregent.config.sections.base import (
    NO_EFFECT,
    RELOADED,
    AbsolutePath,
    Address,
    Flag,
    Lines,
    Name,
    Secret,
    Section,
    Text,
    mistake,
)
from pgregent.config.sections.basebackup import Options, arguments
from pgregent.config.sections.callbacks import Callbacks, Command
from pgregent.config.sections.etcd import Etcd3
from pgregent.config.sections.log import Log
from pgregent.config.sections.replica_methods import Methods
from pgregent.config.sections.rest import Ctl, RestSecurity
from pgregent.config.sections.zookeeper import Zookeeper
from pgregent.config.suggest import nearest
from pgregent.config.types import (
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
from pgregent.ports.postgres import ReplicaMethod, Restoration

ANY_OTHER = "(any other)"
_MISSPELT = 0.8
_LEAST_LEASE = 4
"""Seconds: with a watchdog device, the guard stops PostgreSQL 2 s before the lease ends."""
_OURS = ("postgresql.conf", "postgresql.custom.conf", "pgregent.role.conf")
SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
_SOCKET_BYTES_MAX = 107
_FLAGS = ("nofailover", "noloadbalance", "clonefrom", "nosync", "nostream")
_TAGS = (*_FLAGS, "failover_priority", "sync_priority", "replicatefrom")


class _Listening(Section):
    listen: Address = Field(description="the address and port to listen on")
    connect_address: Address | None = Field(
        default=None,
        description="the address that others connect to; required if listen is every address",
    )

    @property
    def address(self) -> HostPort:
        """The address that others connect to."""
        return self.connect_address or self.listen

    @model_validator(mode="after")
    def _is_reachable(self) -> Self:
        if self.connect_address is None and self.listen.is_wildcard:
            raise mistake("connect_address", f"an address, because listen is {self.listen}")
        if self.connect_address is not None and self.connect_address.is_wildcard:
            raise mistake("connect_address", "the one address that other members connect to")
        return self


class RestApi(RestSecurity, _Listening):
    """The agent's own port: REST and the channel between agents."""


class Credentials(Section):
    """One role of the database."""

    username: Text = Field(description="the role's name")
    password: Annotated[Secret | None, RELOADED] = Field(
        default=None,
        description="the role's password; it may be missing where pg_hba lets the role in without "
        "one; that of `replication` is also [the agents' key](security.md#the-agents-key)",
    )
    sslmode: Annotated[str | None, choice(*SSL_MODES), RELOADED] = Field(
        default=None, description="whether to use TLS, and what to check, as in libpq"
    )
    sslcert: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="the file of the role's certificate; without it none is sent"
    )
    sslkey: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="the certificate's private key"
    )
    sslrootcert: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="the file of the authorities that servers are checked against"
    )
    sslcrl: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="the file of revoked certificates"
    )
    sslcrldir: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None, description="a directory with files of revoked certificates"
    )
    gssencmode: Annotated[str | None, choice("disable", "prefer", "require"), RELOADED] = Field(
        default=None, description="whether to use GSSAPI encryption, as in libpq"
    )
    channel_binding: Annotated[str | None, choice("disable", "prefer", "require"), RELOADED] = (
        Field(
            default=None,
            description="whether SCRAM must be bound to the TLS connection, as in libpq",
        )
    )

    @property
    def secret(self) -> str:
        """The password, or an empty text."""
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
        description="username and password of pg_rewind's role; without it the superuser",
    )


class Postgresql(_Listening):
    """This member's PostgreSQL server."""

    proxy_address: Annotated[Address | None, RELOADED] = Field(
        default=None,
        description="a connection pool or proxy before this member: `proxy_url` in its key in the "
        "DCS, for tools that look there",
    )
    data_dir: AbsolutePath = Field(
        description="the data directory's absolute path; the agent's state is in "
        "`<data_dir>.pgregent`"
    )
    bin_dir: AbsolutePath | None = Field(
        default=None,
        description="the directory of PostgreSQL's programs; without it that of the version that "
        "created data_dir, else the newest installed one",
    )
    pgpass: AbsolutePath | None = Field(
        default=None,
        description="a password file for your programs, in which a standby's agent keeps the "
        "replication password; its other lines stay",
    )
    authentication: Authentication = Field(description="superuser and replication")
    parameters: Annotated[Parameters, RELOADED] = Field(
        default={},
        description="PostgreSQL's parameters for this member; they override those of "
        "bootstrap.dcs, except parameters that must be the same on all members",
    )
    pg_hba: Annotated[Lines, RELOADED] = Field(
        default=(),
        description="lines of this member's pg_hba.conf; without any, "
        "[the file is yours](#who-may-log-in)",
    )
    pg_ident: Annotated[Lines, RELOADED] = Field(
        default=(),
        description="lines of this member's pg_ident.conf; without any, the file is yours",
    )
    config_dir: AbsolutePath | None = Field(
        default=None,
        description="the directory for PostgreSQL's configuration files, which the agent writes; "
        "without it data_dir",
    )
    custom_conf: Annotated[AbsolutePath | None, RELOADED] = Field(
        default=None,
        description="a configuration file of your own, which PostgreSQL reads instead of "
        "postgresql.base.conf",
    )
    callbacks: Annotated[Callbacks, RELOADED] = Callbacks()
    basebackup: Annotated[Options, RELOADED] = Field(
        default=(),
        description="options of pg_basebackup, which clones new standbys",
    )
    create_replica_methods: Annotated[Methods, RELOADED] = Field(
        default=(),
        description="how this member is cloned, by the first method that works: `basebackup`, or "
        "the name of a section of `postgresql` with a `command` of yours; see [Scripts](#scripts)",
    )
    recovery_conf: Annotated[RecoveryConf, RELOADED] = Field(
        default={},
        description="`restore_command` gets a standby the WAL that the primary has removed; also "
        "`archive_cleanup_command` and `recovery_min_apply_delay`",
    )
    pg_ctl_timeout: Annotated[float | None, seconds(1, 3600), RELOADED] = Field(
        default=None,
        description="how long a clean stop of this member's server may make no progress before the "
        "agent kills it",
    )
    use_unix_socket: Flag = Field(
        default=False,
        description="the agent connects to its own server through a socket in "
        "`<data_dir>.pgregent/socket` instead of TCP; pg_hba then needs a line `local`",
    )
    use_unix_socket_repl: Flag = Field(
        default=False,
        description=f"{NO_EFFECT}: the agent makes no replication connection to its own server",
    )

    @property
    def log_file(self) -> Path:
        """The server's log."""
        return self.data_dir.parent / "log" / "postgresql.log"

    @field_validator("config_dir")
    @classmethod
    def _unless_data_dir(cls, folder: Path | None, info: ValidationInfo) -> Path | None:
        return None if folder == info.data.get("data_dir") else folder

    @model_validator(mode="after")
    def _files_are_the_operators(self) -> Self:
        data, folder, custom = self.data_dir, self.config_dir or self.data_dir, self.custom_conf
        if folder != data and folder.is_relative_to(data):
            raise mistake("config_dir", "a directory that is not below data_dir")
        if custom is not None and custom.parent in (data, folder) and custom.name in _OURS:
            raise mistake("custom_conf", "a file that pgregent does not write: rename it")
        socket = f"{data}.pgregent/socket/.s.PGSQL.{self.listen.port}"
        if self.use_unix_socket and len(os.fsencode(socket)) > _SOCKET_BYTES_MAX:
            expected = f"false, because {socket} has more than {_SOCKET_BYTES_MAX} bytes"
            raise mistake("use_unix_socket", expected)
        return self


def _restoration(value: object) -> Restoration:
    if not isinstance(value, Restoration):
        raise ValueError("the name of a section of `bootstrap`")
    return value


class Bootstrap(Section):
    """How a new cluster is created; without effect on a cluster that exists."""

    dcs: Dcs = Dcs()
    initdb: Annotated[tuple[str, ...], INITDB] = Field(
        default=(),
        description="options of initdb, added to UTF8, C.UTF-8 and checksums; `auth`, `auth-local` "
        "and `auth-host` say how users of the host log in where no other key `pg_hba` is given",
    )
    method: Annotated[Restoration | None, PlainValidator(_restoration)] = Field(
        default=None,
        description="the name of a section of `bootstrap` with a `command` of yours that restores "
        "a backup, from which the new cluster is created; see [Scripts](#scripts)",
    )
    post_bootstrap: Command = Field(
        default=None,
        validation_alias=AliasChoices("post_bootstrap", "post_init"),
        description="a command that completes a new cluster; if it fails, the cluster is not "
        "created",
    )
    pg_hba: Lines = Field(
        default=(),
        description="lines that are added to a new cluster's pg_hba.conf if the two other keys "
        "`pg_hba` are not given; without any of them, all roles may log in with scram-sha-256",
    )

    @property
    def initdb_options(self) -> tuple[str, ...]:
        """The options for initdb itself: who may log in is written later."""
        return tuple(option for option in self.initdb if not option.startswith("--auth"))


class Tags(Section):
    """What this member must not be used for, and the operator's own tags."""

    nofailover: Flag = Field(default=False, description="this member never becomes the primary")
    noloadbalance: Flag = Field(
        default=False, description="read-only clients are not sent to this member"
    )
    clonefrom: Flag = Field(
        default=False,
        description="other members are cloned from this one, if it is a standby that streams",
    )
    nosync: Flag = Field(default=False, description="commits never wait for this member")
    nostream: Flag = Field(
        default=False,
        description="this standby gets its WAL from the archive alone, by `restore_command`",
    )
    failover_priority: Annotated[int, integer(0, 1000)] = Field(
        default=1,
        description="0 means nofailover. The highest priority wins a switchover among the standbys "
        "that keep up, and a failover among those with equally much WAL",
    )
    sync_priority: Annotated[int, integer(0, 1000)] = Field(
        default=1,
        description="0 means nosync; with `synchronous_mode: on`, commits wait for this standby "
        "only while too few standbys with a higher priority stream",
    )
    replicatefrom: Text | None = Field(
        default=None,
        description="the standby from which this one streams, while that one streams itself; then "
        "commits do not wait for this member",
    )
    custom: Mapping[str, Annotated[Scalar, SCALAR]] = Field(
        default={},
        validation_alias=ANY_OTHER,
        description="a tag of your own, a single value; `/replica?tag_KEY=VALUE` asks for it",
    )

    @model_validator(mode="before")
    @classmethod
    def _gather_custom(cls, data: Any) -> Any:
        """Move the operator's own tags into `custom`; a misspelt known tag stays and is refused."""
        if not isinstance(data, dict):
            return data
        items = cast(dict[Any, Any], data)
        custom = {k: v for k, v in items.items() if nearest(str(k), _TAGS, _MISSPELT) is None}
        rest: dict[Any, Any] = {k: v for k, v in items.items() if k not in custom}
        return rest | {ANY_OTHER: {k: v for k, v in custom.items() if v is not None}}

    @property
    def all(self) -> Mapping[str, Scalar]:
        """The tags that the REST API shows: known ones that are set, and the operator's own."""
        flags = {name: True for name in _FLAGS if getattr(self, name)}
        others = ("failover_priority", "sync_priority", "replicatefrom")
        given = {name: getattr(self, name) for name in others if name in self.model_fields_set}
        return {**flags, **given, **self.custom}

    @property
    def never_primary(self) -> bool:
        """Whether this member never becomes the primary. The flag wins over the priority."""
        return self._excluded("nofailover", self.failover_priority)

    @property
    def never_synchronous(self) -> bool:
        """Whether commits never wait for this member. The flag wins over the priority."""
        return self._excluded("nosync", self.sync_priority)

    def _excluded(self, flag: str, priority: int) -> bool:
        return getattr(self, flag) if flag in self.model_fields_set else priority == 0


class Watchdog(Section):
    """The Linux watchdog device. A guard process stops PostgreSQL if its agent hangs; the device
    resets the machine if the guard hangs, too."""

    mode: Annotated[
        Literal["off", "automatic", "required"],
        choice("off", "automatic", "required", false="off"),
    ] = Field(
        default="off",
        description="`required`: this member becomes the primary only if it can use the device; "
        "`automatic` means `off`",
    )
    device: AbsolutePath = Field(
        default=Path("/dev/watchdog"),
        description="for `required`; its module must not have `nowayout`",
    )
    safety_margin: Annotated[int, integer(-1, 86400)] = Field(
        default=5, description=f"{NO_EFFECT}: the device waits for 2 s, or the least that it can"
    )


class LocalDcs(Section):
    """The store of one machine: an SQLite file that all its agents share."""

    path: AbsolutePath = Field(description="the SQLite file's absolute path")


class Pgregent(Section):
    """pgregent's own settings."""

    suspect_after: Annotated[float, seconds(0.2, 60), RELOADED] = Field(
        default=1.0, description="silence after which the standbys suspect the primary"
    )
    lease: Annotated[float, seconds(1, 300), RELOADED] = Field(
        default=5.0,
        description="how long a primary may serve without hearing from its standbys or the DCS; "
        "more than suspect_after",
    )
    standby_grace: Annotated[float, seconds(0, 86400), RELOADED] = Field(
        default=5.0,
        description="how long a missing standby stays in synchronous_standby_names while others "
        "can confirm commits",
    )
    hold_timeout: Annotated[float, seconds(0, 600), RELOADED] = Field(
        default=15.0,
        description="how long the entry point holds a new connection while there is no primary; "
        "the same in all members' files",
    )
    drill: Annotated[Flag, RELOADED] = Field(
        default=False,
        description="whether `pgregent drill` may kill and freeze this member: only `true` on a "
        "staging cluster",
    )
    key: Annotated[Secret | None, RELOADED] = Field(
        default=None,
        description="the secret with which agents, commands and HAProxy's watch sign their "
        "messages, the same on all members; without it the replication password",
    )
    peers: Mapping[Name, Address] = Field(
        default={},
        description="the other members' agents, name to address; members also find each other "
        "through the DCS",
    )

    @model_validator(mode="after")
    def _lease_outlasts_suspicion(self) -> Self:
        if self.lease <= self.suspect_after:
            raise mistake("lease", f"more than suspect_after, which is {self.suspect_after:g}")
        return self


class AgentConfig(Section):
    """One agent's configuration file. One of `zookeeper`, `etcd3` and `local` is given (see
    load.py)."""

    scope: Name = Field(description="the cluster's name")
    name: Name = Field(description="this member's name")
    namespace: Annotated[str, NAMESPACE] = Field(
        default="/service", description="the path of the cluster's keys in the DCS"
    )
    thread_pool_size: Annotated[int, integer(5, 2**31)] = Field(
        default=5, description=f"{NO_EFFECT}: the agent's work is not done by threads"
    )
    thread_stack_size: Annotated[int, size(64 << 10)] = Field(
        default=512 << 10, description=f"{NO_EFFECT}: the agent's work is not done by threads"
    )
    restapi: RestApi = Field(description="a section with listen")
    ctl: Ctl = Ctl()
    postgresql: Postgresql = Field(description="a section with listen, data_dir, authentication")
    zookeeper: Zookeeper | None = None
    etcd3: Etcd3 | None = None
    local: LocalDcs | None = None
    bootstrap: Annotated[Bootstrap, RELOADED] = Bootstrap()
    tags: Annotated[Tags, RELOADED] = Tags()
    watchdog: Watchdog = Watchdog()
    log: Annotated[Log, RELOADED] = Log()
    pgregent: Pgregent = Pgregent()

    @model_validator(mode="after")
    def _lease_outlasts_the_watchdog(self) -> Self:
        if self.watchdog.mode == "required" and self.pgregent.lease < _LEAST_LEASE:
            raise mistake("watchdog", f"pgregent.lease to be at least {_LEAST_LEASE} s with it")
        return self

    @model_validator(mode="after")
    def _has_a_key_if_protected(self) -> Self:
        rest = self.restapi
        protected = rest.authentication is not None or rest.verify_client == "optional"
        if protected and not self.secret:
            raise mistake(
                ("postgresql", "authentication", "replication", "password"),
                "a password, or pgregent.key: the agents derive the cluster's key from it, and "
                "without a key anybody on their hosts would get past the checks of `restapi`",
            )
        return self

    @property
    def secret(self) -> str:
        """What the cluster's key is derived from; empty if the key is no secret."""
        if self.pgregent.key is not None:
            return self.pgregent.key.get_secret_value()
        return self.postgresql.authentication.replication.secret

    @property
    def uses_initdb_hba(self) -> bool:
        """Whether a new cluster's pg_hba.conf begins with the lines that initdb writes."""
        if self.postgresql.pg_hba or self.bootstrap.dcs.postgresql.pg_hba:
            return False
        methods = any(option.startswith("--auth") for option in self.bootstrap.initdb)
        without_password = self.postgresql.authentication.superuser.password is None
        return bool(self.bootstrap.pg_hba) or methods or without_password

    def server_parameters(self, dcs: Dcs) -> Mapping[str, str]:
        """The parameters of this member's server under the dynamic configuration `dcs`."""
        given = merge(dcs.postgresql.parameters, self.postgresql.parameters)
        recovery = self._recovery_conf(dcs).items()
        return {**given, **{name: text for name, text in recovery if name != "restore_command"}}

    def restore_command(self, dcs: Dcs) -> str:
        """The command that gets this member WAL from an archive; empty if there is none."""
        return self._recovery_conf(dcs).get("restore_command", "")

    def _recovery_conf(self, dcs: Dcs) -> Mapping[str, str]:
        own = self.postgresql.recovery_conf or dcs.postgresql.recovery_conf
        return {**own, **dcs.standby_cluster.recovery}

    def replica_methods(self, dcs: Dcs) -> tuple[ReplicaMethod, ...]:
        """What may clone this member, in order; (): pg_basebackup."""
        own, wanted = self.postgresql.create_replica_methods, dcs.standby_cluster
        if not wanted.counts or not wanted.create_replica_methods:
            return own
        known = {method.name: method for method in (ReplicaMethod("basebackup"), *own)}
        return tuple(known[name] for name in wanted.create_replica_methods if name in known)

    def server_hba(self, dcs: Dcs) -> tuple[str, ...]:
        """The lines of this member's pg_hba.conf; () if the configuration has none."""
        return self.postgresql.pg_hba or dcs.postgresql.pg_hba

    def server_ident(self, dcs: Dcs) -> tuple[str, ...]:
        """The lines of this member's pg_ident.conf."""
        return self.postgresql.pg_ident or dcs.postgresql.pg_ident

    def basebackup(self, dcs: Dcs) -> tuple[str, ...]:
        """The configured options for the pg_basebackup that clones this member."""
        return arguments(self.postgresql.basebackup or dcs.postgresql.basebackup)

    def stop_timeout(self, dcs: Dcs) -> float:
        """Seconds for which a clean stop of this member's server may make no progress."""
        return self.postgresql.pg_ctl_timeout or dcs.postgresql.pg_ctl_timeout
