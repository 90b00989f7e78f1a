"""Makes an election prefer a candidate in the old primary's site, and wait briefly for a voter in
another site that can be the winner's synchronous standby."""

from collections.abc import Mapping

from pgregent.core.fitness.preference import awaited_voters, passed_over
from pgregent.core.state import State
from pgregent.core.synchronous.sites import (
    cross_site_mode,
    is_local,
    is_remote,
    site_of,
    spans_two_sites,
)
from pgregent.core.synchronous.sync_sets import may_count
from pgregent.core.timing import FAILOVER_TIME
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Vote
from pgregent.core.types.register import Incarnation, Register, SyncSet
from pgregent.core.wal.timelines import extends


def prefer_site(
    state: State, register: Register, cast: Mapping[Incarnation, Vote]
) -> Mapping[Incarnation, Vote]:
    """Return the votes, with candidates outside the old primary's site marked ineligible if that
    site has a candidate. The local candidate can then fetch any WAL that it lacks, and win. The
    preference ends after FAILOVER_TIME."""
    primary = register.primary.name
    began = max(state.dcs.register_seen_at, state.server.awaited_primary_at)
    if not cast or not site_of(state, primary) or state.now - began >= FAILOVER_TIME:
        return cast
    eligible = {member for member, vote in cast.items() if vote.eligible}
    heard = {state.me, *(record.incarnation for record in state.recent_records())}
    local = {member for member in eligible & heard if is_local(state, member.name, primary)}
    newest = max(vote.position for vote in cast.values())
    voted = any(extends(register, newest, cast[member].position) for member in local)
    awaited = (record.incarnation.name for record in awaited_voters(state, cast))
    if not voted and not any(is_local(state, name, primary) for name in awaited):
        return cast
    return passed_over(cast, eligible - local, "a standby in the primary's site is preferred")


def lacks_remote_vote(state: State, first: SyncSet, cast: Mapping[Incarnation, Vote]) -> bool:
    """Whether the election should wait briefly for a running standby in another site, whose vote
    takes longer to arrive. Without that vote, the winner's first synchronous standby set, `first`,
    would keep commits in one site although the settings ask for two."""
    winner = first.primary.name
    if not cross_site_mode(state, winner).promises_two_sites or spans_two_sites(state, first):
        return False
    return any(
        record.state is PgState.STANDBY
        and record.incarnation not in cast
        and may_count(state, record)
        and is_remote(state, record.incarnation.name, winner)
        for record in state.recent_records()
    )
