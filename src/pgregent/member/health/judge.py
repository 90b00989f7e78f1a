"""Judges a cluster. It is `ok` only if writes work, it would survive the loss of a host, and no
warning is open."""

from collections.abc import Collection, Iterable, Mapping

from pgregent.common.messages.health import Checks, Fact, Health, PlannedWork
from pgregent.common.messages.status import Status
from pgregent.core.types.problem_kinds import READ_ONLY, REPLACED
from pgregent.member.health import planned
from pgregent.member.health.finding_kinds import (
    CRITICAL,
    KINDS,
    NOTE,
    OF_PRODUCTION,
    OK,
    PRIVATE,
    PRIVATE_KIND,
    UNKNOWN,
    WARNING,
)
from pgregent.member.health.findings import Finding
from pgregent.member.health.live import Problems, live_findings

PLANNED = "planned"
LEVELS = (CRITICAL, WARNING, UNKNOWN, PLANNED, OK)
"""The worst comes first."""

_OUTAGES = ("no_primary", "commits_blocked")
_NOT_SURVIVING = ("no_candidate", "host_critical")
_FIRST = (*_OUTAGES, READ_ONLY, REPLACED, *_NOT_SURVIVING)
"""These kinds come before all others of their level."""
_NO_CHECKS = "no_checks"
_SUMMARIES = {
    PRIVATE: PRIVATE_KIND.summary,
    _NO_CHECKS: "the regular checks have no current result",
}


def judge_status(status: Status, problems: Problems, checks: Checks | None) -> Health:
    """Judge by the heartbeats in `status`, and by an agent's last checks."""
    live = live_findings(
        status,
        problems,
        delayed=checks["delayed"] if checks else (),
        archive_readers=checks["archive_readers"] if checks else (),
    )
    found: dict[Finding, float | None] = dict.fromkeys(live)
    if checks is None:
        text = "the regular checks have no result yet"
        return judge(status, found | {_without_checks(text): None}, None, ())
    known = {(one.kind, one.member) for one in found}
    for one in checks["findings"]:
        if (one["kind"], one["member"]) not in known:
            earlier = Finding(
                kind=one["kind"],
                severity=one["severity"],
                member=one["member"],
                text=one["text"],
                remedy=one["remedy"],
            )
            found[earlier] = checks["at"]
    if checks["is_overdue"]:
        found[_without_checks("the regular checks are overdue, so their findings are old")] = None
    return judge(status, found, checks["at"], checks["ignored"])


def _without_checks(text: str) -> Finding:
    remedy = "run `pgregent doctor`"
    return Finding(kind=_NO_CHECKS, severity=UNKNOWN, member=None, text=text, remedy=remedy)


def judge(
    status: Status,
    findings: Mapping[Finding, float | None],
    checked_at: float | None,
    ignored: Collection[str],
) -> Health:
    """Return the cluster's health. `findings` has each finding's time, or None if it is live."""
    operations = list(planned.operations(status))
    shown = [one for one in operations if not one.has_ended]
    facts: dict[tuple[str, ...], Fact] = {}
    is_replaced = any(found.kind == REPLACED for found in findings)
    for found, at in findings.items():
        if is_replaced and found.kind in OF_PRODUCTION:
            continue
        if (level := _level(found, ignored)) is None:
            continue
        if causes := [one for one in operations if planned.explains(one, found, status)]:
            shown += causes
            level = PLANNED
        fact = facts.setdefault((level, found.kind, found.text), _fact(found, level, at))
        fact["members"] = sorted({*fact["members"], *_marked(found, status)})
    ranked = sorted(facts.values(), key=_rank)
    running = list(planned.running_work(shown))
    level = ranked[0]["level"] if ranked else PLANNED if running else OK
    return {
        "level": level,
        "headline": _headline(status, level, ranked, running),
        "facts": ranked,
        "planned": [*running, *planned.scheduled_work(status)],
        "checked_at": checked_at,
    }


def _level(found: Finding, ignored: Collection[str]) -> str | None:
    """Return None for a finding that does not count. To ignore its kind makes no cluster healthy
    that does not serve, or would not survive."""
    if found.severity == NOTE:
        return None
    if found.kind not in ignored or found.kind in _OUTAGES:
        return found.severity if found.severity in LEVELS else WARNING
    refuses_writes = found.kind == READ_ONLY and found.severity == CRITICAL
    return WARNING if refuses_writes or found.kind in _NOT_SURVIVING else None


def _fact(found: Finding, level: str, at: float | None) -> Fact:
    return {
        "level": level,
        "kind": found.kind,
        "text": found.text,
        "members": [],
        "remedy": found.remedy,
        "checked_at": at,
    }


def _marked(found: Finding, status: Status) -> Iterable[str]:
    if found.kind == "no_candidate" and not status.paused:
        return (m.name for m in status.members if m.name != status.leader)
    return [found.member] if found.member else []


def _rank(fact: Fact) -> tuple[int, int]:
    kind = fact["kind"]
    return LEVELS.index(fact["level"]), _FIRST.index(kind) if kind in _FIRST else len(_FIRST)


def _headline(status: Status, level: str, facts: list[Fact], running: list[PlannedWork]) -> str:
    if level == OK:
        if leader := status.standby_leader:
            return f"this standby cluster follows its upstream, with {leader} as its leader"
        return f"{status.primary} accepts writes"
    if level == PLANNED or (running and facts[0]["kind"] == _NO_CHECKS):
        return running[0]["text"]
    kind = facts[0]["kind"]
    names = ", ".join(facts[0]["members"])
    if kind == "no_primary":
        return _without_primary(status)
    if kind == READ_ONLY and level == CRITICAL:
        return f"{names} is read-only, so clients cannot write"
    if kind == _NO_CHECKS and status.serving:
        return f"{status.primary} accepts writes, but {_SUMMARIES[kind]}"
    summary = KINDS[kind].summary if kind in KINDS else _SUMMARIES.get(kind, facts[0]["text"])
    return f"{names}: {summary}" if names and kind not in ("no_candidate", *_OUTAGES) else summary


def _without_primary(status: Status) -> str:
    register = status.register
    if status.verdict.condition == "unknown":
        return f"no primary is reachable from {status.name}"
    if leader := status.standby_leader:
        return f"the standby leader {leader} is not running"
    if register is None or not status.term:
        return "the cluster has no primary yet"
    return "a failover is in progress" if register.electing else "there is no primary"
