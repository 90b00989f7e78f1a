"""Checks whether a standby cluster could take the place of its upstream."""

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from pgregent.common.utilities.sizes import format_size
from pgregent.core.types import problem_kinds
from pgregent.member.health.finding_kinds import CRITICAL, NOTE
from pgregent.member.health.findings import Finding, finding, format_duration
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.standby_cluster.decisions.readiness import (
    HARMS_CLIENTS,
    Lag,
    Successor,
    UpstreamFacts,
    find_shortfalls,
)

MAX_LAG_S = 300.0
"""This exceeds two intervals of the regular checks, at which the leader notes the upstream's
position."""
MAX_ARCHIVE_LAG_S = 3600.0
"""An archive gets only whole segments, and an idle upstream cannot be told from a lost one."""
_NO_SERVICE = (
    "no_primary",
    "replay_paused",
    "postgres_down",
    "read_only",
    "library_missing",
    "database_unusable",
    "slot_plugin_refused",
    problem_kinds.LOCALE_MISSING,
    problem_kinds.MEMBER_UNFIT,
    problem_kinds.STORAGE_MISSING,
    problem_kinds.STORAGE_INCOMPLETE,
)
"""With one of these findings, the leader could not be promoted, or would not serve as a primary."""
_NO_DCS = ("dcs_unreachable", "dcs_lost", "dcs_alarm")


@dataclass(frozen=True, slots=True, kw_only=True)
class StandbyClusterSummary:
    could_serve: bool | None
    """Whether the cluster could serve the upstream's clients now; None if that is unknown."""
    seconds_behind: float | None
    """An upper bound for the seconds of commits that it would lack; None if there is none."""
    bytes_behind: int | None
    text: str


def _upstream(cluster: Cluster) -> UpstreamFacts | None:
    if cluster.register is None or not cluster.register.is_standby_cluster:
        return None
    facts = cluster.facts.get(cluster.leader or "")
    why = "the leader or its server does not answer"
    return (facts.upstream if facts else None) or UpstreamFacts(failure=why)


def check_upstream(cluster: Cluster) -> Iterator[Finding]:
    """Other checks report the members that do not answer."""
    if (upstream := _upstream(cluster)) is None:
        return
    successors = {
        name: Successor(
            setup=facts.setup,
            logical_slots=facts.logical_slots,
            needs_slots=name == cluster.leader or not status.tags.get("nostream"),
            pending_restart={str(key).lower() for key in status.pending_restart or ()},
        )
        for name, status in cluster.answers()
        if (facts := cluster.facts.get(name)) and facts.setup
        if name == cluster.leader or not cluster.is_never_promoted(name)
    }
    hosts = {member.host for member in cluster.members}
    yield from find_shortfalls(upstream, successors, hosts)


def check_lag(cluster: Cluster) -> Iterator[Finding]:
    if (upstream := _upstream(cluster)) is None:
        return
    lag = upstream.lag
    allowed = lag.apply_delay + (MAX_LAG_S if upstream.has_host else MAX_ARCHIVE_LAG_S)
    # A leader that has replayed no commit since its start has no bound.
    is_unbounded = lag.seconds is None and upstream.setup is not None and not lag.apply_delay
    if is_unbounded or (lag.seconds or 0) > allowed:
        yield finding("upstream_lag", None, _describe_lag(upstream))


def summarize(cluster: Cluster | None, findings: Iterable[Finding]) -> StandbyClusterSummary | None:
    """Return None for a cluster that is no standby cluster."""
    if cluster is None or (upstream := _upstream(cluster)) is None:
        return None
    kinds = sorted({one.kind for one in findings if _prevents_service(one, cluster.leader)})
    leader = cluster.facts.get(cluster.leader or "")
    is_compared = bool(upstream.setup and leader and leader.setup)
    could_serve = False if kinds else True if is_compared else None
    verdicts = {
        True: "it could serve as the primary now",
        False: f"it could not fully serve as the primary now ({', '.join(kinds)})",
        None: "it is unknown whether it could serve the upstream's clients",
    }
    return StandbyClusterSummary(
        could_serve=could_serve,
        seconds_behind=upstream.lag.seconds,
        bytes_behind=upstream.lag.size,
        text=f"standby cluster: {verdicts[could_serve]}; {_describe_lag(upstream)}",
    )


def _prevents_service(one: Finding, leader: str | None) -> bool:
    if one.kind in HARMS_CLIENTS:
        return True
    is_fatal = one.kind in _NO_SERVICE or (one.kind in _NO_DCS and one.severity == CRITICAL)
    return is_fatal and one.severity != NOTE and one.member in (None, leader)


def _describe_lag(upstream: UpstreamFacts) -> str:
    text = _describe_commits(upstream.lag)
    if upstream.setup is None and upstream.lag.seconds is not None:
        text += ", or less if the upstream has been idle"
    if upstream.is_standby:
        text += ", compared with an upstream that is itself a standby"
    if upstream.lag.apply_delay:
        text += f"; its replay is delayed by {format_duration(upstream.lag.apply_delay)} on purpose"
    return text


def _describe_commits(lag: Lag) -> str:
    if lag.seconds == 0:
        return "it would lack 0 s of commits"
    size = f" ({format_size(lag.size)} of WAL)" if lag.size else ""
    if lag.seconds is None:
        return f"it would lack the commits of an unknown time{size}"
    return f"it would lack at most {math.ceil(lag.seconds)} s of commits{size}"
