"""`pgregent install`: install a folder of `init` on this host."""

from pathlib import Path

import click

from pgregent.cli.options import confirm, force_option, keep_option


@click.command("install")
@click.argument("folder")
@click.option("--check", is_flag=True, help="Only show what would change.")
@keep_option
@force_option
def command(folder: str, check: bool, keep: tuple[str, ...], force: bool) -> None:
    """Install this host's folder from `pgregent init`, and start its services.

    Run it as root. It lists the changes, and asks first. The files go to /etc/pgregent.

    Run it again with a newer folder, on one host at a time. It keeps your changes to the installed
    files, and reloads the services whose files have changed. It never restarts a member's
    PostgreSQL or HAProxy.
    """
    from pgregent.hosts.steps import check_result, plan

    host, steps = plan(Path(folder), [Path(file) for file in keep])
    shown = [f"  {step.text}" for step in steps if step.text]
    title = f"{host.name} ({host.address}) of the cluster {host.scope}"
    click.echo("\n".join([f"{title}:", *shown]) if shown else f"{title}: nothing to change")
    if check:
        return
    if shown:
        confirm("Make these changes?", force)
        for step in steps:
            step.run()
    click.echo(f"All services of {host.name} run. {check_result(host)}")
    click.echo(f"{host.name} is installed. When all hosts are, `pgregent list` shows the cluster.")
