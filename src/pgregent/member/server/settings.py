"""The groups of a member's settings for its server. `ServerConfig` has one of each."""

from collections.abc import Mapping
from dataclasses import dataclass

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessSettings:
    """The configured lines of the access files."""

    pg_hba: tuple[str, ...] = ()
    """Empty if the operator manages the file."""
    pg_ident: tuple[str, ...] = ()
    pg_hosts: tuple[str, ...] = ()
    """conf/hosts_file.py says whether they apply."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BootstrapSettings:
    """How a new cluster's first data directory is made."""

    initdb: tuple[str, ...] = ()
    initdb_auth: Mapping[str, str] = frozendict()
    """The methods that `bootstrap.initdb` states for the connection types `local` and `host`."""
    added_hba: tuple[str, ...] = ()
    """The lines of `bootstrap.pg_hba`."""
    restoration: BackupBootstrap | None = None
    """How to bootstrap the cluster from a backup; None means initdb."""
    post_bootstrap: tuple[str, ...] = ()
    peer_superuser: str | None = None
    creates_buffercache: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class CloneSettings:
    """How this member gets a copy of the data."""

    replica_methods: tuple[ReplicaMethod, ...] = ()
    """The methods to try, in order; empty means pg_basebackup."""
    basebackup: tuple[str, ...] = ()
    """The options of pg_basebackup."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogicalSlotConfig:
    """A logical replication slot's database and output plugin."""

    database: str
    plugin: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SlotSettings:
    """Which replication slots pgregent keeps, and which it leaves alone."""

    use_slots: bool = True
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


@dataclass(frozen=True, slots=True, kw_only=True)
class SubscriptionSettings:
    """Which subscriptions have to wait for a standby."""

    is_synchronous: bool = False
    """True if synchronous_mode is set, whether or not commits have a standby to wait for."""
    asynchronous_subscriptions: frozenset[str] = frozenset()
    """The subscriptions whose synchronous_commit the agent leaves alone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeLimits:
    """How long the server may take to start and to stop."""

    start_timeout: float = 300.0
    """Seconds without progress after which a start has failed."""
    stop_timeout: float = 30.0
    """Seconds without progress after which a fast shutdown is killed."""
    stop_limit: float = 0.0
    """Total seconds that a fast shutdown may take; 0 means no limit."""
