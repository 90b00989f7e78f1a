"""When a standby rests: while its primary writes no WAL, the agent asks less often for news.

A resting standby leaves out every second poll of its server, two of three logins, and every second
read of the DCS, which still keeps its last read within DCS_FRESH. A primary never rests, since the
age of its server's last response decides about a failover.

If all members have a fault, a standby has to know that before the primary steps down. So the
primary ends the rest at its first sign of a fault. A standby then logs in within 2.5 s of the start
of the primary's login that hangs, which is sooner than LOGIN_EVERY guarantees without a rest.
"""

from pgregent.core.state import State
from pgregent.core.types.register import Position


def allows_rest(state: State) -> bool:
    """Whether this member is a primary or standby leader without any sign of a fault."""
    postgres = state.postgres
    leads = state.is_primary or state.is_standby_leader
    return leads and not (postgres.fault or postgres.is_login_late)


def resting_position(state: State) -> Position | None:
    """The primary's end of WAL, if this standby has replayed all that it has, and neither server
    has a fault; otherwise None. While that position stays the same, a poll is unlikely to show
    news."""
    register = state.register
    postgres = state.postgres
    if register is None or not postgres.streaming or postgres.fault:
        return None
    if postgres.position is None or postgres.replay_lsn < postgres.position.lsn:
        return None
    primary = state.last_record(register.primary.name)
    return primary.position if primary is not None and primary.allows_rest else None


def skips_read(state: State) -> bool:
    """Whether this member leaves out the routine read of the DCS that is due now. A standby that
    misses its primary needs that read, as evidence that it is not cut off itself."""
    return state.agent.settled and state.dcs.ok and resting_position(state) is not None
