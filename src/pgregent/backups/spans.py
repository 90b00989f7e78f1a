"""Finds the spans of time to which the backups and the archive can restore a cluster."""

from datetime import timedelta

from pgregent.adapters.postgres.datadir.recovery import Progress
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.timelines import newest_timeline
from pgregent.backups.decisions.target import format_time
from pgregent.backups.messages import Span
from pgregent.backups.repositories.repository import scratch_dir
from pgregent.backups.restore import own_files, sources
from pgregent.backups.restore.archive import Archive
from pgregent.backups.restore.request import RestoreRequest
from pgregent.backups.restore.wal_search import WalSearch
from pgregent.utilities.timeline_history import live_timeline
from pgregent.utilities.wal_names import format_lsn


async def restorable_spans(config: ServerConfig, system_id: str, progress: Progress) -> list[Span]:
    """Judge by the names of the archived files. Blocks. Raises Refused, Unavailable."""
    async with scratch_dir(config) as scratch:
        repository = sources.repository(config, RestoreRequest(), scratch)
        spans = list[Span]()
        backups = [b for b in await repository.backups() if str(b.system_id) == system_id]
        if not backups:
            return []
        archive = await Archive.read(repository, backups[-1], scratch)
        search = WalSearch(config, archive, scratch, progress)
        histories = archive.histories
        if own_files.system_id_of(config.data_dir) == backups[-1].system_id:
            # A later timeline is that of a promoted copy, and lacks this cluster's commits.
            own = newest_timeline(config.data_dir)[0]
            histories = {number: text for number, text in histories.items() if number <= own}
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
