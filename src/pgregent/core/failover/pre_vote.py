"""Whether enough members agree that the primary has failed, so that an election may begin."""

from pgregent.core.failover.suspicion import asks_for_failover
from pgregent.core.fitness.isolation import may_be_own_isolation
from pgregent.core.quorum import missing_voters
from pgregent.core.reasons import Reason
from pgregent.core.state import State
from pgregent.core.synchronous.sites import is_local, is_remote
from pgregent.core.timing import DCS_RECONNECT, suspect_primary_after
from pgregent.core.types.record import Suspicion
from pgregent.core.types.register import Incarnation, Register

NO_CANDIDATE = Reason("no_candidate", "no running standby may be promoted")


def pre_vote(state: State, register: Register, mine: Suspicion) -> frozenset[Incarnation] | Reason:
    """Check whether an election may begin, since a needless election interrupts replication.
    Returns the members that agree that the primary has failed, or else the reason to wait.

    These members must be enough to elect a primary, and include a candidate. Evidence of a crash
    then suffices. If the primary is only silent, they must be a majority of the primary and its
    sync set, or the primary's heartbeat in the DCS must have stopped too.

    In two cases even a majority waits for the heartbeat in the DCS to stop. An asynchronous primary
    can keep serving with only the DCS, so the members wait unless they hear its agent and have
    evidence of a failure. And if a synchronous primary's agent is merely silent, and the members
    are all in one other site, only the link between the sites may be cut. That primary gets
    DCS_RECONNECT more seconds to reach another DCS server.

    Example: n1 is the primary with ANY 1 (n2, n3), and falls silent at 10.0 s. At 11.0 s only n2
    suspects n1, and waits, because an election needs n3 too. At 11.1 s n3 agrees. Two of three are
    a majority, so the result is {n2, n3}. In a cluster of only n1 and n2, n2 is no majority, and
    goes ahead only if n1's key in the DCS has also been unchanged for the timeout of 1 s.
    """
    agree = {state.me: state.postgres.position}
    has_evidence = mine.has_evidence
    eligible = not state.settings.nofailover and state.operations.leaving is None
    for name in state.peers:
        record = state.recent_record_or_dcs(name)
        is_primary = record is not None and record.incarnation == register.primary
        if record is not None and is_primary and asks_for_failover(register, record):
            # A primary that asks to be replaced will vote too, with the WAL on its disk.
            agree[record.incarnation] = record.position
            continue
        if record is None or record.suspicion is None or record.leaving:
            continue
        if record.suspicion.term == register.term:
            agree[record.incarnation] = record.position
            has_evidence = has_evidence or record.suspicion.has_evidence
            eligible = eligible or record.eligible
    holders = frozenset(agree)
    if shortfall := missing_voters(register, agree):
        return shortfall.reason
    if not eligible:
        return NO_CANDIDATE
    if not has_evidence and may_be_own_isolation(state, register.primary.name):
        return Reason("waiting_for_primary", f"{state.me.name} was just cut off itself")
    nodes = {register.primary, *register.sync_set.members}
    decided = has_evidence or len(holders & nodes) * 2 > len(nodes)
    limit = suspect_primary_after(state.settings, asynchronous=register.sync_set.asynchronous)
    if register.sync_set.asynchronous:
        decided = has_evidence and state.recent_record(register.primary.name) is not None
    elif not has_evidence and _may_be_cut_link(state, register, holders):
        decided = False
        limit = limit + DCS_RECONNECT
    # While the channel works, the primary writes its heartbeat to the DCS only rarely.
    has_stopped = state.dcs.ok and state.silent_for(register.primary.name) >= limit
    if decided or has_stopped:
        return holders
    return Reason("waiting_for_primary", "the DCS does not show that the primary has stopped")


def _may_be_cut_link(state: State, register: Register, holders: frozenset[Incarnation]) -> bool:
    primary = register.primary.name
    one = state.me.name
    is_one_site = all(is_local(state, member.name, one) for member in holders)
    return is_one_site and is_remote(state, one, primary) and state.recent_record(primary) is None
