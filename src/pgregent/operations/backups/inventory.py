"""Finds what `backup list` shows: the usable backups, and the spans of time that they restore."""

from dataclasses import replace
from datetime import timedelta

from pgregent.common.utilities.timeline_history import live_timeline
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.member.server.archive.own_history import own_history
from pgregent.member.server.datadir.recovery import Progress
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.target import format_time
from pgregent.operations.backups.messages import BackupList, Span
from pgregent.operations.backups.restore import sources
from pgregent.operations.backups.restore.archive import Archive
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.backups.restore.wal_search import WalSearch
from pgregent.operations.backups.results import load_tests
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.usable import LOST, WRONG_HISTORY, flaw_of
from pgregent.postgres.pgbackrest.programs import scratch_dir
from pgregent.postgres.pgbackrest.stanza import read_stanza
from pgregent.postgres.pgbackrest.survey import whole_contents
from pgregent.postgres.wal.control_file import system_id_of
from pgregent.postgres.wal.timelines import newest_timeline


async def list_backups(
    config: ServerConfig, system_id: str, progress: Progress, *, is_primary: bool
) -> BackupList:
    """Judge by the names of the archived files. Blocks. Raises Refused, Unavailable."""
    stanza = await read_stanza(config)
    own = await own_history(config, system_id, is_primary=is_primary)
    contents = {
        repository.key: await whole_contents(config, stanza, repository, own, progress)
        for repository in stanza.repositories
    }
    backups = [
        replace(backup.stored, unusable=flaw_of(backup, own, contents[backup.repository]))
        for backup in stanza.listed
    ]
    spans: list[Span] = []
    if stanza.backups_of(stanza.system_id):
        names = ArchivedNames.union(found.names for found in contents.values())
        left = {b.label for b in backups if b.unusable not in (LOST, WRONG_HISTORY)}
        spans = await _restorable_spans(config, stanza.system_id, names, left, progress)
    return BackupList(
        stanza=stanza.name,
        system_id=system_id,
        backups=tuple(backups),
        restorable=tuple(spans),
        tests=load_tests(config, system_id),
        unreadable=tuple(f"repo{key}: {error}" for key, error in stanza.errors.items()),
    )


async def _restorable_spans(
    config: ServerConfig, system_id: str, names: ArchivedNames, labels: set[str], progress: Progress
) -> list[Span]:
    async with scratch_dir(config) as scratch:
        repository = sources.repository(config, RestoreRequest(), scratch)
        spans = list[Span]()
        backups = [b for b in await repository.backups() if str(b.system_id) == system_id]
        if not (backups := [backup for backup in backups if backup.label in labels]):
            return []
        archive = await Archive.read(repository, backups[-1], scratch, names)
        search = WalSearch(config, archive, scratch, progress)
        histories = archive.histories
        if system_id_of(config.data_dir) == backups[-1].system_id:
            # A later timeline is that of a promoted copy, and lacks this cluster's commits.
            own = newest_timeline(config.data_dir)[0]
            histories = {number: text for number, text in histories.items() if number <= own}
            backups = [backup for backup in backups if backup.timeline <= own]
        # A timeline that a restore has abandoned can still be restored.
        moments = ((at, backup.timeline) for backup in backups for at in (backup.time, None))
        for timeline in sorted({live_timeline(histories, *moment) for moment in moments}):
            covered = 0
            for backup in backups:
                if backup.end_lsn <= covered or not archive.leads_to(backup, timeline):
                    continue
                if (route := archive.route(backup, timeline)).end < backup.end_lsn:
                    continue
                covered = route.end
                start = backup.time + timedelta(seconds=1)
                last = await search.last_commit(route.segments, route.end)
                last_commit = format_time(last) if last and last > start else None
                spans.append(
                    Span(
                        timeline=timeline,
                        start=format_time(start),
                        last_commit=last_commit,
                        end_lsn=format_lsn(route.end),
                        gap=route.gap or None,
                    )
                )
        return spans
