"""Tracks how steadily each standby streams from this primary, to decide when it may become a
synchronous standby.

Changes: role.
"""

from pgregent.core.sites import cross_site_mode
from pgregent.core.state import State
from pgregent.core.state.roles import Primary, Stream
from pgregent.core.synchronous_standbys import application_names
from pgregent.core.timing import CATCH_UP_LIMIT, REJOINING
from pgregent.core.types.register import Incarnation, SyncSet
from pgregent.core.types.settings import CrossSite

CAUGHT_UP = 16 << 20
"""Bytes of WAL by which a standby may lag and still count as caught up enough to become
synchronous."""


def note_streams(
    state: State, role: Primary, sync_set: SyncSet, streaming: frozenset[Incarnation]
) -> None:
    """Record since when each standby has been streaming, and count how often each was removed from
    the synchronous standby set while it was not streaming."""
    for member in streaming:
        stream = role.streams.setdefault(member.name, Stream(member))
        since = stream.since if stream.member == member else float("inf")
        stream.member, stream.since = member, min(since, state.now)
    for stream in role.streams.values():
        if stream.member not in streaming:
            stream.since = float("inf")
        if state.now - stream.removed_at >= state.settings.damping_period:
            stream.removals = 0
        was_member, stream.is_member = stream.is_member, stream.member in sync_set.members
        if was_member and not stream.is_member and stream.member not in streaming:
            stream.removals, stream.removed_at = stream.removals + 1, state.now


def too_early_to_join(
    state: State, role: Primary, sync_set: SyncSet, streaming: frozenset[Incarnation]
) -> frozenset[Incarnation]:
    """The streaming standbys that must not become synchronous yet, because they lag or keep
    disconnecting. This applies only if standbys are chosen by site, and the current set works. A
    newcomer could then displace all others, and commits would wait for it alone."""
    works = 0 < sync_set.k <= sum(member in streaming for member in sync_set.members)
    if not works or cross_site_mode(state, state.me.name) is CrossSite.ANY:
        return frozenset()
    new = streaming - set(sync_set.members)
    return frozenset(member for member in new if not _is_ready(state, role.streams[member.name]))


def _is_ready(state: State, stream: Stream) -> bool:
    """Whether this standby has streamed long enough to become synchronous. The wait grows with
    repeated removals. A lagging standby waits at most CATCH_UP_LIMIT longer, since its lag would
    only grow while commits do not wait for it."""
    pause = REJOINING.pause(stream.removals - 1) if stream.removals > 1 else 0.0
    waited, end = state.now - stream.since - pause, state.postgres.position
    names = application_names(state, stream.member)
    senders = (w for w in state.postgres.walsenders if w.application_name.lower() in names)
    lag = end.lsn - max((w.flush_lsn for w in senders), default=0) if end is not None else 0
    return waited >= (0.0 if lag <= CAUGHT_UP else CATCH_UP_LIMIT)
