"""Defines a usable backup: one from which its repository alone can restore the cluster up to now.

`doctor`, the metrics, `backup list`, the schedule, the expiry, a clone and a repair all depend on
`flaw_of`. A restore, which may end earlier or on another timeline, shares `judge` with it. Both go
by the names and sizes of files. Only a test, or `pgbackrest verify`, finds damaged contents.
"""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field

from pgregent.common.utilities.timeline_history import history_name, is_stub
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.lineage import Lineage
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, StoredBackup

# These are values of `unusable` in `backup list --format json`.
OTHER_CLUSTER = "other_cluster"
OTHER_HISTORY = "other_history"
LOST = "lost"
DAMAGED = "damaged_pages"
GAP = "archive_gap"
WRONG_HISTORY = "wrong_history_file"
UNRELATED = (OTHER_CLUSTER, OTHER_HISTORY)
NOTES = {
    OTHER_CLUSTER: "another cluster or major version",
    OTHER_HISTORY: "not in this cluster's history",
    LOST: "its files are missing",
    DAMAGED: "page checksum errors",
    GAP: "the archive has a gap after it",
    WRONG_HISTORY: "the archive has another server's history file",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupFacts:
    """What is known of a backup of any tool. `end_lsn` is None if the tool does not say."""

    system_id: str
    timeline: int
    end_lsn: int | None
    has_damaged_pages: bool
    lacks_files: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnHistory:
    """What a backup has to lead to. It must be read before the archive is listed."""

    system_id: str
    lineage: Lineage
    archived_below: int
    """The archive must have all segments with a lower number. Later ones may be missing or arrive
    out of order, as after a failover or with asynchronous archiving."""
    has_archived_histories: bool = False
    """True once the primary has archived the history files of all earlier timelines too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """What one repository has. `backups` are oldest first."""

    backups: Sequence[ListedBackup]
    lost: Set[str] = frozenset()
    """The labels of the backups that pgBackRest still lists, but whose manifest is gone."""
    incomplete: Set[str] = frozenset()
    """The labels of those that have their manifest, but lack other files of their own."""
    names: ArchivedNames = field(default_factory=ArchivedNames)
    """It must have all archived files from the start of a backup on for that to be judged."""
    timelines: Set[int] = frozenset()
    """Those of which the archive has WAL."""
    histories: Mapping[int, bytes] = frozendict()
    """The history files of the cluster's timelines from that of a backup on, for that to be judged,
    and of timelines above the cluster's."""
    path: str = ""
    """The archive's directory in the repository."""

    def lacks_files_of(self, backup: ListedBackup) -> bool:
        return any(label in self.lost or label in self.incomplete for label in backup.needed_labels)


@dataclass(frozen=True, slots=True, kw_only=True)
class Assessment:
    """The condition of one repository. If it has an `error`, nothing else is known."""

    key: int
    error: str = ""
    usable: StoredBackup | None = None
    """The newest usable backup."""
    gap: str = ""
    """The missing file because of which none is usable."""
    wrong_history: int = 0
    """The timeline because of whose history file none is usable."""
    own: Sequence[StoredBackup] = ()
    """The existing backups of the cluster's history, oldest first, also the unusable ones."""
    strays: Sequence[StoredBackup] = ()
    """The backups with the cluster's system identifier that are outside of its history."""
    broken: Sequence[StoredBackup] = ()
    """The existing backups of the cluster's history that need a missing file."""
    incomplete: Sequence[str] = ()
    """The labels of the backups to which those files belong."""
    foreign_timeline: int = 0
    has_foreign_backup: bool = False
    placeholders: Sequence[int] = ()
    """The timelines above the cluster's whose placeholders are the newest history files. A recovery
    to the latest timeline would choose the last one, and fail."""
    path: str = ""


def flaw_of(backup: ListedBackup, own: OwnHistory, contents: Contents) -> str:
    """Return why a backup is not usable; empty if it is."""
    if flaw := _flaw_in_itself(backup, own, contents):
        return flaw
    if _wrong_history(backup, own, contents):
        return WRONG_HISTORY
    return GAP if _first_missing(backup, own, contents.names) else ""


def judge(backup: BackupFacts, system_id: str, lineage: Lineage) -> str:
    """Return what is wrong with the backup itself, as the start of a recovery of the cluster
    `system_id` along `lineage`; empty if nothing is."""
    if backup.system_id != system_id:
        return OTHER_CLUSTER
    if backup.end_lsn is None or not lineage.contains(backup.timeline, backup.end_lsn):
        return OTHER_HISTORY
    if backup.lacks_files:
        return LOST
    return DAMAGED if backup.has_damaged_pages else ""


def is_in_history(backup: ListedBackup, own: OwnHistory) -> bool:
    return _flaw_in_itself(backup, own, Contents(backups=())) not in UNRELATED


def _flaw_in_itself(backup: ListedBackup, own: OwnHistory, contents: Contents) -> str:
    facts = BackupFacts(
        system_id=backup.stored.system_id,
        timeline=backup.stored.timeline,
        end_lsn=backup.wal.end_lsn if backup.wal else None,
        # pgBackRest also flags a differential backup that takes a damaged file from its full one.
        has_damaged_pages=backup.stored.has_checksum_errors,
        lacks_files=contents.lacks_files_of(backup),
    )
    return judge(facts, own.system_id, own.lineage)


def _wrong_history(backup: ListedBackup, own: OwnHistory, contents: Contents) -> int:
    """Return a timeline since the backup whose history file is not the cluster's; 0 if there is
    none. pgBackRest lets a server that takes the same number overwrite that file."""
    since = (
        n for n in own.lineage.timelines_from(backup.stored.timeline) if n in contents.histories
    )
    return max((n for n in since if not own.lineage.agrees(n, contents.histories[n])), default=0)


def _first_missing(backup: ListedBackup, own: OwnHistory, names: ArchivedNames) -> str:
    assert backup.wal is not None
    lineage = own.lineage
    missing = lineage.whole_segments(names).first_missing(backup.wal.start_lsn // lineage.size)
    if missing < own.archived_below or missing * lineage.size < backup.wal.end_lsn:
        return lineage.name(missing)
    return next((name for name in _needed_histories(backup, own) if name not in names), "")


def _needed_histories(backup: ListedBackup, own: OwnHistory) -> list[str]:
    """Return the history files that a recovery from this backup needs. Recovery looks for each
    later timeline in turn, also for those that are no ancestors. At the first missing history file,
    it stays on the timeline before, and reports no error."""
    lineage = own.lineage
    later = [history_name(n) for n in range(backup.stored.timeline + 1, lineage.timeline + 1)]
    if not later or own.archived_below <= lineage.forks[-1]:
        return []
    return later if own.has_archived_histories else later[-1:]


def newest_candidate(own: OwnHistory, contents: Contents) -> ListedBackup | None:
    """Return the newest backup that only the archive could make unusable. That would go for all
    older backups too, so a regular check need not list the WAL before this one."""
    candidates = (b for b in contents.backups if not _flaw_in_itself(b, own, contents))
    return max(candidates, key=lambda b: b.wal.start_lsn if b.wal else 0, default=None)


def relied_on(own: OwnHistory, contents: Contents, sound_fulls: int) -> set[str]:
    """Return the labels of the backups whose files have to be checked: those that the
    `newest_candidate` needs, and the newest `sound_fulls` full backups without a known flaw. If one
    of them turns out to lack files, an older one takes its place."""
    newest = newest_candidate(own, contents)
    fulls = (backup for backup in reversed(contents.backups) if backup.stored.type == "full")
    sound = [one.stored.label for one in fulls if not _flaw_in_itself(one, own, contents)]
    return {*(newest.needed_labels if newest else ()), *sound[:sound_fulls]}


def assess(key: int, own: OwnHistory, contents: Contents) -> Assessment:
    flaws = {b: _flaw_in_itself(b, own, contents) for b in contents.backups}
    taken = [b.stored for b, flaw in flaws.items() if flaw in ("", DAMAGED)]
    strays = [b.stored for b, flaw in flaws.items() if flaw == OTHER_HISTORY and b.wal]
    existing = (b for b in contents.backups if contents.lost.isdisjoint(b.needed_labels))
    foreign = [backup.timeline for backup in strays if _is_foreign(backup, own, taken)]
    above = {n: text for n, text in contents.histories.items() if n > own.lineage.timeline}
    later = [number for number, text in above.items() if not is_stub(text)]
    later += (number for number in contents.timelines if number > own.lineage.timeline)
    newest = newest_candidate(own, contents)
    return Assessment(
        key=key,
        usable=newest.stored if newest and not flaw_of(newest, own, contents) else None,
        gap=_first_missing(newest, own, contents.names) if newest else "",
        wrong_history=_wrong_history(newest, own, contents) if newest else 0,
        own=taken,
        strays=strays,
        broken=[backup.stored for backup in existing if flaws[backup] == LOST],
        incomplete=sorted(contents.incomplete),
        foreign_timeline=max([*foreign, *later], default=0),
        has_foreign_backup=bool(foreign),
        placeholders=() if later else sorted(above),
        path=contents.path,
    )


def _is_foreign(stray: StoredBackup, own: OwnHistory, taken: Sequence[StoredBackup]) -> bool:
    """Tell a copy's backup from one that a restore or a failover has abandoned. The cluster's
    timeline only rises, so it never backs up on a lower one again."""
    return stray.timeline > own.lineage.timeline or any(
        backup.timeline > stray.timeline and backup.finished_at < stray.started_at
        for backup in taken
    )
