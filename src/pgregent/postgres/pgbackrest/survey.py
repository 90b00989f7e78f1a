"""Reads the facts by which `decisions/usable.py` judges each repository."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from pgregent.common.utilities.timeline_history import HISTORY_NAME, is_stub
from pgregent.common.utilities.wal_names import timeline_of
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.completeness import Files, RepeatedChecks, check_files
from pgregent.postgres.pgbackrest.decisions import usable
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, Stanza, StanzaRepository
from pgregent.postgres.pgbackrest.decisions.usable import Assessment, Contents, OwnHistory
from pgregent.postgres.pgbackrest.listing import LISTING_TIMEOUT_S
from pgregent.postgres.pgbackrest.stanza import require_call

TIMEOUT_S = 60.0
"""Seconds without an answer after which a repository counts as unreadable."""
_BATCH = 16
_LISTED_AGAIN = 8
"""How many complete directories of an archive each survey lists again, in turn."""
_DIRECTORY_BYTES = 1 << 32
_DIRECTORY_DIGITS = 16


async def whole_contents(
    instance: Instance,
    stanza: Stanza,
    repository: StanzaRepository,
    own: OwnHistory,
    progress: Callable[[str], None],
) -> Contents:
    """List all WAL of the stanza's present cluster, so that each of its backups can be judged.
    Raises Refused, Unavailable."""
    call = require_call(instance)
    backups = stanza.listed_in(repository.key)
    reached: set[str] = set()

    def on_progress(label: str) -> None:
        reached.add(label)
        place = f"{len(reached)} of {len(backups)} in repo{repository.key}"
        progress(f"checking the files of backup {place}")

    files = await check_files(call, stanza, backups, on_progress)
    clusters = [one for one in repository.clusters if one.system_id == stanza.system_id]
    oldest = next((one for one in backups if usable.is_in_history(one, own)), None)
    histories: dict[int, bytes] = {}
    for path in _archives(stanza, repository, own):
        entries = await call.entries(repository.key, path, timeout=TIMEOUT_S)
        histories |= await _histories(call, repository.key, path, entries, own=own, backup=oldest)
    names = await call.archived(stanza.name, clusters)
    return replace(_with_files(backups, files), names=names, histories=histories)


def _archives(stanza: Stanza, repository: StanzaRepository, own: OwnHistory) -> list[str]:
    """Return the paths of the cluster's archives in a repository."""
    clusters = (one for one in repository.clusters if one.system_id == own.system_id)
    return [f"archive/{stanza.name}/{name}" for one in clusters for name in one.archives]


