"""`pgregent config check`: validate configuration files, and summarize them."""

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
@click.option("--explain", is_flag=True, help="Show each effective setting and its source.")
def check(files: tuple[str, ...], explain: bool) -> None:
    """Check agent configuration files, and estimate write downtime.

    Lists all errors with their line numbers, then warnings such as keys that have no effect. If
    there are no errors, prints the typical write downtime for each kind of failure. On the member's
    own host, also test-starts PostgreSQL with the settings in a temporary data directory.

    As for `pgregent agent`, FILE may be a directory, and environment variables override it. Exit
    code 2 if a file has errors, or if two members have the same address.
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

    click.echo(
        "  settings; for an existing cluster's dynamic configuration, run `pgregent show-config`:"
    )
    for line in explain(examined.found, config, examined.unknown):
        click.echo(f"    {line}")


def _print_outages(config: "AgentConfig") -> None:
    from pgregent.config.downtime import SEED_HAPROXY, TAKEOVER, UNUSED, outages

    click.echo("  typical write downtime with these settings, for one failure at a time:")
    for outage in outages(config.pgregent, config.bootstrap.dcs):
        click.echo(f"    {outage.bound:>11}  {outage.fault}: {outage.formula}")
    for note in (TAKEOVER, SEED_HAPROXY, UNUSED):
        click.echo(f"    {note}")


def _dcs(config: "AgentConfig") -> str:
    if config.zookeeper is not None:
        return f"ZooKeeper {config.zookeeper.connect_string}"
    if config.etcd3 is not None:
        return f"etcd {config.etcd3.connect_string}"
    return f"SQLite file {config.local.path}" if config.local is not None else ""


def _confirmed(config: "AgentConfig") -> str:
    if config.bootstrap.dcs.synchronous_mode == "off":
        return (
            "asynchronous: the latest commits can be lost if the primary's host fails, which "
            "`synchronous_mode: on` prevents"
        )
    if config.bootstrap.dcs.synchronous_mode_strict:
        return "synchronous: commits block while no standby is available"
    return "synchronous; asynchronous while no standby is available"
