"""Compares pgregent with a real Patroni, and tests that docs/from-patroni.md lists exactly the
differences that are found."""

import re
import shutil
import sys
from pathlib import Path

import pytest

from tests.patroni.side_by_side import Story
from tests.rigs.cluster.command import COMMAND
from tests.rigs.places import make_directory
from tests.rigs.ports import free_ports

PAGE = Path(__file__).parents[2] / "docs" / "from-patroni.md"
HEADING = "## What your files and programs see\n"

pytestmark = [pytest.mark.needs("etcd", "root"), pytest.mark.postgresql(15)]


def listed() -> set[tuple[str, str]]:
    """Each kind and name in the page's table."""
    section = PAGE.read_text().partition(HEADING)[2].partition("\n## ")[0]
    rows = re.findall(r"^\| ([^|]+) \| (`[^|]+) \|", section, re.MULTILINE)
    return {(kind, name) for kind, names in rows for name in re.findall("`([^`]+)`", names)}


def test_the_page_lists_exactly_the_differences(bin_dir: Path) -> None:
    root, ports = make_directory("pgregent-differ-"), free_ports(4)
    try:
        theirs, ours = (
            Story(root / "run", bin_dir, ports, command).run()
            for command in ((sys.executable, "-m", "patroni"), (*COMMAND, "agent"))
        )
    finally:
        shutil.rmtree(root)
    differing = {key for key in {*theirs, *ours} if theirs[key] != ours[key]}
    mistakes = [f"listed, but the same: {key}" for key in sorted(listed() - differing)]
    for key in sorted(differing - listed()):
        a, b = theirs[key], ours[key]
        at = next(at for at in (*a, *b) if a.get(at) != b.get(at))
        mistakes.append(f"not listed: {key}: {at}: Patroni {a.get(at)!r}, here {b.get(at)!r}")
    assert not mistakes, "\n".join(mistakes)
