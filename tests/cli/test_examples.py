"""Runs the examples of docs/commands.md in order on one cluster, and compares their output."""

import re
import shlex
from functools import partial
from pathlib import Path

import pytest

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.hosts.page import DOCS, output_differences, unmarked_blocks
from tests.rigs.waiting import until

REPORTS = ("list", "why", "doctor", "history")
"""These commands may be repeated, because agents learn of a change one after the other."""


@pytest.mark.postgresql(18)
def test_the_examples_print_what_the_page_shows(bin_dir: Path) -> None:
    examples = unmarked_blocks(DOCS / "commands.md", "Examples")
    assert examples
    with Cluster(bin_dir) as cluster:
        first = cluster.primary()
        names = {"n1": first, first: "n1"}  # On the page, the first primary is n1.

        def run(arguments: list[str], shown: str) -> bool:
            done = cluster.cli(*(names.get(word, word) for word in arguments))
            # The exit code of doctor also depends on this machine's disks.
            assert done.code == 0 or arguments == ["doctor"], done.message
            said = re.sub(r"(T[\d:]{8})-", r"\1+", done.message)  # Any time zone is right.
            assert not output_differences(shown, said), said
            if arguments[0] == "pause":  # Scripts read the result, so notes go to standard error.
                assert done.out.splitlines() == shown.splitlines()[-1:]
            return True

        for example in examples:
            command, _, shown = example.partition("\n")
            arguments = shlex.split(command.removeprefix("$ pgregent "))
            cluster.wait_healthy()
            if arguments[0] in REPORTS:
                until(command, partial(run, arguments, shown), ignoring=AssertionError)
            else:
                run(arguments, shown)
