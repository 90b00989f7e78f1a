"""The `pgregent` command. Each subcommand is imported only when it is used."""

import atexit
import errno
import gc
import importlib
import os
import re
import sys
from collections.abc import Mapping
from typing import Any

import click
lazy from click.shell_completion import CompletionItem

from pgregent import __version__
from pgregent.cli.terminal import Program
from pgregent.common.manual.references import ROUTE, folder
from pgregent.common.ports.time_limits import timeout_factor
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config.closest_name import did_you_mean
lazy from pgregent.operations.report.runtime import runtime_versions

Entries = Mapping[str, tuple[str, str]]
"""Each command's module and function (by default `command`), and its summary. A test compares the
summary with the first sentence of the command's help."""

SECTIONS: Mapping[str, Entries] = {
    "Try": {
        "up": ("up", "Run a PostgreSQL cluster on this machine."),
        "ps": ("ps", "Show the process IDs of a cluster run by `up`."),
        "agent-restart": (
            "agent:agent_restart",
            "Restart the agent of member NAME in a cluster run by `up`.",
        ),
        "drill": ("drill", "Inject faults, and measure the write downtime they cause."),
    },
    "Set up": {
        "init": ("init", "Write a folder for each host of a new cluster, for `pgregent install`."),
        "install": (
            "install",
            "Install this host's folder from `pgregent init`, and start its services.",
        ),
        "adopt": ("adopt:adopt", "Migrate this host's PostgreSQL from Patroni or a plain server."),
        "release": ("adopt:release", "Return this host's PostgreSQL to Patroni or a plain server."),
        "config": ("config.command", "Check configuration files."),
    },
    "Look": {
        "list": ("list:list_members", "List the members with their role, state, lag and version."),
        "why": ("why", "Explain the cluster's state and the effect of a failure."),
        "doctor": ("doctor", "Find risks to the cluster's data and availability."),
        "top": ("top", "Show a live view of members, failovers and events."),
        "topology": ("list:topology", "Show the replication topology as a tree."),
        "history": ("history", "Show past failovers, write downtime, pauses and changes."),
        "dsn": ("dsn", "Print a connection string."),
        "report": (
            "report",
            "Write an archive for a bug report, with the members' state and logs.",
        ),
    },
    "Operate": {
        "switchover": (
            "switchover:switchover",
            "Switch over to a standby without data loss, now or later.",
        ),
        "restart": ("restart", "Restart PostgreSQL on all or some members, now or later."),
        "upgrade": (
            "upgrade",
            "Upgrade PostgreSQL on all members, to a new major or minor version.",
        ),
        "pause": ("pause:pause", "Turn off automatic failover (maintenance mode)."),
        "resume": ("pause:resume", "End maintenance mode."),
        "flush": ("flush", "Cancel scheduled restarts, or the scheduled switchover."),
        "remove": ("remove", "Remove MEMBER from the cluster permanently."),
        "reload": ("reload", "Reload the agents' configuration files."),
        "show-config": ("edit_config:show_config", "Print the dynamic configuration as YAML."),
        "edit-config": (
            "edit_config:edit_config",
            "Change the dynamic configuration of all members.",
        ),
        "equalize": ("equalize", "Give the standbys the primary's parameters and access rules."),
        "switch-cluster": (
            "switch_cluster",
            "Switch from the upstream cluster to this standby cluster, without data loss.",
        ),
        "promote-cluster": (
            "standby_cluster:promote_cluster",
            "Promote a standby cluster, so that it accepts writes.",
        ),
        "demote-cluster": (
            "standby_cluster:demote_cluster",
            "Turn this cluster into a read-only standby cluster, or end a rehearsal.",
        ),
    },
    "Back up": {
        "backup": ("backup", "List, take and test backups."),
        "restore": ("restore", "Bring the whole cluster back to an earlier state, from a backup."),
        "claim-archive": ("claim_archive", "Declare the WAL archive this cluster's own."),
    },
    "Repair": {
        "failover": ("switchover:failover", "Fail over manually to a standby of your choice."),
        "reinit": ("reinit", "Reclone standbys: rebuild them from a new base backup."),
        "disks": ("disks", "List the members that lack a disk, or have run without one."),
        "clear-reports": (
            "clear_reports",
            "Clear the reports of lost data, once you have repaired the damage.",
        ),
        "dcs": ("dcs", "Repair the cluster's state in the DCS."),
    },
    "Services": {
        "agent": ("agent:agent", "Run the agent of one PostgreSQL server in the foreground."),
        "gate": ("gate", "Run a gate (proxy) on an application's host."),
        "haproxy": ("haproxy", "Use HAProxy as the entry point."),
        "pgbouncer": ("pgbouncer", "Use PgBouncer, so that planned changes fail no transaction."),
        "wal-archive": ("wal_archive", "Archive WAL in a directory, and restore it from there."),
        "kubernetes": ("kubernetes", "The programs that the Helm chart runs."),
    },
}
"""The commands, by their heading in `--help` and in the manual."""
COMMANDS = {name: entry for entries in SECTIONS.values() for name, entry in entries.items()}
_SELECTS = re.compile(r"-[cd]|--(config|dir)(=|$)")
_OBJECTS_BETWEEN_COLLECTIONS = 100_000
_EXIT_BAD_INPUT = 2
_EXIT_UNAVAILABLE = 1


