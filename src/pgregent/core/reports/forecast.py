"""What the loss of a member's host, or of a site, would do now.

`judge_loss` makes every forecast of `pgregent why`, `list`, `doctor` and the web page. Members that
all have one address, as under `pgregent up`, count as hosts of their own that run no DCS server.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

from pgregent.core.failover.replay_lag import BACKLOG, backlog
from pgregent.core.quorum import satisfies_all, wal_ends
from pgregent.core.reports.dcs_majority import Ensemble, Majority, Remainder, dcs_after_loss
from pgregent.core.reports.explain import all_records, running_members, successors
from pgregent.core.reports.tolerance import silence_timeout
from pgregent.core.state import State
from pgregent.core.synchronous.sites import members_by_site, spans_two_sites
from pgregent.core.synchronous.sync_sets import make_sync_set, may_count
from pgregent.core.types.problem_kinds import DURABILITY_REDUCED
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet

_DCS_LOST = "the DCS would lose its majority"
_IF_DCS_SURVIVES = ", if the DCS keeps its majority"


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """What would happen if some hosts were lost, as shown in /pgregent/status."""

    members: tuple[str, ...]
    loses_commits: bool
    stops_writes: bool
    """Whether writes would stop until the hosts are back or an operator acts."""
    text: str
    stops_dcs: bool = False
    may_stop_dcs: bool = False
    """Whether it is unknown if the DCS would keep its majority."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Forecasts:
    failover: str
    """Who would take over if the primary's host failed, or why nobody could."""
    hosts: dict[str, Loss]
    """The loss of each member's host, by the member's name."""
    sites: dict[str, Loss]


def forecasts(state: State, own: Record, dcs: Ensemble | None) -> Forecasts:
    """Forecast a failover, and the loss of each host and site. `own` is this member's heartbeat
    record; `dcs` is None if the DCS is a file."""
    register = state.register
    if register is not None and register.is_standby_cluster:
        return Forecasts(failover="a standby cluster has no primary", hosts={}, sites={})
    if register is None or not (register.term and register.sync_sets):
        return Forecasts(failover="there is no primary yet", hosts={}, sites={})
    names = sorted({*all_records(state, own), register.primary.name})
    hosts = {name: judge_loss(state, own, register, dcs, (name,)) for name in names}
    sites = {
        site: judge_loss(state, own, register, dcs, members, is_site=True)
        for site, members in members_by_site(state).items()
    }
    failover = _describe_failover(state, own, register, hosts[register.primary.name])
    return Forecasts(failover=failover, hosts=hosts, sites=sites)


def judge_loss(
    state: State,
    own: Record,
    register: Register,
    dcs: Ensemble | None,
    members: Collection[str],
    *,
    is_site: bool = False,
) -> Loss:
    """What would happen if the hosts of `members` failed now, with all that runs on them."""
    host_of = _hosts(state, own)
    hosts = frozenset(host_of[name] for name in members if name in host_of)
    neighbours = sorted(n for n, host in host_of.items() if host in hosts and n not in members)
    lost = (*members, *neighbours)
    left = Remainder(majority=Majority.KEPT)
    if dcs is not None and host_of:
        left = _dcs_without(state, dcs, hosts, frozenset(host_of.values()) - hosts, is_site=is_site)
    judge = _with_primary if register.primary.name in lost else _without_primary
    loss = judge(state, own, register, lost, left)
    if neighbours:
        loss = replace(loss, text=f"{', '.join(neighbours)} would fail too; {loss.text}")
    return replace(
        loss,
        members=tuple(members),
        stops_dcs=left.majority is Majority.LOST,
        may_stop_dcs=left.majority is Majority.UNKNOWN,
    )


def _hosts(state: State, own: Record) -> dict[str, str]:
    """The host of each member; empty if several members all have the same address."""
    found = {name: record.host.lower() for name, record in all_records(state, own).items()}
    return {} if len(found) > 1 and len(set(found.values())) == 1 else found


def _dcs_without(
    state: State, dcs: Ensemble, lost: frozenset[str], spared: frozenset[str], *, is_site: bool
) -> Remainder:
    listed = [server.host.lower() for server in dcs.servers]
    if not state.dcs.ok:  # This member may be the one that is cut off.
        dcs = Ensemble.unchecked(listed)
    # A host that the DCS's addresses do not name may be among them under another name.
    others = len(listed) if is_site else len(lost.difference(listed))
    return dcs_after_loss(dcs, lost, spared, others)


