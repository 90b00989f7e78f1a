"""Tests the check that finds recipes in the manual which no test runs, on a small example page."""

from pathlib import Path

import pytest

from tests.tools.docs.recipes import mistakes

PAGE = "## One\n\n    pgregent pause\n\nThen:\n\n"
TEST = 'SECTION = "One"\nrecipe("page.md", SECTION, "pause")\n'


@pytest.mark.parametrize(
    ("added", "places"),
    [
        ("    scope: main\n", []),
        ("    pgregent list\n", []),
        ("    pgregent list\n    pgregent resume\n", ["docs/page.md:7"]),
        ("```sh\npgregent resume\n```\n", ["docs/page.md:7"]),
        ("1. Run:\n\n       pgregent resume\n", ["docs/page.md:9"]),
        ("<!-- on db1 -->\n    pgregent resume\n", ["docs/page.md:8"]),
        ("    pgregent pause --wait\n", ["tests/test_page.py:2"]),
    ],
)
def test_a_recipe_without_a_test_is_found(added: str, places: list[str], tmp_path: Path) -> None:
    for name, text in {"docs/page.md": PAGE + added, "tests/test_page.py": TEST}.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    assert [line.partition(": ")[0] for line in mistakes(tmp_path, {})] == places
