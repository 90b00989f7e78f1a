"""`pgregent install`: install a folder of `init` on this host."""

from functools import partial
from pathlib import Path

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import (
    accept_change_option,
    accept_option,
    confirm,
    force_option,
    keep_option,
)
from pgregent.core.errors import Refused, Unavailable
from pgregent.setup.conversion.changes import CONVERSION, name_of
lazy from pgregent.operations.client.dynamic_config import find_unapplied, format_unapplied
lazy from pgregent.operations.client.target import Source, target_from
lazy from pgregent.setup.conversion import installation
lazy from pgregent.setup.hosts.steps import check_result, plan
lazy from pgregent.setup.second_site.link import plan_link


@click.command(
    "install",
    cls=Command,
    examples={
        "Show what installing the folder db1 would change.": "pgregent install --check db1",
        "Install it, as root.": "pgregent install db1",
    },
)
@click.argument(
    "folder",
    metavar="FOLDER",
    help="This host's folder, copied from the output of `pgregent init`.",
)
@click.option("--check", is_flag=True, help="Only show what would change.")
@click.option(
    "--close-proxies",
    is_flag=True,
    help="In a cluster from release 0.7 or earlier: let HAProxy and PgBouncer listen only where "
    "PostgreSQL does, admit only the roles that you have admitted, and keep their sessions apart.",
)
@click.option(
    "--keep-proxies-open",
    is_flag=True,
    help="In such a cluster: let them go on admitting every role from every network, and sharing "
    "sessions.",
)
@accept_option(CONVERSION, "Convert or follow an existing server")
@accept_change_option
@keep_option
@force_option
def command(
    folder: str,
    *,
    check: bool,
    close_proxies: bool,
    keep_proxies_open: bool,
    accepted: tuple[str, ...],
    accepted_changes: tuple[str, ...],
    keep: tuple[str, ...],
    force: bool,
) -> None:
    """Install this host's folder from `pgregent init`, and start its services.

    Run it as root. It lists the changes, and asks first. The files go to /etc/pgregent.

    After `init --existing-server`, install the hosts in any order. On that server's host, the
    command also shows what the conversion keeps and changes. The last host's installation checks
    all hosts, and has the server restarted once, as the cluster's primary.

    On a second site, the command also has the upstream admit the members and keep WAL for them. A
    new standby cluster gets the upstream's present settings and access rules.

    Run it again with a newer folder, on one host at a time. It keeps your changes to the installed
    files, and reloads the services whose files have changed. It never restarts a member's
    PostgreSQL or HAProxy. It fails if the agent does not start or rejects its new file, and warns
    of PostgreSQL's settings that are not in effect.
    """
    if close_proxies and keep_proxies_open:
        raise Refused("--close-proxies and --keep-proxies-open exclude each other; omit one")
    wish = "closed" if close_proxies else "kept" if keep_proxies_open else None
    kept = [Path(file) for file in keep]
    names = (*map(name_of, accepted), *accepted_changes)
    plan_host = partial(plan, Path(folder), kept, check_reload, names, wish=wish)
    found = plan_host()
    host = found.host
    link = plan_link(found, Path(folder), names)
    shown = [f"  {step.text}" for step in (*link.steps, *found.steps) if step.text]
    title = f"{host.name} ({host.address}) of the cluster {host.scope}"
    click.echo("\n".join([f"{title}:", *shown]) if shown else f"{title}: nothing to change")
    if found.pending is not None:
        installation.show_plan(found.pending)
    for note in found.proxies.notes:
        click.echo(note)
    if check:
        click.echo(found.proxies.question, nl=bool(found.proxies.question))
        return
    if found.proxies.question:
        raise Refused(found.proxies.question, "proxies_open")
    if shown or found.pending is not None:
        confirm("Make these changes?", force)
        for step in link.steps:
            step.run()
        for step in plan_host(link.copy()).steps if link.copy else found.steps:
            step.run()
    click.echo(f"All services of {host.name} run. {check_result(found)}")
    if found.pending is not None:
        installation.finish(found.pending)
        return
    click.echo(f"{host.name} is installed. When all hosts are, `pgregent list` shows the cluster.")
    if link.advice:
        click.echo(link.advice)


def check_reload(file: Path, name: str) -> None:
    """Ask the agent for the result of a reload, because systemd only sends a signal. Raises
    Unavailable if the agent has rejected `file`."""
    try:
        found = find_unapplied(target_from(Source(file), None), {name: True}, dynamic=False)
    except (Refused, Unavailable) as error:
        click.echo(f"warning: could not check the agent's reload: {error}", err=True)
        return
    for one, members in found.items():
        if one.kind == "config_invalid":
            why = f"could not reload {file}; see `journalctl -u pgregent`, then repeat this command"
            raise Unavailable(f"agent {name}", why, one.kind)
        click.echo(format_unapplied(one, members), err=True)
