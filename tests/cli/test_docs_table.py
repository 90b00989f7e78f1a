"""docs/commands.md matches `--help`."""

from pathlib import Path

from pgregent.cli.docs_table import tables
from pgregent.config.docs_table import fill_page

PAGE = Path(__file__).parents[2] / "docs" / "commands.md"


def test_the_page_has_the_parsers_tables() -> None:
    page = PAGE.read_text(encoding="utf-8")
    assert fill_page(page, tables()) == page, (
        "run: python -m pgregent.cli.docs_table docs/commands.md"
    )
