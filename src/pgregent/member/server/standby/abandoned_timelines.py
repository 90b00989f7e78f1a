"""Removes the history of a timeline that a standby cluster has given up.

After a rehearsal and a demotion, pg_rewind removes the history of the cluster's own timelines. The
walreceiver fetches it again if it connects to a member that has not been rewound yet. PostgreSQL
only ever tries the highest timeline, so the member would then follow no failover of the upstream.
"""

import logging
from pathlib import Path

from pgregent.common.utilities.atomic_files import remove_file
from pgregent.common.utilities.timeline_history import history_name
from pgregent.core.types.register import Position
from pgregent.member.server.standby.divergence import divergence_point
from pgregent.postgres.wal import timelines

log = logging.getLogger("pgregent")


def remove_histories(data_dir: Path, replayed: Position) -> None:
    """Remove the history files of the highest timelines, as far as they fork before `replayed`.
    The walreceiver fetches any that its upstream really has. Raises Refused."""
    ours = timelines.read_history(data_dir, replayed.timeline)
    while True:
        timeline, history = timelines.newest_timeline(data_dir)
        if timeline <= replayed.timeline or not divergence_point(replayed, ours, timeline, history):
            return
        remove_file(data_dir / "pg_wal" / history_name(timeline))
        timelines.remove_trailing_stubs(data_dir)
        log.info("removed the history of timeline %d, which the upstream does not follow", timeline)
