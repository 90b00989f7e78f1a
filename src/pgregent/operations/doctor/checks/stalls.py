"""Compares the stalls that the agents have recorded with the failover timeout."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from pgregent.core.timing import TAKEOVER_S
from pgregent.member.health.finding_kinds import NOTE, WARNING
from pgregent.member.health.findings import Finding, finding, format_duration
from pgregent.member.stalls.decisions.absences import has_caused_failover
from pgregent.member.stalls.decisions.advice import (
    ENOUGH,
    advised_timeout,
    near_misses,
    watched_for,
)
from pgregent.member.stalls.decisions.evidence import Evidence, combine
from pgregent.member.stalls.decisions.record import BUCKETS, FROZEN, ISOLATED, SHORTEST, Stall
from pgregent.operations.doctor.facts import Cluster, Facts

WARN_FOR = 3600.0
"""For so many seconds a near miss is a warning, which raises an alert. Then it is a note."""
_HOW = {FROZEN: "was frozen", ISOLATED: "was cut off"}


@dataclass(frozen=True, slots=True, kw_only=True)
class StallReport:
    """The stalls of all members, for `pgregent doctor --format json`; docs/timeout.md explains the
    fields."""

    text: str
    timeout: float
    advised_timeout: int | None
    since: float
    watched: Mapping[str, float]
    buckets: tuple[float, ...] = BUCKETS
    counts: Mapping[str, tuple[int, ...]]
    longest: tuple[Stall, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Basis:
    """The evidence about the `members` that can be the primary, since only their stalls can cause a
    failover. `facts` are those of the member whose settings count."""

    evidence: Evidence
    members: Sequence[str]
    facts: Facts

    @property
    def advised(self) -> int | None:
        return advised_timeout(self.evidence, self.members, self.facts.failover_timeout)

    @property
    def watched(self) -> float:
        return watched_for(self.evidence, self.members)


def check_near_misses(cluster: Cluster) -> Iterator[Finding]:
    """Yield one finding for each member: its longest near miss that is a warning, or else its
    longest one. A stall that has caused a failover is a note, since that has its own alert."""
    if (basis := _basis(cluster)) is None:
        return
    timeout = basis.facts.failover_timeout
    terms = cluster.register.terms if cluster.register else ()
    found: dict[str, Finding] = {}
    for stall in near_misses(basis.evidence, timeout):
        is_replaced = has_caused_failover(stall, terms)
        is_new = basis.evidence.at - stall.end < WARN_FOR
        severity = WARNING if is_new and not is_replaced else NOTE
        result = ", which caused a failover" if is_replaced else ""
        text = (
            f"it {_describe(stall, basis.evidence)}{result}; "
            f"a primary is replaced after {timeout:g} s of silence"
        )
        longer = found.get(stall.member)
        if longer is None or (longer.severity, severity) == (NOTE, WARNING):
            found[stall.member] = finding("near_miss", stall.member, text, severity)
    yield from found.values()


def check_timeout(cluster: Cluster) -> Iterator[Finding]:
    if (basis := _basis(cluster)) is None or (advised := basis.advised) is None:
        return
    timeout = basis.facts.failover_timeout
    stalls = basis.evidence.longest
    seen = f"no stall reached {SHORTEST:g} s"
    if stalls:
        seen = f"the longest stall was {stalls[0].seconds:.1f} s"
    text = f"in {format_duration(basis.watched)} {seen}, so "
    if advised > timeout:
        text += f"the timeout of {timeout:g} s is too short to be safe from a needless failover"
    else:
        text += f"a timeout of {advised} s would have caused no failover"
    text += (
        f"; a lost host now costs {timeout + TAKEOVER_S:.1f} s without writes, and would cost "
        f"{advised + TAKEOVER_S:.1f} s with a timeout of {advised} s. Rare maintenance, such as "
        "a live migration, may be missing from the record"
    )
    if basis.facts.failover_loses_commits:
        text += ". In asynchronous mode, a needless failover loses commits"
    remedy = f"if you agree, run `pgregent edit-config -s failover_timeout={advised}`"
    yield finding("timeout_advice", None, text, remedy=remedy)


def report_stalls(cluster: Cluster | None) -> StallReport | None:
    """Return None if no member that can be the primary has sent a record."""
    if cluster is None or (basis := _basis(cluster)) is None:
        return None
    evidence = combine(cluster.stalls()) or basis.evidence
    return StallReport(
        text=_summary(basis),
        timeout=basis.facts.failover_timeout,
        advised_timeout=basis.advised,
        since=evidence.since,
        watched=evidence.watched,
        counts=evidence.counts,
        longest=evidence.longest,
    )


def _basis(cluster: Cluster) -> _Basis | None:
    names = [member.name for member in cluster.members]
    left_out = [n for n in names if cluster.is_never_promoted(n) and n != cluster.leader]
    summaries = cluster.stalls()
    if (evidence := combine(summaries, left_out)) is None:
        return None
    deciding = cluster.leader if cluster.leader in summaries else min(summaries)
    members = [name for name in names if name not in left_out]
    return _Basis(evidence=evidence, members=members, facts=cluster.facts[deciding])


def _summary(basis: _Basis) -> str:
    evidence = basis.evidence
    text = f"stalls: none of {SHORTEST:g} s or more"
    if evidence.longest:
        longest = evidence.longest[0]
        text = f"longest stall: {longest.member} {_describe(longest, evidence)}"
    text += f"; all members were watched for {format_duration(basis.watched)}"
    if basis.watched < ENOUGH:
        return f"{text}, and advice on the timeout needs {format_duration(ENOUGH)}"
    return text if basis.advised else f"{text}, and the timeout suits that record"


def _describe(stall: Stall, evidence: Evidence) -> str:
    ago = format_duration(max(0.0, evidence.at - stall.end))
    return f"{_HOW.get(stall.kind, 'was silent')} for {stall.seconds:.1f} s, {ago} ago"
