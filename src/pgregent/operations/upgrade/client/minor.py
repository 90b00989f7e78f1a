"""A minor update: a rolling restart of the standbys, and one switchover. A primary whose unlogged
tables have rows is restarted too."""

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.follow import Timeouts, Watch
from pgregent.operations.client.members import require_status
from pgregent.operations.client.output import Steps, say, warn
from pgregent.operations.client.running_work import warn_of_running_work
from pgregent.operations.client.switchover import switch_over_if_harmless
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.client.unlogged import endangered_tables
from pgregent.operations.comparison.client import warn_of_differences
from pgregent.operations.rolling.procedure import RollingChange, roll
from pgregent.operations.rolling.restart import restart_member
from pgregent.operations.upgrade.client.checks import UpgradePlan
from pgregent.operations.upgrade.messages import UseBinDir

_TIMEOUT_S = 86400.0
_START_S = 600.0


def announce(target: Target, plan: UpgradePlan) -> None:
    """Say which work the update will abort, and what it will do with the primary."""
    statuses = poll_agents_or_fail(target)
    warn_of_running_work(target, statuses, plan.members)
    if statuses.primary in plan.members and statuses.judged.candidates:
        if tables := endangered_tables(target, statuses):
            warn(f"Note: {tables}\nSo it will be restarted in place, and writes wait meanwhile.")
        else:
            warn_of_differences(target, statuses)


def run(target: Target, bin_dir: str, plan: UpgradePlan, terminate: bool) -> None:
    """Update the members of `plan`. Raises Refused if no member was stopped, and Unavailable."""

    def update(target: Target, name: str, statuses: Statuses) -> bool:
        status = require_status(name, statuses.by_node.get(name))
        target.ask(name, UseBinDir(bin_dir=bin_dir, started_at=status.started_at))
        try:
            may_switch = name == statuses.primary and status.candidates
            # After a switchover, its PostgreSQL comes back as a standby, from the new directory.
            if not (may_switch and switch_over_if_harmless(target, statuses, terminate=terminate)):
                restart_member(target, name, status, _TIMEOUT_S, terminate=terminate)
        except Refused as refused:  # The member's directory has been changed already.
            raise Unavailable(f"member {name}", str(refused), refused.code) from None
        _require_version(target, name, status, plan.version)
        return True

    change = RollingChange(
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
    old = (None, before.processes.postmaster)
    steps = Steps()
    for status in Watch(target, name, steps, Timeouts(idle=_START_S)).answers():
        if status.state == "running" and status.processes.postmaster not in old:
            break
        steps.show(status.own.why)
    found = require_status(name, poll_agents_or_fail(target).by_node.get(name)).server_version
    if found != major * 10000 + minor:
        raise Unavailable(f"member {name}", f"runs version {found} instead of {version}")
