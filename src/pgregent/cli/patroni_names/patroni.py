"""The command `patroni`, for playbooks and images that were written for Patroni."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, cast

import click

from pgregent.cli.main import main as pgregent
from pgregent.cli.terminal import Program, echo_data
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.tcp_ports import accepts
from pgregent.core.errors import Refused
lazy from pgregent.cli.config.check import check_file
lazy from pgregent.cli.patroni_names.version import print_version
lazy from pgregent.member.config.environment import apply_environment, full_config_text
lazy from pgregent.member.config.files import read_document
lazy from pgregent.member.config.load import format_errors
lazy from pgregent.member.config.redact import HIDDEN, is_secret_name, mask_secrets
lazy from pgregent.member.config.schema import AgentConfig
lazy from pgregent.member.config.yaml_document import Document, parse_yaml
lazy from pgregent.operations.client.output import as_yaml

_CONNECT_S = 2.0
_LOOPBACK = {"*": "localhost", "0.0.0.0": "127.0.0.1", "::": "::1"}


@click.command(
    cls=Program,
    context_settings={"help_option_names": ["-h", "--help"]},
    examples={
        "Run the agent.": "patroni /etc/patroni/config.yml",
        "Only check the file.": "patroni --validate-config /etc/patroni/config.yml",
    },
)
@click.argument(
    "configfile",
    required=False,
    metavar="[CONFIGFILE]",
    help="The agent's configuration file, or a directory of such files.",
)
@click.option("--version", is_flag=True, help="Show the Patroni version that pgregent emulates.")
@click.option("--validate-config", is_flag=True, help="Check the file; exit code 1 for errors.")
@click.option(
    "-i", "--ignore-listen-port", is_flag=True, help="With --validate-config: allow ports in use."
)
@click.option(
    "-p",
    "--print",
    "show",
    is_flag=True,
    help="With --validate-config: print the configuration, with its secrets hidden.",
)
def command(
    configfile: str | None,
    *,
    version: bool,
    validate_config: bool,
    ignore_listen_port: bool,
    show: bool,
) -> None:
    """Run pgregent's agent under Patroni's name, exactly as `pgregent agent` does.

    CONFIGFILE is a YAML file or a directory. Without it, the configuration is the text in
    PATRONI_CONFIGURATION, or else consists of the variables PATRONI_….
    """
    if version:
        print_version("patroni")
    elif validate_config:
        try:
            _validate(configfile or None, ignore_listen_port, show)
        except Refused as refused:
            click.echo(refused, err=True)
            raise SystemExit(1) from None
    elif ignore_listen_port or show:
        raise click.UsageError("--ignore-listen-port and --print need --validate-config")
    else:
        pgregent(["agent", "--", configfile or ""], prog_name="pgregent")


def _validate(file: str | None, ignore_listen_port: bool, show: bool) -> None:
    result = check_file(file, os.environ, is_being_deployed=True)
    where = result.parsed.where
    config = result.parsed.config
    for warning in result.warnings:
        click.echo(f"warning: {warning.format(where)}", err=True)
    errors = list(result.errors)
    if config is not None and not ignore_listen_port:
        locate = result.parsed.document.finding
        errors += (locate((section, "listen"), why) for section, why in _ports_in_use(config))
    if errors or config is None:
        raise Refused(format_errors(where, errors))
    if show:
        echo_data(as_yaml(_without_secrets(_as_given(file))), nl=False)


def _ports_in_use(config: AgentConfig) -> Iterator[tuple[str, str]]:
    """Yield each section whose `listen` address accepts connections, with a message."""
    listening = {"restapi": config.restapi.listen, "postgresql": config.postgresql.listen}
    for section, listen in listening.items():
        hosts = (_LOOPBACK.get(host, host) for host in listen.host.split(","))
        if any(accepts((host, listen.port), time_limit(_CONNECT_S)) for host in hosts):
            yield section, f"Port {listen.port} is already in use; if by this member, add -i"


def _as_given(file: str | None) -> object:
    """Return the file's keys with those of the environment, before any is moved or dropped."""
    if file is None and (text := full_config_text(os.environ)[1]):
        return parse_yaml(text).value
    document = Document(value={}) if file is None else read_document(Path(file))
    apply_environment(document, os.environ)
    return document.value


def _without_secrets(value: object, name: str = "") -> object:
    is_secret = name in ("auth", "auth_data", "key") or (is_secret_name(name) and name != "pgpass")
    match value:
        case _ if is_secret and value is not None:
            return HIDDEN
        case dict():
            items = cast(Mapping[Any, object], value).items()
            return {key: _without_secrets(inner, str(key)) for key, inner in items}
        case list():
            return [_without_secrets(item) for item in cast(list[object], value)]
        case str():
            return mask_secrets(value, ())
        case _:
            return value


def main() -> None:
    command(prog_name="patroni")


if __name__ == "__main__":
    main()
