"""`pgregent config`: what a configuration file says, and what is wrong with it."""

import os
from typing import TYPE_CHECKING

import click

from pgregent.core.errors import Refused

if TYPE_CHECKING:
    from pgregent.cli.config.check import Examined
    from pgregent.config.schema import AgentConfig


@click.group("config")
def command() -> None:
    """Check configuration files."""


@command.command("check")
@click.argument("files", metavar="FILE...", nargs=-1, required=True)
@click.option(
    "--explain", is_flag=True, help="Show each setting in force, and where it comes from."
)
def check(files: tuple[str, ...], explain: bool) -> None:
    """Check agents' configuration files, and estimate write outages.

    The command lists all mistakes with their lines, then keys without an effect and other remarks.
    If there are no mistakes, it prints how long writes are typically out after each kind of fault.
    On the member's own host it also starts PostgreSQL with the settings, in a temporary data
    directory.

    FILE may be a directory, and environment variables count, as for `pgregent agent`. Exit code 2
    if a file has mistakes, or two members have the same address.
    """
    from pgregent.cli.config.check import examine
    from pgregent.config.addresses import refuse_shared_addresses
    from pgregent.config.load import all_of

    refusals: list[str] = []
    configs: dict[str, AgentConfig] = {}
    for file in files:
        try:
            examined = examine(file, os.environ)
        except Refused as refused:
            refusals.append(str(refused))
            continue
        if examined.mistakes or examined.found.config is None:
            remarks = (f"warning: {remark.worded(file)}" for remark in examined.remarks)
            refusals += (all_of(file, examined.mistakes), *remarks)
        else:
            configs[file] = examined.found.config
            _print_summary(file, examined, examined.found.config)
            if explain:
                _print_settings(examined, examined.found.config)
            else:
                _print_outages(examined.found.config)
    try:
        refuse_shared_addresses(configs)
    except Refused as refused:
        refusals.append(str(refused))
    if refusals:
        raise Refused("\n".join(refusals))


def _print_summary(file: str, examined: "Examined", config: "AgentConfig") -> None:
    from pgregent.adapters.postgres import tablespaces

    click.echo(f"{file}: member {config.name} of {config.scope}")
    click.echo(f"  DCS         {_dcs(config)}, keys under {config.namespace}/{config.scope}")
    postgresql = config.postgresql
    click.echo(f"  PostgreSQL  {postgresql.address}, data in {postgresql.data_dir}")
    click.echo(f"              {examined.tried}")
    click.echo(f"  agent       {config.restapi.address}")
    click.echo(f"  commits     {_confirmed(config)}")
    if variables := set(examined.found.document.variables.values()):
        click.echo(f"  environment {', '.join(sorted(variables))}")
    for warning in examined.remarks:
        click.echo(f"  warning: {warning.worded(file)}")
    if found := tablespaces.irreplaceable(postgresql.data_dir):
        click.echo(f"  warning: {file}: {found}")


def _print_settings(examined: "Examined", config: "AgentConfig") -> None:
    from pgregent.cli.config.explain import explain

    click.echo("  settings; `pgregent show-config` has `bootstrap.dcs` of a cluster that exists:")
    for line in explain(examined.found, config, examined.unknown):
        click.echo(f"    {line}")


def _print_outages(config: "AgentConfig") -> None:
    from pgregent.config.downtime import SEED_HAPROXY, TAKEOVER, UNUSED, outages

    click.echo("  typical write outage with these settings, one fault at a time:")
    for outage in outages(config.pgregent, config.bootstrap.dcs):
        click.echo(f"    {outage.bound:>11}  {outage.fault}: {outage.formula}")
    for note in (TAKEOVER, SEED_HAPROXY, UNUSED):
        click.echo(f"    {note}")


def _dcs(config: "AgentConfig") -> str:
    if config.zookeeper is not None:
        return f"ZooKeeper {config.zookeeper.connect_string}"
    if config.etcd3 is not None:
        return f"etcd {config.etcd3.connect_string}"
    return f"the file {config.local.path}" if config.local is not None else ""


def _confirmed(config: "AgentConfig") -> str:
    if config.bootstrap.dcs.synchronous_mode == "off":
        return (
            "wait for no standby: if the primary's host fails, the last ones can be lost, which "
            "`synchronous_mode: on` prevents"
        )
    if config.bootstrap.dcs.synchronous_mode_strict:
        return "wait for a standby, always"
    return "wait for a standby; while there is none, the primary goes on alone"
