"""What `haproxy` and `pgbouncer` share: they take all members' files, and generate another."""

from pathlib import Path
from typing import Any

import click

from pgregent.core.errors import Refused
lazy from pgregent.operations.client.cluster_dir import write_file

files_argument = click.argument(
    "files",
    metavar="FILE.yml...",
    nargs=-1,
    required=True,
    help="The configuration files of all the cluster's agents.",
)
output_option = click.option(
    "-o", "--output", metavar="OUT", help="Write to this file instead of standard output."
)


def port_option(name: str, default: int | tuple[int], help_text: str) -> Any:
    """Return an option for a TCP port, which is repeatable if the default is a tuple."""
    return click.option(
        name,
        type=click.IntRange(1, 65535),
        metavar="P",
        multiple=isinstance(default, tuple),
        default=default,
        show_default=True,
        help=help_text,
    )


def write_output(text: str, output: str | None) -> None:
    """Write the generated file to `output`, or print it. Raises Refused."""
    if output is None:
        click.echo(text, nl=False)
        return
    try:
        write_file(Path(output).absolute(), text, 0o644)
    except OSError as error:
        raise Refused(f"--output: could not write {output}: {error.strerror}") from error
