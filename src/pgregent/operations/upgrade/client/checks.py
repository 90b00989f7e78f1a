"""Has every member check an upgrade, and prints what they have found."""

import math
import secrets
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pgregent.common.client.client import ANSWER_S
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused
from pgregent.core.minor_releases import old_release_refusal
from pgregent.core.reasons import code_of
from pgregent.member.config.types import version_number
from pgregent.member.health.findings import Finding
from pgregent.operations.client.output import Steps, listed, say
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.jobs.follower import Follower
from pgregent.operations.upgrade.check.report import ChangedCollation, Report
from pgregent.operations.upgrade.client import sort_orders
from pgregent.operations.upgrade.messages import CancelCheck, CheckUpgrade
from pgregent.operations.upgrade.policy import MEMBERS_DIFFER, UPGRADE, blocker

_OVERHEAD_S = 3.0
"""Seconds of downtime besides pg_upgrade: the shutdown, the standbys' links, and the start."""
_NETWORK_FAULT_S = 30.0
"""Seconds for which a request without an answer is repeated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgradePlan:
    """`members` are those that have to change to `version`."""

    version: str
    is_major: bool
    members: tuple[str, ...]
    notes: tuple[str, ...]
    changed_collations: tuple[ChangedCollation, ...]


def check_members(target: Target, bin_dir: str, accepted: Collection[str] = ()) -> UpgradePlan:
    """Check all members, and return the plan. Raises Refused with every obstacle, Unavailable."""
    statuses = poll_agents_or_fail(target)
    unfit = (_why_unfit(name, status) for name, status in statuses.by_node.items())
    _refuse_obstacles(map(blocker, filter(None, unfit)), accepted)
    run = secrets.token_hex(8)
    requests = {
        name: CheckUpgrade(run=run, bin_dir=bin_dir, started_at=status.started_at)
        for name, status in statuses.by_node.items()
        if status is not None
    }
    jobs = Follower(
        target=target, show=Steps().show_of, answer_s=ANSWER_S, repeat_s=_NETWORK_FAULT_S
    )
    with jobs.on_interrupt(requests, CancelCheck(run=run)):
        reports = jobs.run_all(requests)
    _refuse_downgrade(statuses, reports, bin_dir)
    plan = judge(reports, bin_dir, accepted)
    best = statuses.judged
    if not plan.is_major and statuses.primary in plan.members and not best.candidates:
        say(f"The primary will restart instead of switching over: {best.succession}")
    return plan


def _refuse_downgrade(statuses: Statuses, reports: Mapping[str, Report], bin_dir: str) -> None:
    """Raise Refused if the programs store data differently from a primary's newer ones."""
    register = statuses.register
    offered = [version_number(report.version) for report in reports.values() if report.version]
    newest = register.newest_server_version if register else 0
    if why := old_release_refusal({bin_dir: min(offered, default=0)}, newest):
        raise Refused(why, code_of(why))


def _why_unfit(name: str, status: Status | None) -> str:
    if status is None:
        return (
            f"{name}: its agent does not answer: start it, or if it will never return, run "
            f"`pgregent remove {name}`"
        )
    if status.upgrade and status.upgrade.pending:
        return f"{name}: an upgrade is in progress: `pgregent upgrade` shows it"
    if status.state != "running":
        return f"{name}: PostgreSQL is not running ({status.state}): see `pgregent why`"
    return ""


def judge(reports: Mapping[str, Report], bin_dir: str, accepted: Collection[str]) -> UpgradePlan:
    """Print what the members have found. Raises Refused if that prevents the upgrade."""
    of_members = _merged({name: _firm_blockers(report) for name, report in reports.items()})
    notes = _merged({name: report.notes for name, report in reports.items()})
    first = next(iter(reports.values()))
    changed = sort_orders.merged(reports)
    affected = sort_orders.describe(changed)
    # A member with an obstacle has ended its check early, so its report cannot be compared.
    found = [*map(blocker, of_members)] or [*_differences(reports, bin_dir)]
    if not found and (first.is_major or affected):
        found += sort_orders.disagreements(reports)
    print_notes(notes)
    if affected:
        say(listed("The new programs may sort or read text differently:", affected))
        found += sort_orders.questions(changed)
    _refuse_obstacles(found, accepted)
    members = tuple(n for n, r in reports.items() if r.running != r.version or r.moves)
    plan = UpgradePlan(
        version=first.version,
        is_major=first.is_major,
        members=members,
        notes=tuple(notes),
        changed_collations=tuple(changed),
    )
    if not members:
        say(f"All members already run PostgreSQL {plan.version} from {bin_dir}")
    elif plan.is_major:
        seconds = math.ceil(max(r.seconds for r in reports.values()) + _OVERHEAD_S)
        say(
            f"Ready to upgrade from PostgreSQL {first.running} to {plan.version}; writes will "
            f"wait for about {seconds} s"
        )
    else:
        say(f"Ready to restart {', '.join(members)} with PostgreSQL {plan.version}")
    return plan


def _differences(reports: Mapping[str, Report], bin_dir: str) -> Iterator[Finding]:
    """Report members that differ in their new version, or else in their checksums."""
    with_checksums = [name for name, r in reports.items() if r.checksums]
    if len({r.version for r in reports.values()}) > 1:
        found = ", ".join(f"{r.version} on {name}" for name, r in reports.items())
        text = f"{bin_dir} contains {found}: install the same version on every host"
        yield UPGRADE.obstacle(MEMBERS_DIFFER, text)
    elif next(iter(reports.values())).is_major and 0 < len(with_checksums) < len(reports):
        text = (
            f"only {', '.join(with_checksums)} use data checksums: make all members alike with "
            "pg_checksums, or `pgregent reinit`"
        )
        yield UPGRADE.obstacle(MEMBERS_DIFFER, text)


def _firm_blockers(report: Report) -> list[str]:
    """Return the blockers that the operator cannot accept."""
    question = report.sort_orders.question if report.sort_orders else None
    return [text for text in report.blockers if text != question]


def print_notes(notes: Sequence[str]) -> None:
    if notes:
        say(listed("Needs your attention:", notes))


def _merged(by_member: Mapping[str, Sequence[str]]) -> list[str]:
    """Return each sentence once, after the members that have reported it."""
    names: dict[str, list[str]] = {}
    for name, texts in by_member.items():
        for text in texts:
            names.setdefault(text, []).append(name)
    return [f"{', '.join(members)}: {text}" for text, members in names.items()]


def _refuse_obstacles(found: Iterable[Finding], accepted: Collection[str]) -> None:
    if lines := [UPGRADE.explain(one) for one in UPGRADE.blocking(found, accepted)]:
        raise Refused(listed("cannot upgrade; nothing was changed:", lines), "upgrade_blocked")
