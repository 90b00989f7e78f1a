"""What an agent finds by trying now what it would have to do after a restart or a failover.

`Probes` and its parts are JSON that other releases read (see `core.codec`).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pgregent.core.doctor.unchecked import Unchecked
from pgregent.core.types.unapplied import Unapplied


@dataclass(frozen=True, slots=True)
class FailedLogin:
    """`role` is a key of postgresql.authentication. `member` is empty for an upstream cluster."""

    role: str
    user: str
    member: str
    error: str
    from_file: bool = False
    """Whether only the agent's file has these credentials, and not the running agent."""


@dataclass(frozen=True, slots=True)
class ReadOnly:
    """A default of read-only transactions. Empty names mean all databases or roles."""

    database: str
    role: str
    source: str


@dataclass(frozen=True, slots=True)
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
    """The names, without a directory or suffix, that the server finds."""
    allowed_plugins: tuple[str, ...] | None = None
    """output_plugin_libraries; None if this version allows all."""
    has_archiver: bool = True
    """Whether archive_command or archive_library is set."""


@dataclass(frozen=True, slots=True)
class Databases:
    """What a session in each database has found."""

    login_errors: Mapping[str, str] = field(default_factory=dict[str, str])
    missing_libraries: Mapping[str, str] = field(default_factory=dict[str, str])
    """Each library that is not installed, and one of its users."""
    changed_collations: tuple[str, ...] = ()
    unusable_collations: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Probes:
    """One agent's results. For each part that is missing, `unchecked` has the reason."""

    start_error: str = ""
    """Why PostgreSQL would not start again."""
    agent_error: str = ""
    """Why the agent would not start again, although its file is valid."""
    load_error: str = ""
    """Why an installed library of a role, a database, the archiver or a slot cannot be loaded."""
    missing_programs: Mapping[str, str] = field(default_factory=dict[str, str])
    """Each program that cannot be run, and the setting that names it."""
    missing_tablespaces: tuple[str, ...] = ()
    unreadable_files: tuple[str, ...] = ()
    unapplied: tuple[Unapplied, ...] = ()
    failed_logins: tuple[FailedLogin, ...] = ()
    catalog: Catalog | None = None
    databases: Databases | None = None
    blocked_poolers: Mapping[str, str] = field(default_factory=dict[str, str])
    """Why each of these poolers does not serve its clients. Only the leader asks them."""
    unchecked: tuple[Unchecked, ...] = ()
