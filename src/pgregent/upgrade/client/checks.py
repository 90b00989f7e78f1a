"""Has every member check an upgrade, and prints what they have found."""

import math
import secrets
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pgregent.client.agent_requests import call_agent
from pgregent.client.output import Steps, listed, say
from pgregent.client.rest import NoAnswer
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused
from pgregent.messages.signing import UPGRADE_CHECK
from pgregent.messages.status import Status
from pgregent.ports.time_limits import time_limit

_OVERHEAD_S = 3.0
"""Seconds of downtime besides pg_upgrade: the shutdown, the standbys' links, and the start."""
_NETWORK_FAULT_S = 30.0
"""Seconds for which a request without an answer is repeated."""
_AGAIN_S = 0.5

Report = Mapping[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """`members` are those that have to change to `version`."""

    version: str
    is_major: bool
    members: tuple[str, ...]
    notes: tuple[str, ...]


def check_members(target: Target, bin_dir: str) -> Plan:
    """Raises Refused with everything that prevents the upgrade, and Unavailable."""
    statuses = poll_agents_or_fail(target)
    if unfit := [why for name, s in statuses.by_node.items() if (why := _why_unfit(name, s))]:
        raise _blocked(unfit)
    run = secrets.token_hex(8)
    steps = Steps()
    reports = dict[str, Report]()
    while waiting := sorted(statuses.by_node.keys() - reports.keys()):
        for name in waiting:
            started_at = (statuses.by_node[name] or {})["started_at"]
            asked = {"run": run, "bin_dir": bin_dir, "started_at": started_at}
            answer = _poll_check(target, name, asked, steps)
            if "report" in answer:
                reports[name] = answer["report"]
            else:
                steps.show_of(name, answer["step"])
    plan = _judge(dict(sorted(reports.items())), bin_dir)
    best = statuses.best or {}
    if not plan.is_major and statuses.primary in plan.members and not best["candidates"]:
        say(f"The primary will restart instead of switching over: {best['succession']}")
    return plan


def _poll_check(
    target: Target, name: str, asked: Mapping[str, object], steps: Steps
) -> dict[str, Any]:
    """A check can take minutes, and outlasts a short network fault: the agent recognises a repeated
    request by its `run`."""
    deadline = time.monotonic() + time_limit(_NETWORK_FAULT_S)
    while True:
        try:
            return call_agent(target, name, UPGRADE_CHECK, asked)
        except NoAnswer as error:
            if time.monotonic() > deadline:
                raise
            steps.show(f"{name}: {error.reason}; asking again")
            time.sleep(_AGAIN_S)


def _why_unfit(name: str, status: Status | None) -> str:
    if status is None:
        return (
            f"{name}: its agent does not answer: start it, or if it will never return, run "
            f"`pgregent remove {name}`"
        )
    if "upgrade" not in status:
        return f"{name}: its agent is of an older release: upgrade pgregent there first"
    if status["upgrade"] and status["upgrade"]["pending"]:
        return f"{name}: an upgrade is in progress: `pgregent upgrade` shows it"
    if status["state"] != "running":
        return f"{name}: PostgreSQL is not running ({status['state']}): see `pgregent why`"
    return ""


def _judge(reports: Mapping[str, Report], bin_dir: str) -> Plan:
    blockers = _merged(reports, "blockers")
    notes = _merged(reports, "notes")
    first = next(iter(reports.values()))
    if not blockers and len({r["version"] for r in reports.values()}) > 1:
        found = ", ".join(f"{r['version']} on {name}" for name, r in reports.items())
        blockers.append(f"{bin_dir} contains {found}: install the same version on every host")
    with_checksums = [name for name, r in reports.items() if r["checksums"]]
    if not blockers and first["is_major"] and 0 < len(with_checksums) < len(reports):
        blockers.append(
            f"only {', '.join(with_checksums)} use data checksums: make all members alike with "
            "pg_checksums, or `pgregent reinit`"
        )
    print_notes(notes)
    if blockers:
        raise _blocked(blockers)
    members = tuple(n for n, r in reports.items() if r["running"] != r["version"] or r["moves"])
    plan = Plan(
        version=first["version"], is_major=first["is_major"], members=members, notes=tuple(notes)
    )
    if not members:
        say(f"All members already run PostgreSQL {plan.version} from {bin_dir}")
    elif plan.is_major:
        seconds = math.ceil(max(r["seconds"] for r in reports.values()) + _OVERHEAD_S)
        say(
            f"Ready to upgrade from PostgreSQL {first['running']} to {plan.version}; writes will "
            f"wait for about {seconds} s"
        )
    else:
        say(f"Ready to restart {', '.join(members)} with PostgreSQL {plan.version}")
    return plan


def print_notes(notes: Sequence[str]) -> None:
    if notes:
        say(listed("Needs your attention:", notes))


def _merged(reports: Mapping[str, Report], key: str) -> list[str]:
    """Return each sentence once, after the members that have reported it."""
    names: dict[str, list[str]] = {}
    for name, report in reports.items():
        for text in report[key]:
            names.setdefault(text, []).append(name)
    return [f"{', '.join(members)}: {text}" for text, members in names.items()]


def _blocked(blockers: Sequence[str]) -> Refused:
    return Refused(listed("cannot upgrade; nothing was changed:", blockers), "upgrade_blocked")
