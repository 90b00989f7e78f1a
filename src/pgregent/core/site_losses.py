"""What the loss of each site would do now, for `pgregent why` and `doctor`. The DCS is assumed to
outlast it."""

from dataclasses import dataclass

from pgregent.core.explain import failover_candidates, running_members
from pgregent.core.failover.quorum import satisfies_all
from pgregent.core.sites import members_by_site, spans_two_sites
from pgregent.core.state import State
from pgregent.core.synchronous_standbys import make_sync_set, may_count
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet


@dataclass(frozen=True, slots=True)
class SiteLoss:
    """Part of /pgregent/status."""

    members: tuple[str, ...]
    loses_commits: bool
    stops_writes: bool
    """Whether they stop until the site is back, or an operator acts."""
    text: str


def explain_site_losses(state: State, own: Record) -> dict[str, SiteLoss]:
    """By site; empty while there is no primary."""
    register = state.register
    if register is None or not register.rules:
        return {}
    return {
        site: (_with_primary if register.primary.name in names else _without_primary)(
            state, own, register, tuple(names)
        )
        for site, names in members_by_site(state).items()
    }


def _with_primary(state: State, own: Record, register: Register, lost: tuple[str, ...]) -> SiteLoss:
    able = failover_candidates(state, own, frozenset(lost))
    loses = not satisfies_all(register, {m: None for m in register.named if m.name not in lost})
    if not able:
        commits = "commits could be lost" if loses else "no acknowledged commit would be lost"
        return SiteLoss(lost, loses, True, f"no standby could take over, and {commits}")
    text = f"{' or '.join(able)} would take over, "
    text += "and the last commits could be lost" if loses else "without losing a commit"
    winner = next(member for member in running_members(state, own) if member.name == able[0])
    if blocks := _next_set(state, own, winner, lost).strict:
        text += ", but synchronous_mode_strict would block its commits"
    return SiteLoss(lost, loses, blocks, text)


def _without_primary(
    state: State, own: Record, register: Register, lost: tuple[str, ...]
) -> SiteLoss:
    sync_set, after = register.sync_set, _next_set(state, own, register.primary, lost)
    if after.strict:
        return SiteLoss(lost, False, True, "synchronous_mode_strict would block commits")
    text = "writes would continue"
    if sum(member.name not in lost for member in sync_set.members) < sync_set.k:
        text += " after a short pause"
    if spans_two_sites(state, sync_set) and not spans_two_sites(state, after):
        text += ", with new commits in one site only"
    return SiteLoss(lost, False, False, text)


def _next_set(state: State, own: Record, primary: Incarnation, lost: tuple[str, ...]) -> SyncSet:
    left = tuple(
        member
        for member, record in running_members(state, own).items()
        if member != primary and member.name not in lost
        if may_count(state, record) and not record.nostream
    )
    return make_sync_set(state, primary, left)
