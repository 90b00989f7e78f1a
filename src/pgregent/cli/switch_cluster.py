"""`pgregent switch-cluster`: a planned switch from the upstream cluster to this standby cluster."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import accept_option, confirm, force_option
from pgregent.cli.target import cluster_argument, target_options
from pgregent.core.errors import Refused
from pgregent.member.health.obstacles import describe
from pgregent.operations.client.output import listed, say, warn
from pgregent.operations.client.target import Target
from pgregent.operations.standby_cluster.switch.check import find_obstacles
from pgregent.operations.standby_cluster.switch.decisions.obstacles import LOGICAL_SLOTS, SWITCH
from pgregent.operations.standby_cluster.switch.decisions.steps import (
    CANCEL,
    Step,
    next_cancelling_step,
    upstream_accepts_writes,
)
from pgregent.operations.standby_cluster.switch.procedure import Switch
from pgregent.operations.standby_cluster.switch.survey import Sites, Survey

_STOP_IT = """\
The upstream has no agents, so stop it yourself now, cleanly and permanently:
  1. Keep it from starting again, as with `systemctl mask`. Stop its standbys, and pause a manager
     such as Patroni.
  2. Stop it in the fast mode, as with `pg_ctl stop` or `systemctl stop`. Leave its host running."""


@click.command(
    "switch-cluster",
    cls=Command,
    examples={
        "On the standby cluster, check whether a switch would work.": (
            "pgregent switch-cluster --check"
        ),
        "Move production to this cluster.": "pgregent switch-cluster",
    },
)
@target_options
@cluster_argument
@click.option("--check", is_flag=True, help="Only check both sites, and change nothing.")
@click.option("--cancel", is_flag=True, help="End an unfinished switch, and reopen the first site.")
@click.option(
    "--upstream",
    metavar="FILE|DIR",
    help="A configuration file of the upstream cluster, or its directory of `up` [default: ask "
    "standby_cluster.host at this cluster's REST port].",
)
@accept_option(SWITCH, "Switch")
@force_option
def command(
    target: Target,
    *,
    check: bool,
    cancel: bool,
    upstream: str | None,
    accepted: tuple[str, ...],
    force: bool,
) -> None:
    """Switch from the upstream cluster to this standby cluster, without data loss.

    The command checks both sites, stops the upstream's writes, proves that the last commit has
    arrived, and promotes this cluster. Gates and the archive follow, and the first site becomes the
    standby cluster. To switch back, run the command there.

    If the command is interrupted, repeat it. Until the promotion is requested, --cancel reopens the
    first site instead.

    If the upstream has no agents, the command asks you to stop it, and waits for that.
    """
    if check and cancel:
        raise Refused("--check and --cancel exclude each other; omit one")
    if not target.has_secret:
        raise Refused(
            f"{target.origin}: a switch needs signed requests; use a member's file", "no_key"
        )
    sites = Sites(target, upstream)
    if cancel:
        _cancel(sites)
        return
    survey = sites.survey_for_switch()
    if upstream_accepts_writes(survey.situation):
        _require_no_obstacle(survey, accepted)
        if check:
            say("Nothing prevents the switch.")
            return
        source = survey.old.site.leader if survey.old else survey.new.site.section["host"]
        confirm(f"Stop the writes on {source}, and promote {survey.new.site.leader}?", force)
        if survey.old is None:
            say(_STOP_IT)
    elif check:
        raise Refused(
            f"a switch has begun; finish it with `pgregent switch-cluster`, or run {CANCEL}",
            "switch_unfinished",
        )
    done = Switch(sites, may_lose_slots=LOGICAL_SLOTS in accepted).finish(survey)
    say(f"Successfully switched to this cluster: {done.new.site.leader} is the primary.")
    record = survey.new.site.record
    if survey.old is None and not (record and record.has_upstream_agents):
        say("Point the applications here. Never start the former upstream again as it is.")


def _require_no_obstacle(survey: Survey, accepted: tuple[str, ...]) -> None:
    say("Checking both sites")
    found = find_obstacles(survey)
    blocking = SWITCH.blocking(found, accepted)
    for one in found:
        if one not in blocking:
            warn(f"warning: {describe(one)}")
    if left := [SWITCH.explain(one) for one in blocking]:
        raise Refused(listed("cannot switch, and nothing was changed:", left), "switch_refused")


def _cancel(sites: Sites) -> None:
    survey = sites.survey_for_cancelling()
    if next_cancelling_step(survey.situation) is Step.DONE:
        raise Refused("there is no unfinished switch to this cluster", "no_change")
    old = Switch(sites).cancel().old
    if old is None:
        say("The switch is cancelled. If you have stopped the upstream, start it again.")
    else:
        say(f"The switch is cancelled. On the first site, {old.site.status.why}")
