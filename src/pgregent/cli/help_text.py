"""The classes of all commands: their help has examples and whole summaries, and shells complete
their paths."""

import inspect
import re
from collections.abc import Mapping
from typing import Any

import click
from click.types import StringParamType
lazy from click.shell_completion import CompletionItem

_NAMES_A_PATH = re.compile(r"FILE|DIR|PATH|FOLDER|CONFIG|OUT\b")


class _PathText(StringParamType):
    """A path that the command checks itself. For a plain text, a shell would offer no files."""

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        return [CompletionItem(incomplete, type="file")]


class Command(click.Command):
    """A command with `examples`, which map a purpose to a command line."""

    def __init__(
        self, *args: Any, examples: Mapping[str, str] | None = None, **options: Any
    ) -> None:
        super().__init__(*args, **options)
        self.examples = examples or {}
        for param in self.params:
            if param.type is click.STRING and _NAMES_A_PATH.search(param.metavar or ""):
                param.type = _PathText()

    def get_short_help_str(self, limit: int = 0) -> str:
        """Return the first sentence of the help. A list of commands wraps it, if it is long."""
        paragraph = inspect.cleandoc(self.help or "").partition("\n\n")[0]
        return re.split(r"(?<=\.) ", " ".join(paragraph.split()))[0]

    def example_lines(self) -> list[str]:
        """Return the examples as lines for a shell, with each purpose as a comment."""
        blocks = (f"# {purpose}\n{line}" for purpose, line in self.examples.items())
        return "\n\n".join(blocks).splitlines()

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Show the examples. They are not wrapped, so that they can be copied."""
        with formatter.section("Examples"):
            for line in self.example_lines():
                formatter.write(f"  {line}\n" if line else "\n")


class Group(Command, click.Group):
    """A command with subcommands. Its help shows the first example of each."""

    command_class = Command

    def add_command(self, cmd: click.Command, name: str | None = None) -> None:
        super().add_command(cmd, name)
        if isinstance(cmd, Command):
            self.examples = {**self.examples, **dict(list(cmd.examples.items())[:1])}
