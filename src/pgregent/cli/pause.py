"""`pgregent pause` and `resume`: turn maintenance mode on and off."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.target import cluster_argument, target_options
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.dynamic_config import read_stored, store_config
from pgregent.operations.client.follow import polls
from pgregent.operations.client.output import warn
from pgregent.operations.client.target import Target

_WAIT_S = 15.0
_LOOK_S = 3.0
_SERVICE_NOTE = (
    "note: stopping or restarting an agent's service still stops its PostgreSQL, and a primary "
    "switches over first\n"
    "note: to restart only the agent, send it SIGUSR1; see docs/commands.md#signals-to-an-agent"
)
_wait_option = click.option(
    "--wait", is_flag=True, help="Return only when all reachable members have applied the change."
)


@click.command(
    "pause",
    cls=Command,
    examples={"Turn off automatic failover before maintenance by hand.": "pgregent pause --wait"},
)
@target_options
@cluster_argument
@_wait_option
def pause(target: Target, wait: bool) -> None:
    """Turn off automatic failover (maintenance mode).

    Servers that you shut down stay down. Clients are not affected. A server that crashes is
    restarted in place. Replication continues, and switchover, restart and reinit still work. A
    primary that reaches neither the DCS nor its standbys is still suspended, because members that
    missed the pause could elect another primary.

    Unlike in Patroni, stopping or restarting an agent's service during a pause stops its
    PostgreSQL, and a primary switches over first. To restart only the agent, send it SIGUSR1.
    """
    set_paused(target, True, wait)


@click.command(
    "resume", cls=Command, examples={"Turn automatic failover on again.": "pgregent resume --wait"}
)
@target_options
@cluster_argument
@_wait_option
def resume(target: Target, wait: bool) -> None:
    """End maintenance mode. Automatic failover resumes, and stopped servers are started."""
    set_paused(target, False, wait)


def set_paused(target: Target, paused: bool, wait: bool) -> None:
    """Pause or resume the cluster. A reachable member that does not apply the change is an error
    with `wait`, and otherwise a warning. Raises Refused, Unavailable."""

    stored = read_stored(target)
    if bool(stored.config.get("pause")) == paused:
        # These are Patroni's words, for which playbooks search.
        raise Refused(f"Cluster is {'already' if paused else 'not'} paused", "no_change")
    config = {k: v for k, v in stored.config.items() if k != "pause"}
    if paused:
        config["pause"] = True
    store_config(target, stored, config)
    _check_members(target, paused, wait)
    if paused:
        warn(_SERVICE_NOTE)
    click.echo(f"Success: cluster management is {'paused' if paused else 'resumed'}")


def _check_members(target: Target, paused: bool, wait: bool) -> None:
    late: list[str] = []
    silent: list[str] = []
    for statuses in polls(
        target, time_limit(_WAIT_S if wait else _LOOK_S), matters=lambda _: False
    ):
        silent = statuses.unreachable
        late = [
            f"{name} has not applied it: {own.dcs.why or 'see the log of its agent'}"
            for name, own in statuses.by_node.items()
            if own and own.paused != paused
        ]
        if statuses.best is None:
            late = ["no agent answers any more"]
        if not late:
            break
    for name in silent:
        warn(f"warning: {name} does not answer; it applies the change when its agent reads the DCS")
    if late:
        why = f"the change is stored, but {'; '.join(late)}"
        if wait:
            raise Unavailable("members", why, "timed_out")
        warn(f"warning: {why}")
