"""`pgregent dcs`: recover from the loss of the DCS's data, or of most of its servers."""

import click

from pgregent.cli.help_text import Group
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.quorum import satisfies_all
from pgregent.operations.client.lost_register import (
    PrimarySearch,
    describe_refusals,
    recreate_register,
)
from pgregent.operations.client.members import require_member, require_register
from pgregent.operations.client.output import Steps
from pgregent.operations.client.succession import Succession, longest_lease
from pgregent.operations.client.target import Target, poll_agents_or_fail
lazy from pgregent.setup.hosts.dcs_rebuild import Ensemble
lazy from pgregent.setup.hosts.step import Step


@click.group("dcs", cls=Group)
def command() -> None:
    """Repair the cluster's state in the DCS."""


@command.command(
    "rebuild",
    examples={"Start a new DCS on the one host that is left, as root.": "pgregent dcs rebuild"},
)
@force_option
def rebuild(force: bool) -> None:
    """Start a new DCS on this host, after most of its servers were lost permanently.

    Run it as root on one host that has the etcd or ZooKeeper server of `pgregent install`. It
    refuses while any other server runs, or any agent reaches the DCS. It keeps the server's data,
    and starts the server empty and alone. The agents then restore their keys; PostgreSQL keeps
    running. Exit code 1 if they wait for missing members: see `pgregent dcs restore`.

    The lost servers must stay off, or they would form a second DCS. Bring each back with `pgregent
    dcs rejoin`, or install a new host in its place.
    """
    ensemble = Ensemble.installed()
    lost = " and ".join(server.address for server in ensemble.others)
    _run(ensemble.plan_rebuild(), f"Will the DCS servers on {lost} stay off? Rebuild?", force)
    click.echo("waiting for the agents to restore their keys")
    if why := ensemble.wait_for_agents():
        remedy = "If members are lost permanently, too, run `pgregent dcs restore`"
        raise Unavailable(
            "dcs", f"it runs again, but the cluster's state is not back: {why}. {remedy}"
        )
    click.echo(f"Successfully rebuilt the DCS, with one server. Next, bring back those on {lost}")


@command.command(
    "rejoin", examples={"Bring this host's DCS server back, as root.": "pgregent dcs rejoin"}
)
@force_option
def rejoin(force: bool) -> None:
    """Make this host's DCS server join the others again.

    Run it as root, on one host at a time: after `pgregent dcs rebuild`, or if the server's data is
    damaged. It sets that data aside, and the server copies the others'.

    With ZooKeeper, also run it on the host of `dcs rebuild`, after the first of the other hosts.
    There it keeps the data.
    """
    ensemble = Ensemble.installed()
    _run(ensemble.plan_rejoin(), "Make these changes?", force)
    click.echo(f"Done. {ensemble.describe()}")


def _run(steps: list[Step], question: str, force: bool) -> None:
    click.echo("\n".join(f"  {step.text}" for step in steps))
    confirm(question, force)
    progress = Steps()
    for step in steps:
        step.run()
        click.echo(f"{progress.seconds:5.1f} s  done: {step.text}")


