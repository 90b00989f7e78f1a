"""The `pgregent` command. Each subcommand is imported only when it is used."""

import errno
import gc
import importlib
import os
import re
import sys
from collections.abc import Mapping
from typing import Any

import click

from pgregent import __version__
from pgregent.config.closest_name import did_you_mean
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.time_limits import timeout_factor

COMMANDS = {
    "up": "up",
    "init": "init",
    "install": "install",
    "list": "list:list_members",
    "topology": "list:topology",
    "top": "top",
    "why": "why",
    "doctor": "doctor",
    "ps": "ps",
    "dsn": "dsn",
    "history": "history",
    "drill": "drill",
    "agent": "agent:agent",
    "agent-restart": "agent:agent_restart",
    "switchover": "switchover:switchover",
    "failover": "switchover:failover",
    "promote-cluster": "standby_cluster:promote_cluster",
    "demote-cluster": "standby_cluster:demote_cluster",
    "restart": "restart",
    "upgrade": "upgrade",
    "backup": "backup",
    "restore": "restore",
    "reinit": "reinit",
    "flush": "flush",
    "remove": "remove",
    "pause": "pause:pause",
    "resume": "pause:resume",
    "show-config": "edit_config:show_config",
    "edit-config": "edit_config:edit_config",
    "reload": "reload",
    "config": "config.command",
    "haproxy": "haproxy",
    "pgbouncer": "pgbouncer",
    "kubernetes": "kubernetes",
    "dcs": "dcs",
    "adopt": "adopt:adopt",
    "release": "adopt:release",
    "wal-archive": "wal_archive",
    "gate": "gate",
}
"""Each command's module and function. The function defaults to `command`."""
_SELECTS = re.compile(r"-[cd]|--(config|dir)(=|$)")
_OBJECTS_BETWEEN_COLLECTIONS = 50_000
_EXIT_BAD_INPUT = 2
_EXIT_UNAVAILABLE = 1


class Commands(click.Group):
    """Loads subcommands by name, and turns expected errors into a message and an exit code."""

    modules: Mapping[str, str] = COMMANDS

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self.modules)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self.modules:
            return None
        name, _, function = self.modules[cmd_name].partition(":")
        module = importlib.import_module(f"pgregent.cli.{name}")
        command: click.Command = getattr(module, function or "command")
        return command

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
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


@click.group(
    cls=Commands, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100}
)
@click.version_option(__version__, prog_name="pgregent")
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
