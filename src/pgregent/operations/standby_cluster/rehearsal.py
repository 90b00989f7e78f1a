"""Prepares and ends a rehearsal, through the agents. `isolation.py` is their part."""

from contextlib import suppress
from typing import Any

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import NO_PROMOTION, CheckIsolation
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import REHEARSING
from pgregent.core.types.register import REHEARSAL
from pgregent.operations.client.dynamic_config import StoredConfig, read_stored
from pgregent.operations.client.follow import remaining_problem, require_commits
from pgregent.operations.client.output import say
from pgregent.operations.client.target import Target
from pgregent.operations.standby_cluster import promotion
from pgregent.operations.standby_cluster.switch.decisions.situation import SwitchRecord

_ISOLATE_S = 30.0
_RETURN_S = 60.0


def is_announced(statuses: Statuses) -> bool:
    """Whether the register names a rehearsal, which may not have been promoted yet."""
    promoted = statuses.register and statuses.register.promotion
    return promoted is not None and promoted.kind == REHEARSAL


def await_isolation(target: Target) -> None:
    """Wait until no member can write to the archive, or run a subscription or a job. Raises
    Refused, Unavailable."""

    def why_not(statuses: Statuses) -> str:
        silent = [name for name, status in statuses.by_node.items() if status is None]
        for name in sorted(statuses.by_node.keys() - silent):
            try:
                found = target.ask(name, CheckIsolation())
            except Refused as error:
                why = f"{name} cannot confirm that it leaves production alone ({error})"
                raise Refused(why) from error
            except Unavailable as error:
                return str(error)
            if found.why_not:
                return f"{name}: {found.why_not}"
            if found.standbys_archive and silent:
                raise Refused(
                    f"archive_mode is always, so {silent[0]} might archive the rehearsal's WAL: "
                    "its agent does not answer; start it, or run `pgregent remove`"
                )
        return ""

    if why := remaining_problem(target, _ISOLATE_S, why_not):
        raise Unavailable("could not keep the rehearsal away from production", why)


def begin(target: Target) -> None:
    """Promote a standby cluster whose register announces a rehearsal. Raises Refused,
    Unavailable."""
    try:
        if SwitchRecord.stored_in(read_stored(target).config):
            # The other site may be about to follow this one, and would get the rehearsal's commits.
            raise Refused(
                "cannot rehearse during a switch; first finish or cancel it with `pgregent "
                "switch-cluster`",
                "switch_unfinished",
            )
        await_isolation(target)
    except BaseException:
        with suppress(Refused, Unavailable):  # `doctor` reports an announcement that stays.
            withdraw(target)
        raise
    promotion.promote(target, may_return=True)


def withdraw(target: Target) -> None:
    """Cancel a rehearsal before its promotion. Raises Refused, Unavailable."""
    promotion.record_kind(target, NO_PROMOTION)


def former_section(target: Target, stored: StoredConfig) -> dict[str, Any]:
    """Return the `standby_cluster` section that ends the rehearsal. Raises Refused."""
    section: dict[str, Any] = stored.config.get(promotion.FORMER_KEY) or {}
    if not section:
        raise Refused(f"the former upstream of {target.scope} is not recorded; use --host")
    if not section.get("host"):
        raise Refused(
            f"{target.scope} has followed only an archive, from which its members cannot be "
            "rewound; use --host and --restore-command, and remove `host` again afterwards"
        )
    return section


def await_return(target: Target) -> None:
    """Wait until each member that answers is rewound, and follows again. Raises Unavailable."""

    def why_not(statuses: Statuses) -> str:
        for name, status in sorted(statuses.by_node.items()):
            if status is not None:
                member = status.own
                follows = member.state in ("streaming", "in archive recovery")
                if not follows or _is_isolated(statuses, name):
                    return f"{name}: {member.why}"
        return ""

    if why := remaining_problem(target, _RETURN_S, why_not):
        raise Unavailable("members", f"the cluster is demoted, but {why}; see `pgregent why`")
    say(f"The rehearsal has ended, and {target.scope} follows its upstream again.")


def await_release(target: Target) -> None:
    """Wait until the primary of a replacement archives, and runs its subscriptions. Raises
    Unavailable."""

    def why_not(statuses: Statuses) -> str:
        name = statuses.judged.primary or ""
        is_isolated = _is_isolated(statuses, name)
        return f"{name} is still configured for the rehearsal" if is_isolated else ""

    if why := remaining_problem(target, _ISOLATE_S, why_not):
        raise Unavailable("members", f"the replacement is recorded, but {why}; see `pgregent why`")
    require_commits(target, "the replacement is recorded")


def _is_isolated(statuses: Statuses, name: str) -> bool:
    return any(one.kind == REHEARSING for one in statuses.problems.get(name, ()))
