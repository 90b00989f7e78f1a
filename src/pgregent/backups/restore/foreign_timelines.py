"""Notices that another server, such as a promoted copy, has written to a cluster's archive."""

import asyncio
from datetime import timedelta

from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal import timelines
from pgregent.backups.decisions.route import Archive
from pgregent.backups.restore import own_files
from pgregent.backups.restore.request import format_time
from pgregent.backups.restore.wal_search import WalSearch
from pgregent.core.errors import Refused
from pgregent.utilities.timeline_history import fork_point, parse_history, takeover_time
from pgregent.utilities.wal_names import SEGMENT_NAME, segment_number

_HANDOVER = timedelta(seconds=2)
"""For how long a replaced primary may seem to commit: it has to stop, and has another clock."""


async def check(
    config: ServerConfig, archive: Archive, search: WalSearch, timeline: int
) -> list[str]:
    """Raise Refused if the operator has to choose between `timeline` and another. Return warnings
    if the archive does not tell a copy from a restore of the cluster itself."""
    if own_files.system_id_of(config.data_dir) == archive.sample.system_id:
        own, history = timelines.newest_timeline(config.data_dir)
        if timeline == own or fork_point(history, timeline) is not None:
            return []
        if timeline > own:
            raise _refusal(f"{config.name} has never been on timeline {timeline}", own, timeline)
    history = archive.histories.get(timeline, b"")
    warnings = list[str]()
    forks = {entry.timeline: entry.switch_lsn for entry in parse_history(history)}
    names = sorted(name for name in archive.names if SEGMENT_NAME.fullmatch(name))
    ends = {int(name[:8], 16): name for name in names}
    for other in sorted((number for number in ends if number < timeline), reverse=True):
        end = (segment_number(ends[other], archive.segment_size) + 1) * archive.segment_size
        successor = min(number for number in (*forks, timeline) if number > other)
        began = takeover_time(history, successor)
        if began is None and end <= forks.get(other, 0):
            continue  # An ordinary failover.
        last = await search.last_commit(await asyncio.to_thread(archive.segments, other), end)
        if began is None:
            fork = max((lsn for number, lsn in forks.items() if number < successor), default=0)
            segments = await asyncio.to_thread(archive.segments, timeline)
            began = await search.first_commit(segments, fork)
            began = began or await search.last_commit(segments, fork)
        if last and began and last > began + _HANDOVER:
            why = f"timeline {other} has commits until {format_time(last)}, after {successor} began"
            raise _refusal(why, other, timeline)
        warnings.append(
            f"timeline {successor} has replaced timeline {other}: if it is that of a copy, and not "
            f"of the cluster itself, add --timeline {other}"
        )
    return warnings[:1]


def _refusal(why: str, other: int, timeline: int) -> Refused:
    return Refused(
        f"two servers seem to have written to this archive, such as the cluster and a copy: {why}; "
        f"choose the cluster's own with --timeline {other} or --timeline {timeline}",
        "foreign_timeline",
    )
