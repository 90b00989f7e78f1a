"""The options and arguments that select a cluster and its members."""

import functools
from collections.abc import Callable
from typing import Any

import click

from pgregent.cli.options import dir_option
from pgregent.cli.terminal import prefer_agents
from pgregent.core.errors import Refused
from pgregent.operations.client.find_manual import find_manual
from pgregent.operations.client.target import Source, Target, find_target, target_from
from pgregent.operations.client.variables import CONFIG_VARIABLE

config_option = click.option(
    "-c",
    "--config",
    "config_file",
    metavar="FILE.yml",
    help="Configuration file of any agent, or one with only the DCS; works from any machine "
    f"that reaches the cluster [default: ${CONFIG_VARIABLE}].",
)


def target_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options -d and -c, and pass the Target that they select to the command."""

    @functools.wraps(command)
    def with_target(directory: str | None, config_file: str | None, **others: Any) -> Any:
        named: str | None = others.get("cluster") or next(iter(others.get("names", ())), None)
        source = click.get_current_context().find_object(Source)
        if source is None or directory or config_file:
            target = find_target(directory, config_file, named)
        else:
            target = target_from(source, named)
        prefer_agents(functools.partial(find_manual, target))
        return command(target, **others)

    return dir_option(config_option(with_target))


def cluster_argument(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add patronictl's optional argument CLUSTER. Use it below `target_options`."""

    @functools.wraps(command)
    def checked(target: Target, cluster: str | None, **others: Any) -> Any:
        if cluster not in (None, target.scope):
            raise Refused(
                f"wrong cluster name {cluster!r}: {target.origin} belongs to {target.scope!r}",
                "wrong_cluster",
            )
        return command(target, **others)

    return click.argument(
        "cluster",
        required=False,
        help="The cluster's name (`scope`). It is needed only if the configuration file has none.",
    )(checked)


ROLES = ("leader", "primary", "standby-leader", "replica", "standby", "any")


def role_option(help_text: str, default: str | None = None) -> Any:
    return click.option(
        "-r", "--role", type=click.Choice(ROLES), default=default, show_default=True, help=help_text
    )
