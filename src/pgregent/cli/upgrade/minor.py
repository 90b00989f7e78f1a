"""A minor update: a rolling restart of the standbys, and one switchover."""

from collections.abc import Mapping
from typing import Any

import click

from pgregent.api.signing import BIN_DIR
from pgregent.cli.agent_requests import call_agent, find_member, follow_operation, require_status
from pgregent.cli.restart import restart_member
from pgregent.cli.switchover import switch_over
from pgregent.cli.target import Target, poll_agents_or_fail
from pgregent.cli.upgrade.checks import Plan
from pgregent.core.errors import Unavailable

_TIMEOUT_S = 86400.0
_REJOIN_S = 600.0


def run(target: Target, bin_dir: str, plan: Plan, terminate: bool) -> None:
    """Update the members of `plan`. Whichever is the primary at the time comes last."""
    waiting = list(plan.members)
    while waiting:
        statuses = poll_agents_or_fail(target)
        leader = statuses.primary or statuses.standby_leader
        name = min(waiting, key=lambda one: one == leader)
        status = require_status(name, statuses.by_node.get(name))
        call_agent(target, name, BIN_DIR, {"bin_dir": bin_dir, "started_at": status["started_at"]})
        if name == statuses.primary and status["candidates"]:
            # Its PostgreSQL comes back as a standby, from the new directory.
            switch_over(target, status, "", "switched over", terminate=terminate)
        else:
            restart_member(target, name, status, _TIMEOUT_S, terminate=terminate)
        _wait_until_rejoined(target, name, status, plan.version)
        waiting.remove(name)
    click.echo(f"{target.scope} runs PostgreSQL {plan.version}")


def _wait_until_rejoined(
    target: Target, name: str, before: Mapping[str, Any], version: str
) -> None:
    """Wait until the member runs the new version, and the cluster can spare the next one."""
    major, minor = map(int, version.split("."))
    streamed = find_member(before, name)["state"] == "streaming" or before["primary"] == name
    counted = _is_in_sync_set(before, name)

    def has_rejoined(status: Mapping[str, Any]) -> bool:
        is_new = status["processes"]["postmaster"] not in (None, before["processes"]["postmaster"])
        if not is_new or status["state"] != "running":
            return False
        if status["primary"] == name:
            return bool(status["serving"])
        streams = find_member(status, name)["state"] == "streaming" or not streamed
        settled = len(status["register"]["rules"]) <= 1
        return streams and settled and (_is_in_sync_set(status, name) or not counted)

    follow_operation(target, name, has_rejoined, _REJOIN_S)
    found = require_status(name, poll_agents_or_fail(target).by_node.get(name))["server_version"]
    if found != major * 10000 + minor:
        raise Unavailable(f"member {name}", f"runs version {found} instead of {version}")


def _is_in_sync_set(status: Mapping[str, Any], name: str) -> bool:
    rules = status["register"]["rules"]
    return bool(rules) and any(member["name"] == name for member in rules[-1]["members"])