class Commands(Program, click.Group):
    """Loads subcommands by name, and turns expected errors into a message and an exit code."""

    sections = SECTIONS

    @property
    def modules(self) -> Entries:
        return {name: one for entries in self.sections.values() for name, one in entries.items()}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self.modules)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self.modules:
            return None
        name, _, function = self.modules[cmd_name][0].partition(":")
        module = importlib.import_module(f"pgregent.cli.{name}")
        command: click.Command = getattr(module, function or "command")
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands under their headings, without importing them."""
        width = max(map(len, self.modules))
        for heading, entries in self.sections.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), one[1]) for name, one in entries.items()])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete a command's name without importing the commands, or else an option."""
        names = [
            CompletionItem(name, help=summary)
            for name, (_, summary) in self.modules.items()
            if name.startswith(incomplete)
        ]
        return names + click.Command.shell_complete(self, ctx, incomplete)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Show the examples, and say where the manual is. The path is not wrapped."""
        super().format_epilog(ctx, formatter)
        with formatter.section("Manual"):
            formatter.write_text(f"Every agent serves it at {ROUTE}. Its files are in:")
            formatter.write(f"  {folder()}\n")

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        if ctx.resilient_parsing:  # A shell completes the line, which may have mistakes.
            return super().resolve_command(ctx, args)
        name = args[0]
        if name not in self.modules and not name.startswith("-"):
            raise Refused(f"unknown command {name!r}{did_you_mean(name, self.modules)}")
        # The command gets the leading options, so that one without them rejects them.
        leading = [f"--{key}={ctx.params[key]}" for key in ("config", "dir") if ctx.params.get(key)]
        if leading and any(_SELECTS.match(word) for word in args):
            raise Refused(
                "-c or -d is given both before and after the command; use only one", "two_clusters"
            )
        return super().resolve_command(ctx, [*args, *leading])

    def invoke(self, ctx: click.Context) -> Any:
        # Imports create no garbage, and collecting would take a sixth of a command's time.
        gc.set_threshold(_OBJECTS_BETWEEN_COLLECTIONS)
        # So would the collections at the exit, which free nothing that the kernel does not.
        atexit.register(gc.freeze)
        try:
            timeout_factor()  # Rejects an invalid factor before the command has changed anything.
            return super().invoke(ctx)
        except Refused as refused:
            code = f" [{refused.code}]" if refused.code else ""
            self.fail(f"{refused}{code}", _EXIT_BAD_INPUT)
        except Unavailable as unavailable:
            code = f" [{unavailable.code}]" if unavailable.code else ""
            self.fail(f"{unavailable}{code}", _EXIT_UNAVAILABLE)
        except BrokenPipeError:
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            sys.exit(_EXIT_UNAVAILABLE)
        except OSError as error:
            if error.errno not in (errno.EACCES, errno.EPERM, errno.ENOSPC, errno.EROFS):
                raise
            where = f": {error.filename}" if error.filename else ""
            self.fail(f"{error.strerror}{where}", _EXIT_BAD_INPUT)

    def fail(self, text: str, code: int) -> None:
        """Report an error, and exit."""
        click.echo(f"pgregent: error: {text}", err=True)
        sys.exit(code)


def _show_versions(context: click.Context, _option: click.Parameter, is_given: bool) -> None:
    """Programs parse the standard output, so it has only pgregent's own version."""
    if not is_given or context.resilient_parsing:
        return
    click.echo(f"pgregent, version {__version__}")
    for program, version in runtime_versions().items():
        click.echo(f"{program} {version}", err=True)
    context.exit()


@click.group(
    cls=Commands,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    examples={
        "Try a cluster on this machine.": "pgregent up",
        "Show a command's options and examples.": "pgregent switchover --help",
    },
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_versions,
    help="Show the versions of pgregent, Python and OpenSSL.",
)
@click.option("-c", "--config", metavar="FILE.yml", help="The same as -c after the command.")
@click.option("-d", "--dir", metavar="DIR", help="The same as -d after the command.")
def main(**_leading: str | None) -> None:
    """High availability for PostgreSQL: if the primary fails, pgregent promotes a standby.

    `pgregent up` creates and runs a cluster on this machine. `pgregent agent` runs one member of
    any cluster. The other commands show or change a cluster, and use patronictl's names and
    options.
    """


if __name__ == "__main__":
    main(prog_name="pgregent")
