"""`pgregent upgrade --keep` and `--rollback`: the way back to the old version."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime

from pgregent.common.messages.progress import Operation
from pgregent.common.messages.status import UpgradeStatus
from pgregent.core.errors import Refused
from pgregent.core.types.operation_kinds import ROLLBACK
from pgregent.core.types.register import ANALYZING, UPGRADED
from pgregent.operations.client.follow import Timeouts, follow
from pgregent.operations.client.members import require_member, require_status
from pgregent.operations.client.output import Steps, say
from pgregent.operations.client.target import Target, poll_agents_or_fail
from pgregent.operations.upgrade.client import major
from pgregent.operations.upgrade.messages import CheckKeptMember, RollBackMajorUpgrade

_TIMEOUT_S = 86400.0
"""The agent gives up earlier, after primary_start_timeout."""


def check_kept(target: Target, name: str) -> list[str]:
    """Return what the operator has to know about keeping this member. Raises Refused."""
    statuses = poll_agents_or_fail(target)
    require_member("--keep", name, statuses)
    if statuses.primary is None:
        raise Refused("--keep: there is no primary: see `pgregent why`", "no_primary")
    target.ask(statuses.primary, CheckKeptMember(id=0, keep=name))
    notes = [f"{name} stays stopped until --finish; then it needs room for a clone"]
    if len(statuses.by_node) == 2:
        notes.append("until then there is no standby: new commits are on one disk only")
    sites = [list(site.members) for site in statuses.judged.sites.values()]
    if len(sites) == 2 and [name] in sites:
        notes.append("until then all running members are in one site, and so are new commits")
    return notes


def run(target: Target, confirm: Callable[[str], None]) -> None:
    """Say which commits are given up, ask, and make the kept member the primary."""
    statuses = poll_agents_or_fail(target)
    upgrade = statuses.judged.upgrade
    if upgrade and upgrade.pending:
        raise Refused(
            "the upgrade is not committed yet: `pgregent upgrade --abort` loses nothing",
            "upgrade_in_progress",
        )
    if not upgrade or not upgrade.kept or upgrade.phase not in (ANALYZING, UPGRADED):
        raise Refused(
            "nothing to roll back: no member keeps the old version, as it does between "
            "`upgrade --keep MEMBER` and `--finish`",
            "no_kept_member",
        )
    name = upgrade.kept
    before = require_status(name, statuses.by_node.get(name))
    heard = {member.name for member in before.members if member.state != "not answering"}
    if unheard := sorted(n for n, s in statuses.by_node.items() if s and n not in heard):
        raise Refused(
            f"{name} gets no heartbeats from {', '.join(unheard)}, so both versions could accept "
            "writes: repair the network, or stop the agents there"
        )
    _print_loss(name, upgrade, statuses.unreachable)
    confirm(f"{target.scope}: give up these commits, and go back to the old version?")
    started = target.ask(name, RollBackMajorUpgrade(id=upgrade.id))
    rollback = replace(Operation.of(ROLLBACK, before), id=started.id)
    follow(target, rollback, Steps(), Timeouts(idle=_TIMEOUT_S))
    major.show(target)


def _print_loss(name: str, upgrade: UpgradeStatus, unreachable: Sequence[str]) -> None:
    since = datetime.fromtimestamp(upgrade.committed_at, UTC)
    lines = [
        f"A rollback gives up EVERY COMMIT SINCE {since:%Y-%m-%d %H:%M:%S} UTC, when PostgreSQL "
        f"{upgrade.major} took over, and the rows of unlogged tables.",
        f"  - {name} becomes the primary, with all earlier commits",
        "  - the other members set their data aside, and are cloned",
        "  - logical consumers have received commits that are given up, and may skip new ones: "
        "resynchronize them",
        "  - subscriptions in this cluster do not get those changes again: resynchronize them",
        "  - until a standby is cloned, new commits are on one server; with "
        "synchronous_mode_strict, they wait instead, unless strict_after_first_standby is set",
        "  - the other hosts need the old version's programs",
    ]
    if unreachable:
        lines.append(
            f"  - no answer from {', '.join(unreachable)}: stop PostgreSQL there first, or it may "
            "go on accepting writes, which are lost too"
        )
    say("\n".join(lines))
