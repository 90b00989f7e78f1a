"""Tests that the agent of a real primary keeps sending heartbeats while a check waits for a
file."""

import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import BinaryIO

import pytest

from pgregent.common.utilities.timeline_history import STUB
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.cluster.processes import belonging_to, command_line
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(18)


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(bin_dir, ("a", "b")) as made:
        made.start("a").wait_passing("/primary")
        made.start("b").wait_healthy()
        yield made


def _make_pipe(path: Path) -> None:
    """Replace a file by a named pipe, whose readers wait as they would for a stalled disk."""
    os.mkfifo(pipe := path.with_name("pipe"))
    own(pipe)
    pipe.replace(path)


def _hold_reader(pipe: Path) -> BinaryIO:
    """Wait until the pipe has a reader. That reader hangs until the returned file is closed."""

    def writer() -> BinaryIO:
        return open(os.open(pipe, os.O_WRONLY | os.O_NONBLOCK), "wb")

    return until(f"{pipe.name} has a reader", writer, ignoring=OSError)


def _wait_for_heartbeat(cluster: ConfiguredCluster) -> None:
    """Wait until the primary's agent has observed a write, answered, and sent new heartbeats."""
    cluster.sql("a", "CREATE TABLE written (); DROP TABLE written")
    ((written,),) = cluster.sql("a", "SELECT pg_current_wal_flush_lsn() - '0/0'")

    def observed() -> int:
        return cluster.get("a", "/patroni")[1]["xlog"]["location"]

    def heard() -> int:
        return next(m["beat"] for m in cluster.status("b")["members"] if m["name"] == "a")

    until("the agent reports the write", lambda: observed() >= written, ignoring=KeyError)
    before = until("the standby's agent answers", heard, ignoring=KeyError)
    until("another heartbeat arrives", lambda: heard() > before, ignoring=KeyError)
    assert cluster.passes("/primary") == ["a"]


def test_the_agent_works_while_the_check_of_an_upgrade_hangs(cluster: ConfiguredCluster) -> None:
    options = cluster.members["a"].data_dir / "postmaster.opts"
    content = options.read_bytes()
    _make_pipe(options)
    with ThreadPoolExecutor(1) as commands:
        check = commands.submit(cluster.cli, "upgrade", "--check", "--to", str(cluster.bin_dir))
        with _hold_reader(options) as file:
            _wait_for_heartbeat(cluster)
            assert not check.done()
            file.write(content)
        assert check.result().code == 0, check.result().message
    options.unlink()
    options.write_bytes(content)
    own(options)


def test_the_agent_works_while_the_check_of_a_restore_hangs(cluster: ConfiguredCluster) -> None:
    """The check's programs also do not outrank a server that was made nicer, as at a CPU limit."""
    ((system_id,),) = cluster.sql("a", "SELECT system_identifier FROM pg_control_system()")
    archive, backup = cluster.base / "archive", cluster.base / "backup"
    history = archive / str(system_id) / "00000002.history"
    history.parent.mkdir(parents=True)
    backup.mkdir(mode=0o700)
    own(backup)
    program = [*as_servers_user(), cluster.bin_dir / "pg_basebackup", "--no-sync", "-c", "fast"]
    subprocess.run([*program, "-d", cluster.direct("a"), "-D", backup], check=True)
    _make_pipe(history)
    nicer = min(19, os.getpriority(os.PRIO_PROCESS, 0) + 1)
    os.setpriority(os.PRIO_PROCESS, cluster.postmaster("a"), nicer)

    with ThreadPoolExecutor(1) as commands:
        source = ("--member", "a", "--backup", str(backup), "--archive", str(archive))
        check = commands.submit(cluster.cli, "restore", "--check", *source)
        # While cp is held, its copy is replaced, so that the agent itself hangs next.
        with _hold_reader(history):
            pattern = f"a/data.pgregent/restore.tmp-*/{history.name}"
            (copy,) = until("cp has begun", lambda: list(cluster.base.glob(pattern)))
            (cp,) = (pid for pid in belonging_to(cluster.base) if command_line(pid)[:1] == ["cp"])
            niceness = os.getpriority(os.PRIO_PROCESS, cp)
            _make_pipe(copy)
        with _hold_reader(copy) as file:
            _wait_for_heartbeat(cluster)
            assert not check.done()
            file.write(STUB)
        assert check.result().code == 0, check.result().message
    assert niceness == nicer
