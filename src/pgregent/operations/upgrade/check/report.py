"""What one member's check of an upgrade has found."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from pgregent.member.health.findings import Finding
from pgregent.operations.upgrade.policy import UPGRADE


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangedCollation:
    """A collation that gets another version. Its `name` is empty for the database's default.

    What PostgreSQL itself changes in a database has this form too, with `built_by`."""

    database: str
    name: str
    text: str
    """What changes for which indexes, for people; empty if the collation orders no stored data."""
    index_count: int
    indexes: list[str]
    """The names of the first indexes, quoted for SQL."""
    has_partitions: bool
    refresh: str
    """The statement that records the new version, if there is one."""
    built_by: int = 0
    """The server_version_num of the PostgreSQL whose results the database has stored."""
    unrepaired: list[str] = field(default_factory=list[str])
    """All the columns and partition keys with such results, for people."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SortOrders:
    versions: dict[str, str] = field(default_factory=dict[str, str])
    """The new version of each locale that orders stored data."""
    changed: list[ChangedCollation] = field(default_factory=list[ChangedCollation])
    question: str = ""
    """The one of the report's blockers that the operator can accept. It stops the commands of
    releases that do not know this field."""
    has_release_changes: bool = False
    """Always sent as true. Otherwise the command of release 0.7 warns of an older agent."""


@dataclass(slots=True, kw_only=True)
class Report:
    """`blockers` prevent the upgrade; `notes` need the operator's attention. `moves`: the server
    runs from another directory now. `seconds` is how long pg_upgrade took for the schema's copy."""

    running: str = ""
    version: str = ""
    is_major: bool = False
    moves: bool = False
    checksums: bool = False
    uses_tls: bool = False
    seconds: float = 0.0
    blockers: list[str] = field(default_factory=list[str])
    notes: list[str] = field(default_factory=list[str])
    sort_orders: SortOrders | None = None
    """None if a blocker has ended the check early."""

    def add(self, findings: Iterable[Finding]) -> None:
        """Add findings in the form that the commands of release 0.7 read too."""
        for one in findings:
            (self.blockers if UPGRADE.blocking([one]) else self.notes).append(one.text)
