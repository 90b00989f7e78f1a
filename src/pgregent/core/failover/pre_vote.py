"""Whether enough members agree that the primary has failed, so that an election may begin."""

from pgregent.core.failover.suspicion import asks_for_failover
from pgregent.core.isolation import explains_silence
from pgregent.core.quorum import missing_voters
from pgregent.core.reasons import Reason
from pgregent.core.sites import is_local, is_remote
from pgregent.core.state import State
from pgregent.core.timing import DCS_RECONNECT
from pgregent.core.types.record import Suspicion
from pgregent.core.types.register import Incarnation, Register

NO_CANDIDATE = Reason("no_candidate", "no running standby may be promoted")


def pre_vote(state: State, register: Register, mine: Suspicion) -> frozenset[Incarnation] | Reason:
    """The members who agree that the primary is down, if they could elect; else why not.

    If the primary is only silent, a majority of the nodes in the sync set in force has to agree.
    Fewer are enough if the primary's heartbeat in the DCS has stopped as well. In asynchronous mode
    the heartbeat has to have stopped unless the primary's agent is heard, since a primary that
    reaches only the DCS could go on. So it has if only one other site misses the primary: the link
    between the two may be cut, and with it the primary's connection to the DCS.
    """
    agree = {state.me: state.postgres.position}
    positive = mine.positive
    eligible = not state.settings.nofailover
    for name in state.peers:
        record = state.recent_record_or_dcs(name)
        is_primary = record is not None and record.incarnation == register.primary
        if record is not None and is_primary and asks_for_failover(register, record):
            # It will seal and vote from its disk like the others.
            agree[record.incarnation] = record.position
            continue
        if record is None or record.suspicion is None or record.leaving:
            continue
        if record.suspicion.term == register.term:
            agree[record.incarnation] = record.position
            positive = positive or record.suspicion.positive
            eligible = eligible or record.eligible
    holders = frozenset(agree)
    if shortfall := missing_voters(register, agree):
        return shortfall.reason
    if not eligible:
        return NO_CANDIDATE
    if not positive and explains_silence(state, register.primary.name):
        return Reason("waiting_for_primary", f"{state.me.name} was just cut off itself")
    nodes = {register.primary, *register.sync_set.members}
    decided, limit = positive or len(holders & nodes) * 2 > len(nodes), state.settings.suspect_after
    if register.sync_set.asynchronous:
        decided = positive and state.recent_record(register.primary.name) is not None
    elif not positive and _may_be_cut_link(state, register, holders):
        decided, limit = False, limit + DCS_RECONNECT
    # While the channel works, the primary writes its heartbeat to the DCS only rarely.
    has_stopped = state.dcs.ok and state.silent_for(register.primary.name) >= limit
    if decided or has_stopped:
        return holders
    return Reason("waiting_for_primary", "the DCS does not show that the primary has stopped")


def _may_be_cut_link(state: State, register: Register, holders: frozenset[Incarnation]) -> bool:
    primary, one = register.primary.name, state.me.name
    is_one_site = all(is_local(state, member.name, one) for member in holders)
    return is_one_site and is_remote(state, one, primary) and state.recent_record(primary) is None
