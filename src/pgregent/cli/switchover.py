"""`pgregent switchover` and `failover`: another primary, followed step by step until it serves."""

import time
from typing import Any

import click

from pgregent.api.signing import SWITCHOVER
from pgregent.cli.operate import Steps, ask_agent, find_member
from pgregent.cli.options import confirm, force_option
from pgregent.cli.schedule import later, schedule_switchover, scheduled_option
from pgregent.cli.target import Target, ask, ask_or_fail, cluster_argument, target_options
from pgregent.core.errors import Refused, Unavailable

_TIMEOUT_S = 60.0
_POLL_S = 0.05


@click.command("switchover")
@target_options
@cluster_argument
@click.option(
    "--candidate",
    metavar="NAME",
    default="",
    help="The new primary [default: the best standby].",
)
@click.option("--leader", "--primary", metavar="NAME", help="Refuse unless this is the primary.")
@scheduled_option("switchover")
@force_option
def switchover(
    target: Target, *, candidate: str, leader: str | None, scheduled: str | None, force: bool
) -> None:
    """Make a standby the primary, as planned and without loss, now or at a later time.

    The primary makes a checkpoint and shuts down, and a standby that then has everything is
    promoted. The entry point holds new connections meanwhile. The old primary comes back as a
    standby. In a standby cluster another member becomes its leader, and PostgreSQL goes on.

    The best standby is the one with the highest failover_priority among those that keep up.

    With --scheduled, the switchover replaces one that was scheduled before. It is dropped if there
    is another primary by then, or if it is not possible.
    """
    at, statuses = later(scheduled), ask_or_fail(target)
    status = statuses.best or {}
    primary = status.get("primary") or status.get("standby_leader")
    if primary is None:
        raise Unavailable("primary", f"there is none now: {status.get('why')}")
    if leader not in (None, primary):
        raise Refused(f"--leader {leader}: the primary is {primary}")
    if candidate and candidate == primary:
        raise Refused(f"--candidate {candidate}: it is the primary already")
    to, when = candidate or "the best standby", "" if at is None else f" at {at.isoformat()}"
    confirm(f"{target.scope}: switch over from {primary} to {to}{when}?", force)
    if at is None:
        hand_over(target, status, candidate, "switched over")
    else:
        schedule_switchover(target, statuses, at, candidate)


@click.command("failover")
@target_options
@cluster_argument
@click.option(
    "--candidate",
    metavar="NAME",
    help="The new primary. The command asks for it if it is missing.",
)
@click.option("--accept-loss", is_flag=True, help="The candidate may lack commits.")
@force_option
def failover(target: Target, candidate: str | None, *, accept_loss: bool, force: bool) -> None:
    """Make a standby of your choice the primary.

    The candidate must have every acknowledged commit. If the primary has failed, you don't need
    this command: the cluster fails over by itself, or the command says why it can't.

    With --accept-loss the candidate may lack commits. Use it if the members that have all commits
    are gone for good. First stop these members, or cut them off: a primary that still runs unseen
    goes on acknowledging commits, which are lost, too. The command shows what would be lost, as far
    as that is known, before it asks.
    """
    if accept_loss:
        from pgregent.cli.accept_loss import accept_loss as make_primary

        make_primary(target, candidate, force)
        return
    status: Any = ask_or_fail(target).best or {}
    primary = status.get("primary") or status.get("standby_leader")
    register: dict[str, Any] = status.get("register") or {}
    if primary is None or register.get("electing"):
        why = f"{status.get('why')}; {status.get('succession')}"
        raise Unavailable("primary", f"there is none now; the members elect one: {why}")
    if candidate is None:
        if force:
            raise Refused("--candidate: missing; `pgregent switchover` chooses a standby itself")
        standbys = sorted({m["name"] for m in status.get("members") or ()} - {primary})
        candidate = str(click.prompt(f"Candidate ({', '.join(standbys)})"))
    if candidate == primary:
        raise Refused(f"--candidate {candidate}: it is the primary already")
    confirm(f"{target.scope}: fail over from {primary} to {candidate}?", force)
    hand_over(target, status, candidate, "failed over")


def hand_over(target: Target, status: Any, candidate: str, done: str) -> None:
    """Have the primary of `status` hand over to `candidate` ("": the best standby),
    and wait; `done` is as in "switched over". Raises Refused and Unavailable with the reason."""

    primary, term = str(status["primary"] or status["standby_leader"]), int(status["term"])
    steps = Steps()
    answer = ask_agent(target, primary, SWITCHOVER, {"term": term, "candidate": candidate})
    steps.say(f"requested of {primary}")
    ended = answer.get("switchovers_ended", 0)
    new = _wait_until_it_serves(target, primary, term, ended, steps)
    if candidate not in ("", new):
        raise Unavailable("candidate", f"{new} took over, instead of {candidate}")
    click.echo(f"Successfully {done} to {new!r} after {steps.seconds:.1f} s")


def _wait_until_it_serves(target: Target, primary: str, term: int, ended: int, steps: Steps) -> str:
    """The new primary, once it serves, or a standby cluster's new leader. `ended`: how many
    switchovers had ended before this one."""
    while steps.seconds < _TIMEOUT_S:
        statuses = ask(target)
        status: Any = statuses.best or {}
        of_primary: Any = statuses.by_node.get(primary) or {}
        now, serving = status.get("term", term), status.get("serving")
        if status.get("standby_leader") not in (None, primary):
            return str(status["standby_leader"])
        if now > term:
            new = str(status["primary"])
            steps.say(f"new primary: {new} for term {now}")
            if serving:
                steps.say(f"serves: {new}")
                return new
        elif not serving and not status.get("standby_leader"):
            steps.say(f"no writes: {_why(status, primary)}")
        elif of_primary.get("switchovers_ended", 0) > ended:
            why = of_primary["switchover_failure"]
            after = f"after {steps.seconds:.1f} s"
            raise Unavailable("switchover", f"{primary} is still the primary {after}: {why}")
        elif of_primary.get("switchover"):
            steps.say(f"begun: {_why(status, primary)}")
        time.sleep(_POLL_S)
    raise Unavailable("switchover", f"not over after {_TIMEOUT_S:.0f} s: {steps.last}")


def _why(status: Any, primary: str) -> str:
    return find_member(status, primary).get("why") or status.get("why") or "no agent answers"