def _with_files(backups: Sequence[ListedBackup], files: Mapping[str, Files]) -> Contents:
    return Contents(
        backups=backups,
        lost={label for label, state in files.items() if state is Files.GONE},
        incomplete={label for label, state in files.items() if state is Files.INCOMPLETE},
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Survey:
    facts: object
    at: float
    found: list[Assessment]


class Surveyor:
    """Lists only the WAL that follows the newest backups. It remembers the directories that were
    complete, because a busy database fills a thousand in a day. Run one survey at a time.

    With `before_changes`, no earlier listing of a backup's files is relied on. While
    `only_newest` is set, the files of older full backups are listed only until `sound_fulls` of
    them have been found without a flaw."""

    def __init__(
        self, *, before_changes: bool = False, only_newest: bool = False, sound_fulls: int = 0
    ) -> None:
        self.only_newest = only_newest
        self._before_changes = before_changes
        self._sound_fulls = sound_fulls
        self._files = RepeatedChecks()
        self._complete: dict[tuple[int, str], list[str]] = {}
        """For each repository and archive; the one that was listed longest ago comes first."""
        self._last: _Survey | None = None
        self.progress_at = 0.0
        """When a call last returned, on the monotonic clock; later during one that may be slow."""

    async def survey(
        self, instance: Instance, stanza: Stanza, own: OwnHistory, *, max_age: float = 0.0
    ) -> list[Assessment]:
        """Assess each repository. The last result serves for `max_age` seconds, unless there is a
        new backup or new WAL. Raises Refused unless the member archives with pgBackRest."""
        facts = (stanza, own.system_id, own.lineage.timeline, own.archived_below, self.only_newest)
        now = time.monotonic()
        if self._last is None or self._last.facts != facts or now - self._last.at >= max_age:
            found = await self._assess(require_call(instance), stanza, own)
            self._last = _Survey(facts=facts, at=now, found=found)
        return self._last.found

    async def _assess(self, call: Call, stanza: Stanza, own: OwnHistory) -> list[Assessment]:
        self._files.keep_only(stanza.listed)
        found: list[Assessment] = []
        for repository in stanza.repositories:
            key = repository.key
            if fault := stanza.fault_of(repository):
                found.append(Assessment(key=key, error=fault))
                continue
            try:
                contents = await self.contents(call, stanza, repository, own)
                found.append(usable.assess(key, own, contents))
            except (Refused, Unavailable) as error:
                found.append(Assessment(key=key, error=str(error)))
        return found

    async def contents(
        self, call: Call, stanza: Stanza, repository: StanzaRepository, own: OwnHistory
    ) -> Contents:
        """Read enough of a repository to judge its `newest_candidate`, and all later backups.
        Raises Refused, Unavailable."""
        key = repository.key
        contents = await self._check_backups(call, stanza, stanza.listed_in(key), own)
        newest = usable.newest_candidate(own, contents)
        parts: list[ArchivedNames] = []
        with_wal: set[int] = set()
        histories: dict[int, bytes] = {}
        for path in _archives(stanza, repository, own):
            contents = replace(contents, path=path)
            entries = await call.entries(key, path, timeout=TIMEOUT_S)
            directories = [name for name in entries if _is_directory(name)]
            with_wal.update(timeline_of(name) for name in directories)
            histories |= await _histories(call, key, path, entries, own=own, backup=newest)
            wanted = _directories_after(newest, directories)
            parts.append(ArchivedNames(others=frozenset(filter(HISTORY_NAME.fullmatch, entries))))
            parts.append(await self._segments(call, key, path, wanted, own.lineage.size))
        names = ArchivedNames.union(parts)
        return replace(contents, names=names, timelines=with_wal, histories=histories)

    async def _check_backups(
        self, call: Call, stanza: Stanza, backups: Sequence[ListedBackup], own: OwnHistory
    ) -> Contents:
        """Check the files of all backups that the newest usable one needs. The full backups, which
        the retention counts, and those that have lacked files before, are checked in turn."""
        ours = [backup for backup in backups if usable.is_in_history(backup, own)]
        if self.only_newest:
            # pgBackRest bases the next backup on this one, even if it is unusable.
            ours = [backup for backup in ours if backup.stored.type == "full"][-1:]
        watched = [b for b in ours if b.stored.type == "full" or self._files.was_incomplete(b)]
        earlier = self._files.not_due(watched)
        in_turn = {backup.stored.label for backup in watched} - earlier.keys()
        files: dict[str, Files] = {}
        while True:
            contents = _with_files(backups, earlier | files)
            wanted = in_turn | usable.relied_on(own, contents, self._sound_fulls)
            unchecked = wanted - files.keys()
            if not (due := [backup for backup in backups if backup.stored.label in unchecked]):
                return contents
            files |= await self._check_files(call, stanza, due)

    async def _check_files(
        self, call: Call, stanza: Stanza, backups: Sequence[ListedBackup]
    ) -> dict[str, Files]:
        def allow_slow_listing(_label: str = "") -> None:
            self.progress_at = time.monotonic() + LISTING_TIMEOUT_S

        check = check_files if self._before_changes else self._files.check
        allow_slow_listing()
        try:
            return await check(call, stanza, backups, allow_slow_listing)
        finally:
            self.progress_at = time.monotonic()

    async def _segments(
        self, call: Call, key: int, path: str, wanted: set[str], size: int
    ) -> ArchivedNames:
        all_bits = (1 << _DIRECTORY_BYTES // size) - 1
        known = [name for name in self._complete.get((key, path), ()) if name in wanted]
        complete = self._complete[key, path] = known[_LISTED_AGAIN:]
        parts = [ArchivedNames(dict.fromkeys(complete, all_bits))]
        others = sorted(wanted.difference(complete))
        for at in range(0, len(others), _BATCH):
            self.progress_at = time.monotonic()
            paths = [f"{path}/{name}" for name in others[at : at + _BATCH]]
            parts.append(names := await call.archived_in(key, paths))
            complete += [name for name, bits in names.directories.items() if bits == all_bits]
        return ArchivedNames.union(parts)


def _is_directory(name: str) -> bool:
    return len(name) == _DIRECTORY_DIGITS and not name.strip("0123456789ABCDEF")


def _directories_after(backup: ListedBackup | None, directories: Sequence[str]) -> set[str]:
    if backup is None or backup.wal is None:
        return set()
    first = backup.wal.start_lsn // _DIRECTORY_BYTES
    return {name for name in directories if int(name[8:], 16) >= first}


async def _histories(
    call: Call,
    key: int,
    path: str,
    entries: Sequence[str],
    *,
    own: OwnHistory,
    backup: ListedBackup | None,
) -> dict[int, bytes]:
    """Read the history files of the cluster's timelines since the `backup`. Also read those of
    higher timelines, highest first, until one is no placeholder."""
    names = {timeline_of(name): name for name in filter(HISTORY_NAME.fullmatch, entries)}
    found: dict[int, bytes] = {}
    for number in own.lineage.timelines_from(backup.stored.timeline) if backup else ():
        if number in names:
            found[number] = await call.history(key, f"{path}/{names[number]}")
    for number in sorted((n for n in names if n > own.lineage.timeline), reverse=True):
        found[number] = await call.history(key, f"{path}/{names[number]}")
        if not is_stub(found[number]):
            break
    return found