@command.command(
    "restore",
    examples={
        "Show what the agents wait for, and what could be lost.": "pgregent dcs restore",
        "Get a primary, after you have isolated the unreachable members.": (
            "pgregent dcs restore --accept-loss"
        ),
    },
)
@target_options
@click.option(
    "--member",
    metavar="NAME",
    help="Restore from this member's copy of the register [default: the most recent copy].",
)
@click.option(
    "--accept-loss", is_flag=True, help="Restore and get a primary, even if commits may be lost."
)
def restore(target: Target, member: str | None, accept_loss: bool) -> None:
    """Restore the cluster's state after the DCS has lost its data.

    Every member keeps a copy of the register, the DCS key that names the primary. The agents
    restore it automatically if that cannot lose a commit. Otherwise they report what they are
    waiting for, and this command shows what could be lost and who would become the primary. It
    changes nothing without --accept-loss, or while a member seems to have a restored backup.

    With --accept-loss, the command restores the register, and waits until a primary accepts writes.
    If neither the old primary nor an election can provide one, it promotes the eligible member with
    the most WAL. Stop or isolate the unreachable members first: an old primary that is still
    running keeps acknowledging commits (split brain), and those are lost too.
    """
    statuses = poll_agents_or_fail(target)
    chosen = member or statuses.best_name or ""
    require_member("--member", chosen, statuses)
    status = statuses.by_node[chosen]
    register = status.register if status else None
    if status is None or register is None:
        raise Refused(f"{chosen} has no saved cluster state; choose another member with --member")
    if not status.dcs.lost:
        raise Refused(
            f"nothing to restore: {chosen} has detected no data loss in the DCS",
            "nothing_to_restore",
        )
    _refuse_to_undo_restore(statuses)
    cluster = Succession.of(statuses, status)
    unreachable = _unreachable_members(status, statuses)
    _print_possible_loss(chosen, status, cluster, unreachable)
    if cluster.register.term:
        _print_next_primary(status, cluster, unreachable)
    if not accept_loss:
        raise Refused(
            "nothing was changed; if you accept any loss named above, add --accept-loss",
            "loss_not_accepted",
        )
    steps = Steps()
    recreate_register(target, chosen, register.seq, steps)
    restored = PrimarySearch(target, unreachable, steps).run().register
    role = "the standby leader" if restored.is_standby_cluster else "the primary and accepts writes"
    click.echo(
        f"Successfully restored after {steps.seconds:.1f} s: {restored.primary.name} is {role}"
    )


def _refuse_to_undo_restore(statuses: Statuses) -> None:
    """Raise Refused if a member has a restored backup, which the old register would discard."""
    for status in filter(None, statuses.by_node.values()):
        verdict = status.verdict
        if verdict.code == "restored_data":
            why = f"nothing was changed: {verdict.reason}; {verdict.remedy}"
            raise Refused(why, verdict.code)


def _unreachable_members(status: Status, statuses: Statuses) -> list[str]:
    """Return the members that do not answer, including those named only in this copy of the
    register, whose addresses were lost with the DCS."""
    register = require_register(status)
    named = {register.primary.name, *(m.name for m in status.members)}
    for rule in register.sync_sets:
        named |= {m.name for m in (rule.primary, *rule.members)}
    answering = {name for name, status in statuses.by_node.items() if status is not None}
    return sorted((named | statuses.by_node.keys()) - answering)


def _print_possible_loss(
    chosen: str, status: Status, cluster: Succession, unreachable: list[str]
) -> None:
    register = require_register(status)
    primary = register.primary.name
    click.echo(f"cluster state saved on {chosen}: term {register.term}, primary {primary}")
    click.echo(f"the agents have not restored it automatically: {status.dcs.lost}")
    if unreachable:
        names = " or ".join(unreachable)
        click.echo(
            f"possible data loss: commits that exist only on {names}, made in a later term or "
            f"without a synchronous standby; bring {names} back if you can, and otherwise first "
            f"make sure that {names} is stopped"
        )
    elif cluster.register.term and not satisfies_all(cluster.register, cluster.voters):
        click.echo(
            "possible data loss: all known members answer, but some seem to lack their data; "
            "first check that their disks are mounted"
        )
    else:
        click.echo("all known members answer: no commit that they acknowledged can be lost")


def _print_next_primary(status: Status, cluster: Succession, unreachable: list[str]) -> None:
    old = cluster.register.primary.name
    if old in unreachable:
        click.echo(
            f"the old primary {old} does not answer: it has to be stopped or isolated until there "
            "is a new one, or both would accept writes"
        )
    if cluster.has_old_primary:
        click.echo(f"{old} would remain the primary, unless its PostgreSQL cannot run")
        return
    if not cluster.candidates:
        click.echo(f"no member could be promoted now ({describe_refusals(cluster)})")
        return
    new = cluster.candidates[0]
    end = cluster.losses[new]
    how = "promoted" if cluster.needs_accepted_loss else "elected"
    if not cluster.needs_accepted_loss and (lease := longest_lease(status)):
        how = f"promoted after the lease of {old} (about {lease:.0f} s)"
    click.echo(
        f"{new} would be {how}: of the eligible members, it has the most WAL "
        f"({end.lsn} on timeline {end.timeline})"
    )
