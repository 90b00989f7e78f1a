"""This pytest plugin runs only the tests that a file lists, in that order.

Thousands of node ids do not fit into a command line, and pytest cannot parse every id back.
"""

from collections.abc import Generator, Iterable
from pathlib import Path

import pytest


def write(path: Path, tests: Iterable[str]) -> str:
    """Write a list of node ids, and return the option that selects them."""
    path.write_text("".join(f"{test}\n" for test in tests))
    return f"--only={path}"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--only", type=Path, help="a file with the node id of a test in each line")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None]:
    yield
    if path := config.getoption("only"):
        places = {test: place for place, test in enumerate(path.read_text().splitlines())}
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in places])
        kept = [item for item in items if item.nodeid in places]
        items[:] = sorted(kept, key=lambda item: places[item.nodeid])
