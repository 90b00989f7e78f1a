"""Restarts PostgreSQL at the time for which the operator has scheduled it.

As with Patroni, an agent that ends forgets the schedule, and any other restart cancels it.
"""

import asyncio
import logging
from collections.abc import Callable

from pgregent.api.node import Node
from pgregent.api.restart_conditions import conditions
from pgregent.api.schedule import STALE_S, seconds_since
from pgregent.core.events import Event, Restart

LOOK_EVERY = 0.1

log = logging.getLogger("pgregent")


async def keep_restart_schedule(node: Node, post: Callable[[Event], None]) -> None:
    """Until cancelled, have the core restart PostgreSQL when that is due."""
    while True:
        if is_due(node):
            post(Restart())
        await asyncio.sleep(LOOK_EVERY)


def is_due(node: Node) -> bool:
    """Whether the scheduled restart has to begin now. Removes one that is over, begun or not."""
    scheduled, started_at = node.scheduled_restart, node.state.postgres.started_at
    if scheduled is None:
        return False
    at = scheduled.at.isoformat()
    if started_at and scheduled.server_started_at not in (0.0, started_at):
        node.scheduled_restart = None
        log.info("the restart scheduled for %s is cancelled: PostgreSQL was started since", at)
        return False
    late = seconds_since(scheduled.at)
    if late < 0 or node.state.settings.paused:
        return False
    node.scheduled_restart = None
    if late > STALE_S:
        log.warning("the restart scheduled for %s is dropped: it is %.0f s late", at, late)
    elif not conditions(scheduled.asked).hold(node):
        log.info("the restart scheduled for %s is dropped: its conditions do not hold", at)
    else:
        log.info("the restart scheduled for %s begins", at)
        return True
    return False
