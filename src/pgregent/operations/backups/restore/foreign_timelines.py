"""Notices that another server, such as a promoted copy, has written to a cluster's archive."""

from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions import timeline_choice
from pgregent.operations.backups.restore import sources
from pgregent.operations.backups.restore.archive import Archive
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.backups.restore.wal_search import WalSearch
from pgregent.postgres.wal import timelines
from pgregent.postgres.wal.control_file import system_id_of


async def check(
    config: ServerConfig,
    request: RestoreRequest,
    archive: Archive,
    search: WalSearch,
    timeline: int,
) -> list[str]:
    """Raise Refused if the operator has to choose between `timeline` and another. Return warnings
    if the archive does not tell a copy from a restore of the cluster itself."""
    # A copy has its original's system identifier, but timelines of its own.
    is_same_data = system_id_of(config.data_dir) == archive.sample.system_id
    if is_same_data and sources.is_own_archive(config, request):
        own, history = timelines.newest_timeline(config.data_dir)
        if timeline_choice.is_members_own(timeline, member=config.name, own=own, history=history):
            timeline_choice.require_own_history(archive, timeline, own=own, history=history)
            return []
    warnings = list[str]()
    for rival in timeline_choice.rivals(archive, timeline):
        segments = archive.segments(rival.timeline)
        last = await search.last_commit(segments, rival.end_lsn)
        began = rival.replaced_at
        if began is None:
            segments = archive.segments(timeline)
            began = await search.first_commit(segments, rival.fork_lsn)
            began = began or await search.last_commit(segments, rival.fork_lsn)
        warnings.append(
            timeline_choice.judge_rival(rival, timeline, last_commit=last, replaced_at=began)
        )
    return warnings[:1]
