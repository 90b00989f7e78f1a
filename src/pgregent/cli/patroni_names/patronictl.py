"""The command `patronictl`, for scripts that were written for Patroni.

Most commands are pgregent's own. They get patronictl's defaults, and its prompts where the answers
that a script pipes in would otherwise be misread.
"""

import copy
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import click

from pgregent.cli.help_text import Command
from pgregent.cli.main import COMMANDS, Commands
from pgregent.cli.options import confirm
from pgregent.operations.client.variables import PATRONICTL_VARIABLE
lazy from pgregent.operations.client.target import Source

_SHARED = {
    "topology": ("Show the replication topology.", "main"),
    "dsn": ("Print the primary's host and port.", "main"),
    "history": ("Show the past failovers.", "main"),
    "switchover": ("Make db2 the primary.", "main --candidate db2 --force"),
    "failover": ("Fail over to db2.", "main --candidate db2"),
    "restart": ("Apply the parameters that need a restart.", "main --pending --force"),
    "reinit": ("Rebuild db3.", "main db3 --wait"),
    "reload": ("Reload all agents.", "main"),
    "flush": ("Cancel the scheduled restarts.", "main restart"),
    "pause": ("Turn off automatic failover.", "main --wait"),
    "resume": ("Turn on automatic failover.", "main --wait"),
    "show-config": ("Print the dynamic configuration.", "main"),
    "edit-config": ("Change a PostgreSQL parameter.", "main --pg work_mem=8MB"),
    "promote-cluster": ("Promote the standby cluster.", "main"),
    "demote-cluster": ("Follow another cluster.", "main --host 192.0.2.14"),
}
"""The commands that are pgregent's own, each with the purpose and the arguments of an example."""
_OWN = {
    "list": ("patroni_names.members", "List the members."),
    "query": ("patroni_names.query", "Run SQL on a member, and print the last result."),
    "remove": ("patroni_names.remove_cluster", "Delete the keys of CLUSTER in the DCS."),
    "version": (
        "patroni_names.version",
        "Show the Patroni version that pgregent emulates, and with CLUSTER the members' versions.",
    ),
}
_SECTIONS = {"Commands": _OWN | {name: COMMANDS[name] for name in _SHARED}}
Options = dict[str, Any]


def _default_to_leader(options: Options) -> None:
    if not options["member"]:
        options["role"] = options["role"] or "leader"


def _omit_first_primary(options: Options) -> None:
    options["only_changes"] = True


def _ask(options: Options, name: str, question: str, default: str = "") -> None:
    if not options[name] and not options["force"]:
        options[name] = click.prompt(question, default=default) or options[name]


def _ask_for_switchover(options: Options) -> None:
    _ask(options, "leader", "Primary")
    if not options["site"]:
        _ask(options, "candidate", "Candidate")
    _ask(options, "scheduled", "When should the switchover take place", "now")


def _ask_for_restart(options: Options) -> None:
    _ask(options, "scheduled", "When should the restart take place", "now")
    members = ", ".join(options["names"][1:]) or f"of {options['names'][0]}"
    confirm(f"Are you sure you want to restart members {members}?", options["force"])
    _ask(options, "pg_version", "Restart if the PostgreSQL version is less than provided")
    options["force"] = True


_COMPLETE: Mapping[str, Callable[[Options], None]] = {
    "dsn": _default_to_leader,
    "history": _omit_first_primary,
    "switchover": _ask_for_switchover,
    "restart": _ask_for_restart,
}


class PatronictlCommands(Commands):
    """The commands of patronictl, with its format and exit code for errors."""

    sections = _SECTIONS

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        command = copy.copy(super().get_command(ctx, cmd_name))
        if command is None or (run := command.callback) is None:
            return command
        if isinstance(command, Command) and cmd_name in _SHARED:
            purpose, arguments = _SHARED[cmd_name]
            command.examples = {purpose: f"patronictl {cmd_name} {arguments}"}

        def complete_and_run(**options: Any) -> None:
            if options.get("names") == ():
                raise click.UsageError("Missing argument 'CLUSTER'.")
            if cmd_name in _COMPLETE:
                _COMPLETE[cmd_name](options)
            run(**options)

        command.callback = complete_and_run
        return command

    def fail(self, text: str, code: int) -> None:
        raise click.ClickException(text)


@click.group(
    cls=PatronictlCommands,
    context_settings={"max_content_width": 100},
    examples={"List the members.": "patronictl -c /etc/patroni/config.yml list"},
)
@click.option(
    "-c",
    "--config-file",
    metavar="FILE",
    envvar=PATRONICTL_VARIABLE,
    help=f"A member's file, or one with only the DCS [default: ${PATRONICTL_VARIABLE}, else "
    "~/.config/patroni/patronictl.yaml].",
)
@click.option(
    "-d",
    "--dcs-url",
    "--dcs",
    metavar="URL",
    envvar="DCS_URL",
    help="The DCS, such as etcd3://HOST:2379/NAMESPACE, in place of the file's.",
)
@click.option("-k", "--insecure", is_flag=True, help="Do not verify the agents' certificates.")
@click.pass_context
def command(
    ctx: click.Context, config_file: str | None, dcs_url: str | None, insecure: bool
) -> None:
    """Show or change a pgregent cluster with Patroni's commands. `pgregent --help` has more."""
    default = Path(click.get_app_dir("patroni"), "patronictl.yaml")
    path = Path(config_file).absolute() if config_file else default
    is_absent = path == default and not os.access(path, os.R_OK)
    ctx.obj = Source(None if is_absent else path, dcs_url or None, insecure)


def main() -> None:
    command(prog_name="patronictl")


if __name__ == "__main__":
    main()
