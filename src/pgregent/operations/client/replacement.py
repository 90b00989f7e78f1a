"""Checks that an agent of this release may replace a member's agent, while that one still runs.

The new agent cannot refuse instead: without an agent, the guard stops a primary after its lease.
"""

import asyncio
from pathlib import Path

from pgregent.common.client.statuses import fetch_statuses
from pgregent.core.errors import Refused
from pgregent.member.server.process.guard_client import Guard, is_guard_running
from pgregent.operations.client.target import Target


def check_replacement(target: Target, state_dir: Path) -> list[str]:
    """Raise Refused if any running agent of the cluster is too old for this release, or the guard
    of `state_dir` is. Return the members whose agents do not answer, and so were not checked.

    Raises Unavailable if the guard does not respond.
    """
    statuses = asyncio.run(fetch_statuses(target.agents, target.tls))
    obstacles = [why for _, why in sorted(statuses.unsupported.items())]
    if is_guard_running(state_dir) and (why := asyncio.run(_why_guard_is_unsupported(state_dir))):
        obstacles.append(why)
    if obstacles:
        steps = "see docs/operations.md#if-the-upgrade-is-refused"
        lines = ("this release cannot replace the agent yet:", *obstacles, steps)
        raise Refused("\n  ".join(lines), "old_release")
    return statuses.unreachable


async def _why_guard_is_unsupported(state_dir: Path) -> str:
    """The guard accepts several connections, so this one does not disturb the running agent."""
    guard = await Guard.connect(state_dir)
    await guard.close()
    return guard.why_unsupported
