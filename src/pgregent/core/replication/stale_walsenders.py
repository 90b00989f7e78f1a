"""The primary terminates a walsender whose standby has lost the connection without closing it.

After a standby's power cut, for example, its walsender holds the member's slot until
wal_sender_timeout, so the restarted standby cannot stream. Silence alone does not show that: the
walsender of a slow standby is silent too, and that standby might be unable to log in again. So the
standby itself must report that it has no stream.

Changes: server.
"""

from pgregent.core.effects import EndWalsender
from pgregent.core.state import State
from pgregent.core.state.server import QuietWalsender
from pgregent.core.timing import RESPONSE_GAP, RESPONSE_TIMEOUT, RETRY_AFTER
from pgregent.core.types.observation import PgState, Walsender
from pgregent.core.types.record import Record


def lacks_stream(state: State) -> bool:
    """Whether this is a standby that did not stream at some time in the last RESPONSE_TIMEOUT."""
    postgres = state.postgres
    is_current = state.now - postgres.queried_at < RESPONSE_TIMEOUT
    return is_current and postgres.state is PgState.STANDBY and not postgres.streaming


def end_stale_walsenders(state: State) -> None:
    """Terminate each walsender that is proven to have no standby. The request is repeated, because
    a walsender that cannot send survives the first signal."""
    before = state.server.quiet_walsenders
    state.server.quiet_walsenders = {}
    end = state.postgres.position
    for walsender in state.postgres.walsenders:
        if end is None or walsender.flush_lsn >= end.lsn:
            continue
        quiet = before.get(walsender.pid)
        if quiet is None or quiet.flush_lsn != walsender.flush_lsn:
            quiet = QuietWalsender(flush_lsn=walsender.flush_lsn, since=state.now)
        state.server.quiet_walsenders[walsender.pid] = quiet
        if state.now - quiet.ended_at < RETRY_AFTER:
            continue
        for record in state.recent_records():
            if _was_started_by(walsender, record) and _has_lost_stream(state, record, quiet.since):
                quiet.ended_at = state.now
                name = record.incarnation.name
                state.out.append(
                    EndWalsender(member=name, pid=walsender.pid, flush_lsn=quiet.flush_lsn)
                )


def _was_started_by(walsender: Walsender, record: Record) -> bool:
    """Whether the walsender has the name of this member, with its present or any earlier data."""
    member = record.incarnation
    name = walsender.application_name.lower()
    return name == member.label.lower() or name.partition("@")[0] == member.name.lower()


def _has_lost_stream(state: State, record: Record, since: float) -> bool:
    """Whether the member had no stream at a time after `since`. Its heartbeat confirms one of this
    primary's, so it is newer than that, however long it was under way. A member that takes a base
    backup has other replication connections."""
    echo = record.heard.get(state.me.name, -1)
    written_after = state.heartbeats.sent_at.get(echo, float("-inf"))
    return record.lacks_stream and not record.is_copying and written_after - since >= RESPONSE_GAP
