"""A cluster that knows that it was replaced has no running primary.

Its primary is stopped, because nothing less also closes open sessions, direct connections and
background workers. The standbys keep serving reads. They still elect a successor for a primary that
is lost, so that the cluster can be demoted, but that member is not promoted.

Changes: operations, role, second_site, server.
"""

from pgregent.core.effects import Promote, Start, Stop
from pgregent.core.operations.restart import end_restart
from pgregent.core.operations.switchover import end_switchover
from pgregent.core.reasons import Reason
from pgregent.core.replacement import in_force
from pgregent.core.requests import request
from pgregent.core.state import State
from pgregent.core.state.operations import Restarting
from pgregent.core.types.durable import Stage
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register

CLOSED = Reason("replaced", "this cluster was replaced, so it is closed to writers")
_ASKING = Reason("starting", "asking the standby cluster whether it has replaced this cluster")


def keep_closed(state: State, register: Register) -> bool:
    """Keep this primary's server from accepting writes if the cluster is replaced, or may be.
    Returns False if the member should do its normal work instead."""
    site = state.second_site
    was_closed = site.is_closed
    site.is_closed = state.is_primary and _must_close(state, register)
    if site.is_closed and not was_closed:
        state.announce("fenced", CLOSED)
    if site.is_closed and _may_accept_writes(state):
        _stop(state)
        return True
    if not state.is_primary or state.in_election or not _has_usable_data(state):
        return False
    if site.is_closed:
        _end_operations(state)
        state.role.stop_requesting_failover()
        state.server.vote = None
        state.why = CLOSED
        return True
    if was_closed and state.stopped and state.durable.promoted == register.term:
        # As after a planned restart, the standbys then wait for this server.
        state.operations.restart = Restarting(since=state.now, stopped=True)
    if site.is_being_asked and not _may_accept_writes(state):
        state.why = _ASKING
        return True
    return False


def _must_close(state: State, register: Register) -> bool:
    site = state.second_site
    if site.notice is None:
        # This member may have been down when the others were told.
        return not state.server.opened and any(r.is_replaced for r in state.recent_records())
    notice = in_force(site.notice, register)
    # Nobody has confirmed that this site was lost, and it was not: only a link was cut. Gates stay
    # with such a primary too.
    was_never_lost = site.was_seen_as_standby and state.server.opened
    return notice is not None and (notice.is_confirmed or not was_never_lost)


def _may_accept_writes(state: State) -> bool:
    """Whether the server runs as a primary, or is about to."""
    postgres = state.postgres
    match state.running_effect:
        case Promote() | Stop():
            return True
        case Start(sync_set=sync_set):
            return sync_set is not None
        case _ if postgres.state is PgState.STARTING:
            return not postgres.starts_as_standby
        case _ if postgres.state is PgState.UNKNOWN:
            return state.server.opened or (postgres.postmaster_runs and not state.in_election)
        case _:
            return postgres.state is PgState.PRIMARY


def _has_usable_data(state: State) -> bool:
    """Otherwise the primary cannot start anyway, and has to ask for a failover."""
    storage = state.postgres.storage
    has_disks = storage is None or storage.allows_start
    is_there = state.postgres.state is not PgState.ABSENT
    return has_disks and is_there and state.durable.stage is Stage.NONE


def _stop(state: State) -> None:
    _end_operations(state)
    state.role.stop_requesting_failover()
    state.server.opened = False
    state.server.closed_to_clients = True
    state.why = CLOSED + "; stopping PostgreSQL"
    # A clean shutdown ends the sessions as quickly, and keeps the unlogged tables.
    is_silent = state.is_suspended or state.postgres.state is PgState.UNKNOWN
    is_hurried = is_silent or isinstance(state.running_effect, Promote)
    if not isinstance(state.running_effect, Stop):
        request(state, Stop(immediate=is_hurried), preempt=True)


def _end_operations(state: State) -> None:
    end_restart(state, CLOSED)
    if state.operations.switchover is not None:
        end_switchover(state, CLOSED)
