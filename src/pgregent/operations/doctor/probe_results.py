"""The results of an agent's trials for `pgregent doctor`, such as logging in and loading libraries.
They reveal faults that would otherwise show only after a restart or a failover.

`Probes` and its parts are JSON that other releases read (see `core.codec`).
"""

from collections.abc import Mapping
from dataclasses import dataclass

from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.types.unapplied import Unapplied

IN_CATALOG = "ALTER ROLE"
"""The source of a setting that is in no file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedLogin:
    """A trial login that failed. `role` is a key of postgresql.authentication, such as replication.
    `member` is the login's target, and is empty for an upstream cluster."""

    role: str
    user: str
    member: str
    error: str
    from_file: bool = False
    """Whether the login used changed credentials from the configuration file, which the running
    agent has not loaded yet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadOnly:
    """A place where default_transaction_read_only is turned on. An empty `database` or `role` means
    all databases or all roles."""

    database: str
    role: str
    source: str

    @property
    def is_in_file(self) -> bool:
        return self.source != IN_CATALOG


@dataclass(frozen=True, slots=True, kw_only=True)
class Catalog:
    """What the server's shared catalogs, statistics and configuration files say."""

    role_expires_in: Mapping[str, float]
    checksum_failures: Mapping[str, int]
    read_only: tuple[ReadOnly, ...]
    file_errors: tuple[str, ...]
    """The lines of the configuration files that a reload would reject, and why."""
    unloaded_files: tuple[str, ...]
    slot_plugins: Mapping[str, str]
    """The output plugin of each logical slot that exists or is configured."""
    installed_libraries: tuple[str, ...]
    """The shared libraries that are installed for PostgreSQL, without directory or suffix."""
    allowed_plugins: tuple[str, ...] | None = None
    """The logical decoding plugins that output_plugin_libraries allows; None if this PostgreSQL
    version allows all."""
    has_archiver: bool = True
    """Whether archive_command or archive_library is set."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Databases:
    """The problems that the agent found by connecting to each database."""

    login_errors: Mapping[str, str] = frozendict()
    missing_libraries: Mapping[str, str] = frozendict()
    """Maps each library that is needed but not installed to one object that needs it."""
    changed_collations: tuple[str, ...] = ()
    misordered: tuple[str, ...] = ()
    """The indexes and partitioned tables that those collations order, with their databases."""
    unusable_collations: tuple[str, ...] = ()
    stale_indexes: tuple[str, ...] = ()
    """For each database, the indexes that an upgrade has left with an old sort order."""
    unversioned: tuple[str, ...] = ()
    """The databases of PostgreSQL 14 for whose default collation no version can be found."""
    invalid_indexes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class SmallDisk:
    """A disk that has fewer bytes free than a clone needs."""

    directory: str
    needed: int
    free: int
    is_estimate: bool
    """Whether there were too many files to measure, so that `needed` may be too high."""
    old_data: tuple[str, ...] = ()
    """The directories there with data that was set aside."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Probes:
    """The results of one agent's trials for `pgregent doctor`. For each trial that could not run,
    `unchecked` has the reason."""

    start_error: str = ""
    """Why PostgreSQL would not start again."""
    agent_error: str = ""
    """Why the agent would not start again, although its configuration file is valid."""
    load_error: str = ""
    """Why an installed library of a role, a database, the archiver or a slot cannot be loaded."""
    missing_programs: Mapping[str, str] = frozendict()
    """Each program that cannot be run, and the setting that names it."""
    archive_obstacles: tuple[str, ...] = ()
    """Why archive_command would fail on this member."""
    missing_tablespaces: tuple[str, ...] = ()
    unreadable_files: tuple[str, ...] = ()
    small_disks: tuple[SmallDisk, ...] = ()
    unapplied: tuple[Unapplied, ...] = ()
    failed_logins: tuple[FailedLogin, ...] = ()
    catalog: Catalog | None = None
    databases: Databases | None = None
    blocked_poolers: Mapping[str, str] = frozendict()
    """Maps each connection pooler that does not serve its clients to the reason. Only the leader's
    agent checks the poolers."""
    unchecked: tuple[Unchecked, ...] = ()
