"""Follows docs/tutorial.md word for word, with no PostgreSQL on the PATH.

The commands run in a directory that looks like a checkout after `make install`. Its `pgregent-data`
already has the configuration files, because these choose free ports instead of the default ones.
`make up` does everything else, from initdb on.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.operations.client.cluster_dir import DEFAULT_DIR
from pgregent.setup.up.plan import UpOptions
from pgregent.setup.up.prepare import prepare
from tests.rigs import timeouts
from tests.rigs.cluster.processes import belonging_to, kill_all_of
from tests.rigs.hosts.page import DOCS, output_differences, unmarked_blocks
from tests.rigs.waiting import LIMIT_S, until

PAGE = DOCS / "tutorial.md"
BASH = "/bin/bash"


class Terminals:
    """Runs shell commands in the checkout, with only `make` and `sleep` on the PATH."""

    def __init__(self, place: Path) -> None:
        self.place, self.checkout = place, place / "checkout"
        self.started: list[subprocess.Popen[bytes]] = []
        (programs := place / "bin").mkdir()
        for name in ("make", "sleep"):
            (programs / name).symlink_to(shutil.which(name) or name)
        self._environment = {"PATH": str(programs), "HOME": str(place), **timeouts.environment()}

    def start(self, *lines: str) -> tuple[subprocess.Popen[bytes], Path]:
        """Return the shell, which leads a process group, and the file with its output."""
        output = self.place / f"terminal-{len(self.started)}"
        with output.open("wb") as file:
            shell = subprocess.Popen(
                [BASH, "-c", "\n".join(lines)],
                cwd=self.checkout,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )
        self.started.append(shell)
        return shell, output

    def run(self, *lines: str, check: bool = True) -> str:
        shell, output = self.start(*lines)
        code = shell.wait(LIMIT_S)
        assert code == 0 or not check, f"{lines[-1]}: {output.read_text()}"
        return output.read_text()


def make_checkout(checkout: Path) -> None:
    """Share the installed programs, but not the file that tells `make` that they are up to date."""
    (venv := checkout / ".venv").mkdir(parents=True)
    for name in ("Makefile", "pyproject.toml", "requirements.lock"):
        shutil.copy(DOCS.parent / name, checkout)
    for name in ("bin", "lib"):
        (venv / name).symlink_to(Path(sys.prefix, name))
    (venv / ".installed").touch()
    _, lock = prepare(checkout / DEFAULT_DIR, UpOptions(entry_port=0, port_base=0))
    lock.release()


@pytest.fixture
def terminals(place: Path) -> Iterator[Terminals]:
    found = Terminals(place)
    make_checkout(found.checkout)
    yield found
    kill_all_of(place)
    for shell in found.started:
        shell.wait(LIMIT_S)


def press_ctrl_c(shell: subprocess.Popen[bytes]) -> None:
    os.killpg(shell.pid, signal.SIGINT)
    shell.wait(LIMIT_S)


def close_terminal(shell: subprocess.Popen[bytes]) -> None:
    """Ctrl-C may not end a loop: bash continues it if the running command handles the signal."""
    os.killpg(shell.pid, signal.SIGKILL)  # Under nohup, the shell would ignore SIGHUP.
    shell.wait(LIMIT_S)


@pytest.mark.slow
def test_the_tutorial_does_what_it_says(terminals: Terminals) -> None:
    page = PAGE.read_text()
    blocks = unmarked_blocks(PAGE, *re.findall(r"(?m)^## (.*)", page))
    # A command that is added to the page fails here.
    (make_up,), (export, list_), (create, loop), (kill,), (why, *shown), (switchover,) = (
        block.splitlines() for block in blocks
    )
    (sync_set,) = re.findall(r"`(commits wait for [^`]*)`", page)
    (history,) = re.findall(r"`(pgregent history)`", page)

    def start_cluster() -> tuple[subprocess.Popen[bytes], Path]:
        up, events = terminals.start(make_up)
        until("`ready`", lambda: re.search(r"(?m)^\S+ +ready ", events.read_text()) or up.poll())
        assert up.poll() is None, events.read_text()
        return up, events

    def commits() -> list[str]:
        """Return the server's port for each commit that the loop has printed."""
        return re.findall(r"(?m)^[\d:.]+\|(\d+)\n", printed.read_text())

    def wait_for_a_commit_elsewhere(port: str) -> str:
        until(f"a commit on a port other than {port}", lambda: commits()[-1] != port)
        return commits()[-1]

    def wait_for_both_standbys() -> None:
        any_members = re.sub(r"n\d", r"n\\d", re.escape(sync_set))
        until(sync_set, lambda: re.search(any_members, terminals.run(export, list_)))

    up, events = start_cluster()
    wait_for_both_standbys()

    terminals.run(export, create)
    writer, printed = terminals.start(export, loop)
    first_port = until("the loop's first commit", commits)[0]

    terminals.run(export, kill, check=False)
    second_port = wait_for_a_commit_elsewhere(first_port)
    until("the failover in the first terminal", lambda: "primary of term 2" in events.read_text())

    def why_says_what_the_page_shows() -> bool:
        said = terminals.run(export, why.removeprefix("$ "))
        # The verdict also depends on this machine's disks and stalls.
        said = re.sub(r"(?m)\A.*\n|^warning: .*\n  remedy: .*\n", "", said)
        assert not output_differences("\n".join(shown[1:]), said), said
        return True

    # The old primary has to rejoin first.
    until("the output of `why`", why_says_what_the_page_shows, ignoring=AssertionError)

    terminals.run(export, switchover)
    last_port = wait_for_a_commit_elsewhere(second_port)
    terms = terminals.run(export, history)
    assert "was elected" in terms and "switchover" in terms, terms

    close_terminal(writer)
    wait_for_both_standbys()
    press_ctrl_c(up)
    until("everything has stopped", lambda: not belonging_to(terminals.place))
    up, _ = start_cluster()
    query = "SELECT count(*), inet_server_port() FROM visits"
    row = terminals.run(export, f"""psql "$(pgregent dsn)" -Atc '{query}'""")
    count, port = row.strip().split("|")
    assert int(count) >= len(commits())
    assert port == last_port, "Ctrl-C causes no switchover"
    press_ctrl_c(up)