def _with_primary(
    state: State, own: Record, register: Register, lost: tuple[str, ...], dcs: Remainder
) -> Loss:
    running = running_members(state, own)
    ends = dict.fromkeys(register.named) | wal_ends(running.values())
    loses = not satisfies_all(register, {m: end for m, end in ends.items() if m.name not in lost})
    able, obstacle = _successors(state, own, register, lost, dcs.majority is Majority.LOST)
    if not able:
        text = f"writes would stop, because no standby could take over: {obstacle}"
        if dcs.majority is Majority.LOST:
            text += f" ({_describe_remainder(dcs)})"
        return Loss(
            members=lost,
            loses_commits=loses,
            stops_writes=True,
            text=f"{text}; commits could be lost" if loses else text,
        )
    text = f"{' or '.join(able)} would take over, after {silence_timeout(state):.1f} s, "
    if loses:
        text += "and the last commits could be lost"
    elif _is_durability_reduced(state, own):
        text += "but a setting allows commits to be lost: see the warnings"
    else:
        text += "without losing an acknowledged commit"
    if dcs.majority is Majority.UNKNOWN:
        text += _IF_DCS_SURVIVES
    winner = next(member for member in running if member.name == able[0])
    if blocks := _next_sync_set(state, own, winner, lost).strict:
        text += "; synchronous_mode_strict would then block commits until a standby is back"
    return Loss(members=lost, loses_commits=loses, stops_writes=blocks, text=text)


def _without_primary(
    state: State, own: Record, register: Register, lost: tuple[str, ...], dcs: Remainder
) -> Loss:
    sync_set = register.sync_set
    after = _next_sync_set(state, own, register.primary, lost)
    is_named = any(member.name in lost for member in sync_set.members)
    needs_dcs = is_named and not _keeps_committing(state, own, sync_set, lost)
    who = "this member" if len(lost) == 1 else "these members"
    is_stopped = True
    if after.strict and (needs_dcs or sync_set.strict):
        text = "synchronous_mode_strict would block commits until a standby is back"
    elif needs_dcs and (not state.dcs.ok or dcs.majority is Majority.LOST):
        text = f"writes would stop until the return of {who} or of the DCS"
    else:
        is_stopped = False
        if not (is_named and sync_set.k):
            text = f"writes would continue: no commit waits for {who}"
        elif needs_dcs:
            text = f"writes would pause briefly, until commits no longer wait for {who}"
        else:
            text = "writes would continue without a pause"
        if needs_dcs and dcs.majority is Majority.UNKNOWN:
            text += _IF_DCS_SURVIVES
        if spans_two_sites(state, sync_set) and not spans_two_sites(state, after):
            text += "; new commits would be in one site only"
    if dcs.majority is Majority.LOST:
        text += f"; {_DCS_LOST} ({_describe_remainder(dcs)}), so no failover would be possible"
    return Loss(members=lost, loses_commits=False, stops_writes=is_stopped, text=text)


def _describe_failover(state: State, own: Record, register: Register, loss: Loss) -> str:
    primary = register.primary.name
    host_of = _hosts(state, own)
    lost = [name for name, host in host_of.items() if host == host_of.get(primary)]
    able, obstacle = _successors(state, own, register, lost, loss.stops_dcs)
    if not able:
        if successors(state, own, register, frozenset())[0]:
            primary += " if its host failed"
        return f"no standby could take over from {primary}: {obstacle}"
    text = f"if {primary} failed now, {' or '.join(able)} would take over"
    least = min(backlog(all_records(state, own)[name]) for name in able)
    if least > BACKLOG:
        text += f", after replaying {least / (1 << 20):.0f} MB of WAL"
    return text + _IF_DCS_SURVIVES if loss.may_stop_dcs else text


def _successors(
    state: State, own: Record, register: Register, lost: Collection[str], stops_dcs: bool
) -> tuple[list[str], str]:
    able, obstacle = successors(state, own, register, frozenset(lost))
    if stops_dcs:
        return [], _DCS_LOST if able else f"{obstacle}, and {_DCS_LOST}"
    return able, obstacle


def _describe_remainder(dcs: Remainder) -> str:
    text = f"{dcs.left} of {dcs.total} servers would be left"
    return f"{text}; no answer from {', '.join(dcs.down)}" if dcs.down else text


def _is_durability_reduced(state: State, own: Record) -> bool:
    records = running_members(state, own).values()
    return any(p.kind == DURABILITY_REDUCED for record in records for p in record.problems)


def _keeps_committing(state: State, own: Record, sync_set: SyncSet, lost: tuple[str, ...]) -> bool:
    """Whether the primary could keep committing without the DCS if the members in `lost` failed. A
    synchronous primary needs k standbys for that; an asynchronous primary needs all its standbys,
    to renew its lease."""
    left = [m for m in running_members(state, own) if m in sync_set.members and m.name not in lost]
    return len(left) >= (sync_set.k or len(sync_set.members))


def _next_sync_set(
    state: State, own: Record, primary: Incarnation, lost: tuple[str, ...]
) -> SyncSet:
    left = tuple(
        member
        for member, record in running_members(state, own).items()
        if member != primary and member.name not in lost
        if may_count(state, record) and not record.nostream
    )
    return make_sync_set(state, primary, left)
