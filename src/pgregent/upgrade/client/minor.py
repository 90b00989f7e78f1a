"""A minor update: a rolling restart of the standbys, and one switchover."""

from pgregent.api.client import Statuses
from pgregent.client.agent_requests import ask_agent
from pgregent.client.follow import Operation
from pgregent.client.members import require_status
from pgregent.client.output import say
from pgregent.client.switchover import switch_over
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.client.unlogged import warn_of_unlogged_tables
from pgregent.comparison.client import warn_of_differences
from pgregent.core.errors import Refused, Unavailable
from pgregent.messages.status import Status
from pgregent.rolling.procedure import Change, roll
from pgregent.rolling.restart import restart_member
from pgregent.upgrade.client.checks import Plan
from pgregent.upgrade.messages import UseBinDir

_TIMEOUT_S = 86400.0
_START_S = 600.0


def warn_of_switchover(target: Target, bin_dir: str, plan: Plan) -> None:
    """Say which rows the update will lose, and which settings will change, if it switches over."""
    statuses = poll_agents_or_fail(target)
    if statuses.primary in plan.members and statuses.judged["candidates"]:
        advice = (
            "To keep their rows, use `pgregent restart` instead, which does not switch over. "
            f"If the members do not run from {bin_dir} yet, first set postgresql.bin_dir in their "
            "files, and restart their agents with SIGUSR1."
        )
        warn_of_unlogged_tables(target, statuses, advice)
        warn_of_differences(target, statuses)


def run(target: Target, bin_dir: str, plan: Plan, terminate: bool) -> None:
    """Update the members of `plan`. Raises Refused if no member was stopped, and Unavailable."""

    def update(target: Target, name: str, statuses: Statuses) -> bool:
        status = require_status(name, statuses.by_node.get(name))
        ask_agent(target, name, UseBinDir(bin_dir=bin_dir, started_at=status["started_at"]))
        try:
            if name == statuses.primary and status["candidates"]:
                # Its PostgreSQL comes back as a standby, from the new directory.
                switch_over(target, status, "", "switched over", terminate=terminate)
            else:
                restart_member(target, name, status, _TIMEOUT_S, terminate=terminate)
        except Refused as refused:  # The member's directory has been changed already.
            raise Unavailable(f"member {name}", str(refused), refused.code) from None
        _require_version(target, name, status, plan.version)
        return True

    change = Change(
        name="upgrade",
        apply=update,
        how_to_continue=lambda _: "correct that, then run the command again",
        has_new_programs=True,
        switches_over=True,
    )
    roll(lambda: target, change, plan.members)
    say(f"{target.scope} runs PostgreSQL {plan.version}")


def _require_version(target: Target, name: str, before: Status, version: str) -> None:
    """Wait until the member has a new server. Raises Unavailable unless that has the version."""
    major, minor = map(int, version.split("."))
    old = (None, before["processes"]["postmaster"])
    for status in Operation(target, name, _START_S):
        if status["state"] == "running" and status["processes"]["postmaster"] not in old:
            break
    found = require_status(name, poll_agents_or_fail(target).by_node.get(name))["server_version"]
    if found != major * 10000 + minor:
        raise Unavailable(f"member {name}", f"runs version {found} instead of {version}")
