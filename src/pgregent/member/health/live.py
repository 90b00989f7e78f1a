"""The findings that one agent's status shows. `pgregent doctor` takes them from here too."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from pgregent.common.messages.status import MemberStatus, ProblemStatus, Status
from pgregent.common.utilities.sizes import format_size
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import REPLACED
from pgregent.core.types.register import ANALYZING, UPGRADED
from pgregent.member.health.finding_kinds import KINDS, NOTE, WARNING
from pgregent.member.health.findings import Finding, finding

MAX_LAG = 100_000_000
"""Bytes of WAL by which a standby or an inactive slot may lag before that is reported. alerts.yml
has the same value."""
SILENT = "not answering"
"""The state of a member that sends no heartbeats."""

Problems = Mapping[str, Sequence[ProblemStatus]]


def live_findings(
    status: Status,
    problems: Problems,
    *,
    delayed: Collection[str],
    archive_readers: Collection[str],
) -> Iterator[Finding]:
    yield from leader_findings(status)
    yield from host_findings(status)
    for member in status.members:
        name = member.name
        if member.state == SILENT:
            yield finding("agent_unreachable", name, "its agent sends no heartbeats")
            continue
        yield from server_findings(
            status, member, is_delayed=name in delayed, reads_archive=name in archive_readers
        )
        if name == status.name:
            yield from dcs_findings(name, status)
        elif member.dcs_lost:
            yield finding("dcs_lost", name, "the DCS has lost the register")
        elif not member.dcs_ok:
            yield finding("dcs_unreachable", name, "its agent cannot use the DCS")
    for name, own in sorted(problems.items()):
        yield from (problem_finding(name, problem) for problem in own)


def leader_findings(status: Status) -> Iterator[Finding]:
    """Report a cluster that does not serve, or in which no standby could take over."""
    if status.paused:
        yield finding("paused", None, "automatic failover is paused")
    verdict = status.verdict
    is_blocked = verdict.condition == "commits_blocked"
    is_missing = verdict.condition in ("no_primary", "unknown")
    if is_blocked or is_missing:
        text = "; ".join(filter(None, (status.why, verdict.reason)))
        kind = "commits_blocked" if is_blocked else "no_primary"
        yield finding(kind, status.leader, text, remedy=verdict.remedy)
    if leader := status.standby_leader:
        running = {m.name for m in status.members if m.state in ("running", "streaming")}
        if running == {leader}:
            yield finding("no_candidate", None, f"no other member could take over from {leader}")
    elif not (is_missing or status.candidates):
        yield finding("no_candidate", None, status.succession)


def host_findings(status: Status) -> Iterator[Finding]:
    """Report the hosts that the cluster cannot do without. Other findings say if no standby could
    take over at all, or if replication is asynchronous."""
    register = status.register
    sync_set = register.sync_sets[-1] if register and register.sync_sets else None
    is_synchronous = sync_set is not None and (sync_set.k > 0 or not sync_set.members)
    for name, loss in status.hosts.items():
        text = f"if its host failed now: {loss.text}"
        is_harmful = loss.stops_writes or (is_synchronous and loss.loses_commits)
        if loss.stops_dcs:
            yield finding("host_critical", name, text)
        elif is_harmful and status.candidates:
            remedy = "start the members that are down, or add a standby on another host"
            yield finding("host_critical", name, text, remedy=remedy)


def server_findings(
    status: Status, member: MemberStatus, *, is_delayed: bool, reads_archive: bool
) -> Iterator[Finding]:
    """Report a member whose agent works, but whose server is down or falls behind."""
    name = member.name
    upgrade = status.upgrade
    if upgrade and upgrade.phase in (ANALYZING, UPGRADED) and upgrade.kept == name:
        text = (
            "it is kept on the old version for a rollback, and stopped: it receives no "
            "commits, serves no reads, and cannot take over"
        )
        yield finding("member_kept", name, text)
    elif member.state not in ("running", "streaming"):
        yield finding("postgres_down", name, f"PostgreSQL is not running: {member.why}")
    elif name != status.primary:
        # A delayed standby lags on purpose, and streams only once it has replayed what it has.
        severity = NOTE if is_delayed else ""
        if member.state != "streaming" and not reads_archive:
            text = f"this standby does not stream: {member.why}"
            yield finding("not_streaming", name, text, severity)
        if member.replay_paused:
            text = "replay is paused, so this standby is not promoted"
            yield finding("replay_paused", name, text)
        if (lag := member.replay_lag or 0) > MAX_LAG:
            yield finding("replay_lag", name, f"replay lags by {format_size(lag)}", severity)


def dcs_findings(name: str, status: Status) -> Iterator[Finding]:
    """Report that the agent `name`, whose status this is, cannot use the DCS."""
    dcs = status.dcs
    if dcs.lost:
        yield finding("dcs_lost", name, f"the DCS has lost the register: {dcs.lost}")
    elif not dcs.ok:
        yield finding("dcs_unreachable", name, f"its agent cannot use the DCS: {dcs.why}")


def problem_finding(member: str, problem: Problem | ProblemStatus) -> Finding:
    """Return a problem's finding, also for a kind that only a newer release knows."""
    kind = problem.kind
    if kind in KINDS:
        return finding(kind, None if kind == REPLACED else member, problem.text)
    remedy = "run `pgregent doctor` of this member's release; see docs/monitoring.md#doctor"
    return Finding(kind=kind, severity=WARNING, member=member, text=problem.text, remedy=remedy)
