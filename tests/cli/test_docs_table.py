"""docs/commands.md matches `--help`."""

from pathlib import Path

from tests.docs.command_tables import tables
from tests.docs.config_tables import fill_page

PAGE = Path(__file__).parents[2] / "docs" / "commands.md"


def test_the_page_has_the_parsers_tables() -> None:
    page = PAGE.read_text(encoding="utf-8")
    assert fill_page(page, tables()) == page, (
        "run: python -m tests.docs.command_tables docs/commands.md"
    )
