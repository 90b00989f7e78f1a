"""What the loss of each site would do now, for `pgregent why` and `doctor`."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from pgregent.core.explain import (
    all_records,
    failover_candidates,
    keeps_committing,
    next_sync_set,
    running_members,
)
from pgregent.core.quorum import satisfies_all
from pgregent.core.sites import members_by_site, spans_two_sites
from pgregent.core.state import State
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register


@dataclass(frozen=True, slots=True)
class SiteLoss:
    """What would happen if one site were lost, as shown in /pgregent/status."""

    members: tuple[str, ...]
    loses_commits: bool
    stops_writes: bool
    """Whether writes would stop until the site is back or an operator acts."""
    text: str
    stops_dcs: bool = False


def explain_site_losses(
    state: State, own: Record, dcs_hosts: tuple[str, ...] = ()
) -> dict[str, SiteLoss]:
    """For each site, what would happen if it were lost now. Empty before the first primary."""
    register = state.register
    if register is None or not register.sync_sets:
        return {}
    sites, records = members_by_site(state), all_records(state, own)
    placed = place_hosts(dcs_hosts, sites, {name: r.host for name, r in records.items()})
    running = {r.host.lower() for r in running_members(state, own).values()}
    up = [site for host, site in zip(dcs_hosts, placed, strict=True) if host.lower() in running]
    found: dict[str, SiteLoss] = {}
    for site, names in sites.items():
        has_primary, lost, total = register.primary.name in names, tuple(names), len(placed)
        loss = (_with_primary if has_primary else _without_primary)(state, own, register, lost)
        needs_dcs = has_primary or not keeps_committing(state, own, register.sync_set, lost)
        # A single address may be that of a proxy, or of only the nearest server.
        if total > 1 and 2 * (left := total - placed.count(site)) <= total:
            text = "writes would stop" if needs_dcs else "writes would continue"
            text += ", and commits could be lost" if loss.loses_commits else ""
            text += f"; {describe_dcs_loss(left, total)}"
            loss = SiteLoss(lost, loss.loses_commits, needs_dcs, text, stops_dcs=True)
        elif (
            needs_dcs
            and not loss.stops_writes
            and 2 * sum(s not in (None, site) for s in up) <= max(total, 2)
        ):
            loss = replace(loss, text=f"{loss.text}, if the DCS keeps its majority")
        found[site] = loss
    return found


def place_hosts(
    hosts: Iterable[str], sites: Mapping[str, list[str]], host_of: Mapping[str, str]
) -> list[str | None]:
    """The site of each host. It is known only if members of exactly one site have that address."""
    pairs = {(host_of[name].lower(), site) for site, names in sites.items() for name in names}
    found = ([site for at, site in pairs if at == host.lower()] for host in hosts)
    return [some[0] if len(some) == 1 else None for some in found]


def describe_dcs_loss(left: int, total: int) -> str:
    return f"the DCS would keep {left} of its {total} servers, so no failover would be possible"


def _with_primary(state: State, own: Record, register: Register, lost: tuple[str, ...]) -> SiteLoss:
    able = failover_candidates(state, own, frozenset(lost))
    loses = not satisfies_all(register, {m: None for m in register.named if m.name not in lost})
    if not able:
        commits = "commits could be lost" if loses else "no acknowledged commit would be lost"
        return SiteLoss(lost, loses, True, f"no standby could take over, and {commits}")
    text = f"{' or '.join(able)} would take over, "
    text += "and the last commits could be lost" if loses else "without losing a commit"
    winner = next(member for member in running_members(state, own) if member.name == able[0])
    if blocks := next_sync_set(state, own, winner, lost).strict:
        text += ", but synchronous_mode_strict would block its commits"
    return SiteLoss(lost, loses, blocks, text)


def _without_primary(
    state: State, own: Record, register: Register, lost: tuple[str, ...]
) -> SiteLoss:
    sync_set, after = register.sync_set, next_sync_set(state, own, register.primary, lost)
    if after.strict:
        return SiteLoss(lost, False, True, "synchronous_mode_strict would block commits")
    text = "writes would continue"
    if sync_set.k and not keeps_committing(state, own, sync_set, lost):
        text += " after a short pause"
    if spans_two_sites(state, sync_set) and not spans_two_sites(state, after):
        text += ", with new commits in one site only"
    return SiteLoss(lost, False, False, text)
