"""What `pgbackrest info` says about a stanza, and what follows from it."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from pgregent.common.utilities.wal_names import segment_name, without_timeline

TYPES = ("full", "diff", "incr")
"""A backup of one type also serves as one of the later types."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredBackup:
    """`type` is full, diff or incr. Times are Unix times, and `size` is that of the database."""

    label: str
    type: str
    system_id: str
    timeline: int
    started_at: float
    finished_at: float
    size: int
    has_checksum_errors: bool = False
    repository: int = 1
    unusable: str = ""
    """Only `backup list` sets this, to a result of `usable.flaw_of`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StanzaCluster:
    """A cluster that has used the stanza in one repository. Each `stanza-upgrade` adds one with the
    next `number`."""

    number: int
    repository: int
    system_id: str
    major: int
    archives: tuple[str, ...] = ()
    """The directories that hold its WAL, such as 15-1."""
    first_timeline: int = 0
    """That of its oldest archived segment; 0 if there is none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StanzaRepository:
    """The stanza in one of pgBackRest's repositories. `key` is 1 for repo1."""

    key: int
    clusters: tuple[StanzaCluster, ...]
    """Oldest first. Only the last one may archive here."""
    error: str | None = None
    """Why pgBackRest could not read the repository. A missing stanza is no such error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WalRange:
    """The WAL that was written while a backup was taken."""

    start_lsn: int
    start_segment: str
    end_lsn: int
    end_segment: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedBackup:
    """`stored` is the part that agents send to commands, so its fields are part of the API."""

    stored: StoredBackup
    cluster: StanzaCluster
    wal: WalRange | None
    """None if pgBackRest lists no LSNs, as for the backup of a stopped server."""
    references: tuple[str, ...] = ()
    """The labels of the backups from which it takes files."""
    own_bytes: int = 0
    """What its own files took in the repository when it was made."""
    owner: str = ""
    """The annotation that names the archive's owner, if this backup has one."""

    @property
    def needed_labels(self) -> tuple[str, ...]:
        return (self.stored.label, *self.references)

    @property
    def repository(self) -> int:
        return self.cluster.repository


@dataclass(frozen=True, slots=True, kw_only=True)
class Tablespace:
    oid: str
    location: str
    """Where it was on the server; empty if the backup does not say."""
    size: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Stanza:
    name: str
    repositories: tuple[StanzaRepository, ...]
    listed: tuple[ListedBackup, ...] = ()
    """The backups of all readable repositories, oldest first, also from before a major upgrade."""
    status: str = "ok"
    """pgBackRest's own summary, such as "missing stanza path"."""
    warnings: tuple[str, ...] = ()
    """What pgBackRest said about its configuration."""

    @property
    def errors(self) -> dict[int, str]:
        """The error of each unreadable repository. Each caller decides whether it can go on."""
        return {repo.key: repo.error for repo in self.repositories if repo.error is not None}

    @property
    def clusters(self) -> list[StanzaCluster]:
        return [cluster for repo in self.repositories for cluster in repo.clusters]

    @property
    def system_id(self) -> str:
        """The system identifier that may archive here; empty if the stanza was not created."""
        newest = max(self.clusters, key=lambda c: (c.number, c.repository), default=None)
        return newest.system_id if newest else ""

    @property
    def backups(self) -> tuple[StoredBackup, ...]:
        return tuple(backup.stored for backup in self.listed)

    def accepts(self, system_id: str) -> bool:
        """True if the stanza takes WAL of this system identifier, or has not been created yet."""
        return self.system_id in ("", system_id)

    def fault_of(self, repository: StanzaRepository) -> str:
        """Return why the backups of a repository are unknown; empty if they are known."""
        if repository.error is not None:
            return repository.error
        return "" if repository.clusters else f"it is not mounted, or has no stanza {self.name}"

    def listed_in(self, repository: int) -> list[ListedBackup]:
        return [backup for backup in self.listed if backup.repository == repository]

    def narrowed_to(self, repository: int) -> Stanza:
        """Return the stanza as if it had no other repository."""
        kept = tuple(one for one in self.repositories if one.key == repository)
        return replace(self, repositories=kept, listed=tuple(self.listed_in(repository)))

    def backups_of(self, system_id: str) -> list[StoredBackup]:
        return [backup for backup in self.backups if backup.system_id == system_id]


def due_types(backups: Sequence[StoredBackup], due_times: Mapping[str, float]) -> list[str]:
    """Return the types for which none of `backups` has served since they were last due."""
    return [
        kind
        for rank, kind in enumerate(TYPES, 1)
        if kind in due_times
        and all(b.finished_at < due_times[kind] for b in backups if b.type in TYPES[:rank])
    ]


def infer_segment_size(ranges: Sequence[WalRange], sizes: Iterable[int]) -> int | None:
    """Return the first of `sizes` at which the LSNs are in the segments that pgBackRest names. Just
    after each multiple of 4 GB several sizes fit, so the likeliest should come first."""
    pairs = [(wal.start_lsn, wal.start_segment) for wal in ranges]
    pairs += [(wal.end_lsn, wal.end_segment) for wal in ranges]
    for size in sizes:
        # An LSN on a boundary may be counted to either segment.
        if all(
            without_timeline(name)
            in (without_timeline(segment_name(0, at // size, size)) for at in (lsn, lsn - 1))
            for lsn, name in pairs
        ):
            return size
    return None
