"""docs/configuration.md says what the schema says."""

import re
from pathlib import Path

import pytest

from tests.docs.config_tables import fill_page, rows, tables

PAGE = Path(__file__).parents[2] / "docs" / "configuration.md"


def test_the_page_has_the_schemas_tables() -> None:
    page = PAGE.read_text(encoding="utf-8")
    assert fill_page(page, tables()) == page, (
        "run: python -m tests.docs.config_tables docs/configuration.md"
    )


def test_every_key_is_described_and_named_once() -> None:
    found = list(rows())
    assert [row.key for row in found if not row.meaning] == []
    names = [name for row in found for name in (row.key, *row.aliases)]
    assert len(names) == len(set(names))


def entry(key: str) -> str:
    """A pattern for the key at the start of a line, or in the sentence of keys without effect."""
    return rf"(?m)(^- |^These keys.*)`{re.escape(key)}`"


def test_every_key_is_listed_once() -> None:
    lines = tables()["keys"].replace(".ROLE.", ".superuser.")
    same = ("postgresql.authentication.replication.", "postgresql.authentication.rewind.")
    keys = {row.key for row in rows() if not row.key.startswith(same)}
    assert {key for key in keys if len(re.findall(entry(key), lines)) != 1} == set()


def test_parts_take_the_place_of_what_is_between_their_marks() -> None:
    page = "a\n<!-- x -->\nSTALE\n<!-- end of x -->\nb\n"
    assert fill_page(page, {"x": "new"}) == page.replace("STALE", "new")
    with pytest.raises(ValueError, match="substring"):
        fill_page("no marks", {"x": "new"})
