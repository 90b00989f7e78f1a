"""The option --scheduled of `pgregent restart` and `switchover`, and its requests."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

import click

from pgregent.cli.options import confirm
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import (
    PlannedSwitchover,
    ScheduleRestart,
    ScheduleSwitchover,
)
from pgregent.common.messages.situation import Situation
from pgregent.common.utilities.typed_times import parse_time
from pgregent.core.errors import Refused
from pgregent.operations.client.members import require_status, with_roles
from pgregent.operations.client.target import Target


def scheduled_option(action: str) -> Any:
    """Return the option --scheduled for this action."""
    return click.option(
        "--scheduled",
        metavar="TIME",
        help=f"Time of the {action}, such as 2030-01-01T03:00; local time unless an offset or a "
        "zone such as Europe/Berlin follows [default: now].",
    )


terminate_option = click.option(
    "--terminate",
    is_flag=True,
    help="End the sessions that keep a pooler from pausing, instead of giving up.",
)


def parse_scheduled(scheduled: str | None, terminate: bool) -> datetime | None:
    """Parse --scheduled; None means now. A time without a zone is local time. Raises Refused."""
    if not scheduled or scheduled.strip().lower() == "now":
        return None
    otherwise = "now, a local time as in 2030-01-01T03:00"
    at = parse_time(scheduled, "--scheduled", otherwise=otherwise, may_be_local=True)
    if terminate:
        raise Refused("--terminate cannot be used with --scheduled: omit one of them")
    return at


def schedule_restarts(
    target: Target,
    statuses: Statuses,
    members: Sequence[str],
    at: datetime,
    conditions: Mapping[str, object],
    *,
    force: bool,
) -> None:
    """Schedule a restart on each member, to run if `conditions` hold at that time. Raises Refused,
    Unavailable."""
    when = at.isoformat()
    for name in members:
        status = statuses.by_node.get(name)
        if not force and status and (other := status.scheduled_restart):
            why = f"another restart is scheduled for {other['schedule']}; --force replaces it"
            raise Refused(f"{name}: {why}", "already_scheduled")
    confirm(f"{target.scope}: restart {with_roles(members, statuses)} at {when}?", force)
    for name in members:
        status = require_status(name, statuses.by_node.get(name))
        request = ScheduleRestart(
            started_at=status.started_at,
            schedules=status.schedules,
            asked={**conditions, "schedule": when},
            confirmed=Situation.of(statuses.judged, name),
        )
        target.ask(name, request)
        click.echo(f"{name}: restart scheduled for {when}")


def schedule_switchover(
    target: Target,
    statuses: Statuses,
    at: datetime,
    candidate: str,
    site: str,
    *,
    empties_unlogged: bool,
) -> None:
    """Schedule a switchover on the primary. Raises Refused, Unavailable."""
    when = at.isoformat()
    primary = str(statuses.primary or statuses.standby_leader)
    status = require_status(primary, statuses.by_node.get(primary))
    request = ScheduleSwitchover(
        started_at=status.started_at,
        schedules=status.schedules,
        asked=PlannedSwitchover(
            leader=primary,
            candidate=candidate,
            site=site,
            scheduled_at=when,
            empty_unlogged_tables=empties_unlogged,
        ),
    )
    target.ask(primary, request)
    click.echo(f"{target.scope}: switchover scheduled for {when}")
