"""Prints rows in patronictl's formats."""

import json
from collections.abc import Collection, Sequence

import yaml

from pgregent.cli.terminal import echo_data

Rows = Sequence[Sequence[object]]
_YAML_WIDTH = 200


def print_documents(form: str, documents: Sequence[object]) -> None:
    """Print JSON on one line, or YAML. Values that JSON lacks, such as times, become text."""
    text = json.dumps(documents, default=str)
    if form != "json":
        text = yaml.safe_dump(json.loads(text), allow_unicode=True, width=_YAML_WIDTH)
    echo_data(text)


def print_separated(columns: Sequence[str], rows: Rows, delimiter: str = "\t") -> None:
    """Print the header, if there is one, and a line for each row."""
    for row in (columns, *rows) if columns else rows:
        echo_data(delimiter.join(map(str, row)))


def print_table(
    columns: Sequence[str], rows: Rows, title: str = "", right: Collection[str] = ()
) -> None:
    """Print a table with `title` in its top border. The columns in `right` are right-aligned."""
    lines = [[" ".join(str(cell).splitlines()) for cell in row] for row in (columns, *rows)]
    widths = [max(map(len, cells)) for cells in zip(*lines, strict=True)]
    border = "+".join(("", *("-" * (width + 2) for width in widths), ""))
    aligns = [str.rjust if column in right else str.ljust for column in columns]
    header, *body = (
        f"| {' | '.join(a(c, w) for a, c, w in zip(aligns, line, widths, strict=True))} |"
        for line in lines
    )
    title = title[: len(border) - 2]
    echo_data("\n".join((f"+{title}{border[1 + len(title) :]}", header, border, *body, border)))
