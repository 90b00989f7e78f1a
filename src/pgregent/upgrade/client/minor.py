"""A minor update: a rolling restart of the standbys, and one switchover."""

from pgregent.api.client import Statuses
from pgregent.client.agent_requests import ask_agent
from pgregent.client.follow import Operation, require_commits
from pgregent.client.members import find_member, require_register, require_status, state_message
from pgregent.client.output import say
from pgregent.client.restart import restart_member
from pgregent.client.switchover import switch_over
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.client.unlogged import warn_of_unlogged_tables
from pgregent.core.errors import Refused, Unavailable
from pgregent.messages.status import MemberStatus, Status
from pgregent.upgrade.client.checks import Plan
from pgregent.upgrade.messages import (
    UseBinDir,
)
from pgregent.utilities.wal_names import parse_lsn

_TIMEOUT_S = 86400.0
_REJOIN_S = 600.0


def warn_of_switchover(target: Target, bin_dir: str, plan: Plan) -> None:
    """Say which rows the update will lose, if it switches over."""
    statuses = poll_agents_or_fail(target)
    if statuses.primary in plan.members and statuses.judged["candidates"]:
        advice = (
            "To keep their rows, use `pgregent restart` instead, which does not switch over. "
            f"If the members do not run from {bin_dir} yet, first set postgresql.bin_dir in their "
            "files, and restart their agents with SIGUSR1."
        )
        warn_of_unlogged_tables(target, statuses, advice)


def run(target: Target, bin_dir: str, plan: Plan, terminate: bool) -> None:
    """Update the members of `plan`. Whichever is the primary at the time comes last."""
    waiting = list(plan.members)
    counted = _sync_set(poll_agents_or_fail(target).judged)
    try:
        while waiting:
            statuses = poll_agents_or_fail(target)
            leader = statuses.primary or statuses.standby_leader
            name = min(waiting, key=lambda one: one == leader)
            _require_others(statuses, name, counted)
            _update(target, name, statuses, bin_dir, terminate)
            before = require_status(name, statuses.by_node[name])
            _wait_until_rejoined(target, name, before, plan.version, len(counted))
            waiting.remove(name)
    except (Refused, Unavailable) as error:
        todo = f"run the command again for {', '.join(waiting)}"
        raise Unavailable("upgrade", f"incomplete: {error}; {todo}") from None
    require_commits(target, "the members are updated")
    say(f"{target.scope} runs PostgreSQL {plan.version}")


def _require_others(statuses: Statuses, name: str, counted: set[str]) -> None:
    """Raise Refused unless all other members run, and those of the sync set still stream."""
    for other in sorted(statuses.by_node.keys() - {name, statuses.primary}):
        status = require_status(other, statuses.by_node[other])
        lags = other in counted and find_member(status, other)["state"] != "streaming"
        if status["state"] != "running" or (lags and other in status["candidates"]):
            raise Refused(f"{name} cannot be spared, because of {other}: {state_message(status)}")


def _update(target: Target, name: str, statuses: Statuses, bin_dir: str, terminate: bool) -> None:
    status = require_status(name, statuses.by_node.get(name))
    ask_agent(target, name, UseBinDir(bin_dir=bin_dir, started_at=status["started_at"]))
    if name == statuses.primary and status["candidates"]:
        # Its PostgreSQL comes back as a standby, from the new directory.
        switch_over(target, status, "", "switched over", terminate=terminate)
    else:
        restart_member(target, name, status, _TIMEOUT_S, terminate=terminate)


def _wait_until_rejoined(
    target: Target, name: str, before: Status, version: str, first_size: int
) -> None:
    """Wait until the member runs the new version, and the cluster can spare the next one.

    A member of the sync set must return to that set, unless another standby keeps its place, as
    sites, priorities and cascading can require. Then the member must have caught up, and the set
    must be as large as before this restart, or as at the start of the update (`first_size`)."""
    major, minor = map(int, version.split("."))
    own = find_member(before, name)
    tags = before["tags"]
    # A delayed standby streams only after its delay. Neither commits nor a failover need it.
    needed = own["role"] == "quorum_standby" or name in before["candidates"]
    was_primary = before["primary"] == name and not tags.get("nostream")
    streamed = was_primary or (needed and own["state"] == "streaming")
    counted = needed and name in _sync_set(before)
    size = min(first_size, len(_sync_set(before)))
    catch_up_to: int | None = None

    def has_caught_up(member: MemberStatus) -> bool:
        """Whether the member has the WAL that the primary had at the first call. The lag itself
        may never be zero on a busy cluster."""
        nonlocal catch_up_to
        if member["receive_lsn"] is None or member["receive_lag"] is None:
            return False
        received = parse_lsn(member["receive_lsn"])
        catch_up_to = catch_up_to or received + member["receive_lag"]
        return received >= catch_up_to

    def has_rejoined(status: Status) -> bool:
        is_new = status["processes"]["postmaster"] not in (None, before["processes"]["postmaster"])
        if not is_new or status["state"] != "running":
            return False
        if status["primary"] == name:
            return bool(status["serving"])
        member = find_member(status, name)
        members = _sync_set(status)
        if (streamed and member["state"] != "streaming") or len(
            require_register(status)["rules"]
        ) > 1:
            return False
        return not counted or name in members or (len(members) >= size and has_caught_up(member))

    next(filter(has_rejoined, Operation(target, name, _REJOIN_S)))
    found = require_status(name, poll_agents_or_fail(target).by_node.get(name))["server_version"]
    if found != major * 10000 + minor:
        raise Unavailable(f"member {name}", f"runs version {found} instead of {version}")


def _sync_set(status: Status) -> set[str]:
    return {
        member["name"]
        for rule in require_register(status)["rules"][-1:]
        for member in rule["members"]
    }
