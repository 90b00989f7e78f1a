"""`pgregent config check`: validate configuration files, and summarize them."""

import os

import click

from pgregent.cli.help_text import Group
from pgregent.core.errors import Refused
lazy from pgregent.cli.config.check import CheckResult, check_file
lazy from pgregent.cli.config.explain import explain as explain_settings
lazy from pgregent.core.reports.tolerance import describe_tolerance
lazy from pgregent.member.config.addresses import check_distinct_addresses
lazy from pgregent.member.config.default_mode import (
    describe_default_mode,
    uses_default_mode,
    with_default_mode,
)
lazy from pgregent.member.config.downtime import HAPROXY_NOTE, TAKEOVER_NOTE, estimate_downtime
lazy from pgregent.member.config.load import format_errors
lazy from pgregent.member.config.schema import AgentConfig
lazy from pgregent.member.config.timers import member_timing
lazy from pgregent.member.server.storage import tablespaces


@click.group("config", cls=Group)
def command() -> None:
    """Check configuration files."""


@command.command(
    "check",
    examples={
        "Check the files of all members together.": (
            "pgregent config check db1.yml db2.yml db3.yml"
        ),
        "Show where each setting of this host comes from.": (
            "pgregent config check --explain /etc/pgregent/agent.yml"
        ),
    },
)
@click.argument(
    "files",
    metavar="FILE...",
    nargs=-1,
    required=True,
    help="An agent's configuration file or directory. Name those of all members to compare them.",
)
@click.option("--explain", is_flag=True, help="Show each effective setting and its source.")
def check(files: tuple[str, ...], explain: bool) -> None:
    """Check agent configuration files, and estimate write downtime.

    Lists all errors with their line numbers, then warnings such as keys that have no effect. If
    there are no errors, prints the typical write downtime for each kind of failure. On the member's
    own host, also makes a trial start of PostgreSQL with the settings, in a temporary directory.

    As for `pgregent agent`, FILE may be a directory, and environment variables override it. Exit
    code 2 if a file has errors, or if two members have the same address.
    """
    errors: list[str] = []
    configs: dict[str, AgentConfig] = {}
    for file in files:
        try:
            result = check_file(file, os.environ)
        except Refused as refused:
            errors.append(str(refused))
            continue
        if result.errors or result.parsed.config is None:
            warnings = (f"warning: {remark.format(file)}" for remark in result.warnings)
            errors += (format_errors(file, result.errors), *warnings)
        else:
            configs[file] = result.parsed.config
            _print_summary(file, result, result.parsed.config)
            if explain:
                _print_settings(result, result.parsed.config)
            else:
                _print_downtime(result.parsed.config)
    try:
        check_distinct_addresses(configs)
    except Refused as refused:
        errors.append(str(refused))
    if errors:
        raise Refused("\n".join(errors))


def _print_summary(file: str, result: CheckResult, config: AgentConfig) -> None:
    click.echo(f"{file}: member {config.name} of {config.scope}")
    click.echo(
        f"  DCS         {_describe_dcs(config)}, keys under {config.namespace}/{config.scope}"
    )
    postgresql = config.postgresql
    click.echo(f"  PostgreSQL  {postgresql.address}, data in {postgresql.data_dir}")
    click.echo(f"              {result.test_start}")
    click.echo(f"  agent       {config.restapi.address}")
    click.echo(f"  commits     {_describe_commit_mode(config)}")
    if uses_default_mode(config):
        click.echo(f"              {describe_default_mode(config)}")
    click.echo(f"  network     {_describe_tolerance(config)}")
    if variables := set(result.parsed.document.variables.values()):
        click.echo(f"  environment {', '.join(sorted(variables))}")
    for warning in result.warnings:
        click.echo(f"  warning: {warning.format(file)}")
    if found := tablespaces.mount_point_problem(postgresql.data_dir):
        click.echo(f"  warning: {file}: {found}")


def _print_settings(result: CheckResult, config: AgentConfig) -> None:
    click.echo(
        "  settings; for an existing cluster's dynamic configuration, run `pgregent show-config`:"
    )
    for line in explain_settings(result.parsed, config, result.unknown_parameters, result.major):
        click.echo(f"    {line}")


def _print_downtime(config: AgentConfig) -> None:
    dcs = with_default_mode(config)
    click.echo("  typical write downtime with these settings, for one failure at a time:")
    for outage in estimate_downtime(member_timing(config, dcs), dcs):
        click.echo(f"    {outage.estimate:>11}  {outage.fault}: {outage.formula}")
    for note in (TAKEOVER_NOTE, HAPROXY_NOTE):
        click.echo(f"    {note}")


def _describe_dcs(config: AgentConfig) -> str:
    if config.zookeeper is not None:
        return f"ZooKeeper {config.zookeeper.connect_string}"
    if config.etcd3 is not None:
        return f"etcd {config.etcd3.connect_string}"
    if config.consul is not None:
        return f"Consul {config.consul.connect_string}"
    if config.kubernetes is not None:
        return f"Kubernetes, ConfigMaps in the namespace {config.kubernetes.namespace}"
    return f"SQLite file {config.local.path}" if config.local is not None else ""


def _describe_tolerance(config: AgentConfig) -> str:
    return describe_tolerance(member_timing(config, with_default_mode(config)))


def _describe_commit_mode(config: AgentConfig) -> str:
    dcs = with_default_mode(config)
    if dcs.synchronous_mode == "off":
        return (
            "asynchronous: the latest commits can be lost if the primary's host fails, which "
            "`synchronous_mode: on` prevents"
        )
    if dcs.synchronous_mode_strict:
        return "synchronous: commits block while no standby is available"
    return "synchronous; asynchronous while no standby is available"
