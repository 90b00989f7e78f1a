"""Builds the backups, archives and stanzas that the decisions take as their facts."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta

from pgregent.common.utilities.wal_names import format_lsn, segment_name
from pgregent.operations.backups.decisions.route import ArchiveListing, Backup
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.stanzas import (
    ListedBackup,
    Stanza,
    StanzaCluster,
    StanzaRepository,
    StoredBackup,
)

SIZE = 16 << 20


def minute(number: float) -> datetime:
    return datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=number)


def backup(number: int, *, timeline: int = 1, system_id: int = 1) -> Backup:
    """Return a backup that was taken within the segment and at the minute of this number."""
    return Backup(
        label=f"/backups/{number}",
        system_id=system_id,
        major=18,
        segment_size=SIZE,
        timeline=timeline,
        start_lsn=number * SIZE + 40,
        end_lsn=number * SIZE + 400,
        time=minute(number),
        size=0,
    )


def whole(timeline: int, number: int) -> str:
    return segment_name(timeline, number, SIZE)


def partial(timeline: int, number: int) -> str:
    return f"{whole(timeline, number)}.partial"


def history_of(forks: Mapping[int, int]) -> bytes:
    """Return a history file. `forks` has the LSN at which each ancestor ends."""
    lines = (f"{old}\t{format_lsn(lsn)}\tno recovery target\n" for old, lsn in forks.items())
    return "".join(lines).encode()


def forked_at(segment: int) -> bytes:
    """Return the history of a timeline that leaves timeline 1 in the middle of this segment."""
    return history_of({1: segment * SIZE + SIZE // 2})


def archive_of(
    segments: Mapping[int, Sequence[int]], histories: Mapping[int, bytes], *others: str
) -> ArchiveListing:
    """The keys of both mappings are timelines. `others` are the names of further files."""
    return ArchiveListing(backup(1), names_of(segments, *others), histories)


def names_of(segments: Mapping[int, Sequence[int]], *others: str) -> ArchivedNames:
    names = (segment_name(timeline, n, SIZE) for timeline in segments for n in segments[timeline])
    parts = (ArchivedNames({name[:16]: 1 << int(name[16:], 16)}) for name in names)
    return ArchivedNames.union([*parts, ArchivedNames(others=frozenset(others))])


def stanza_of(*owners: Sequence[str] | None) -> Stanza:
    """An argument has the system identifiers of a repository, or is None if it is unreadable."""
    repositories = []
    for key, ids in enumerate(owners, 1):
        clusters = tuple(
            StanzaCluster(number=number, repository=key, system_id=system_id, major=18)
            for number, system_id in enumerate(ids or (), 1)
        )
        error = "permission denied" if ids is None else None
        repositories.append(StanzaRepository(key=key, clusters=clusters, error=error))
    return Stanza(name="main", repositories=tuple(repositories))


def listed(cluster: StanzaCluster, kind: str, finished_at: float) -> ListedBackup:
    stored = StoredBackup(
        label="",
        type=kind,
        system_id=cluster.system_id,
        timeline=1,
        started_at=0,
        finished_at=finished_at,
        size=0,
    )
    return ListedBackup(stored=stored, cluster=cluster, wal=None)
