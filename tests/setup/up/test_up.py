"""Tests `pgregent up` with the stand-ins of standin.py for the agents and the entry point."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pgregent.cli.list import NO_ANSWER
from pgregent.member.config.lockfile import lock_holder
from pgregent.operations.client import cluster_processes as processes
from pgregent.operations.client.cluster_dir import ClusterDir, open_cluster
from pgregent.setup.up.plan import UpOptions
from pgregent.setup.up.prepare import prepare
from tests.rigs.api.statuses import status_json
from tests.rigs.cli.refusals import assert_names
from tests.rigs.cluster.command import COMMAND, OBEYING_MODES, run_cli, run_command
from tests.rigs.cluster.nodes import Events
from tests.rigs.waiting import LIMIT_S, until
from tests.setup.up.standin import REFUSAL, STATUS

STANDIN = Path(__file__).with_name("standin.py")
FREE = ("--entry-port", "0", "--port-base", "0")
SUCCESSION = "no standby could take over now"


class Up:
    """One running `up --json`. Unlike a Cluster, it has no PostgreSQL and never becomes ready."""

    def __init__(self, path: Path, *arguments: str) -> None:
        self.path = path
        status = status_json(serving=False, succession=SUCCESSION)
        self.process = subprocess.Popen(
            [sys.executable, str(STANDIN), "up", str(path), *arguments],
            env=os.environ | {STATUS: json.dumps(status)},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        assert self.process.stdout is not None
        self._events = Events(self.process.stdout)

    def events(self, kind: str, count: int = 1, **fields: object) -> list[dict[str, Any]]:
        """Wait for `count` events of that kind with those fields, and return all such events."""
        until(f"{count} × {kind}", lambda: len(self._events.named(kind, 0, **fields)) >= count)
        return [event.body for event in self._events.named(kind, 0, **fields)]

    def ended(self) -> tuple[int, str]:
        """Wait until `up` exits; return its exit code and standard error."""
        assert self.process.stderr is not None
        return self.process.wait(LIMIT_S), self.process.stderr.read().decode()

    def end(self, number: signal.Signals = signal.SIGINT) -> tuple[int, str]:
        self.process.send_signal(number)
        return self.ended()


@pytest.fixture
def ups(place: Path) -> Iterator[Callable[..., Up]]:
    made: list[Up] = []

    def start(*arguments: str, path: Path = place / "cluster") -> Up:
        made.append(Up(path, *arguments))
        return made[-1]

    yield start
    for one in made:
        one.process.kill()
        one.process.wait(LIMIT_S)
        if (one.path / "cluster.json").exists():
            for pid in running_pids(one.path):
                os.kill(pid, signal.SIGKILL)


def running_pids(path: Path) -> list[int]:
    cluster = open_cluster(path)
    locks = [cluster.gate_lock, *(cluster.agent_lock(n.name) for n in cluster.nodes)]
    return [pid for lock in locks if (pid := lock_holder(lock)) is not None]


def wait_until_all_run(up: Up) -> None:
    """Wait until the three agents and the entry point run."""
    assert {event["member"] for event in up.events("hello", 3)} == {"n1", "n2", "n3"}
    until("all four run", lambda: len(running_pids(up.path)) == 4)


@pytest.mark.slow
def test_a_second_up_is_refused_and_one_after_ctrl_c_resumes(ups: Callable[..., Up]) -> None:
    up = ups(*FREE)
    wait_until_all_run(up)
    assert len(running_pids(up.path)) == 4
    cluster = open_cluster(up.path)
    second = run_cli("up", str(up.path))
    assert second.code == 2
    assert f"running for {up.path} (process {up.process.pid})" in second.err
    assert up.end(signal.SIGINT) == (0, "")
    assert running_pids(up.path) == []
    again = ups()
    wait_until_all_run(again)
    assert open_cluster(up.path) == cluster
    assert again.end(signal.SIGTERM)[0] == 0


@pytest.mark.slow
def test_a_killed_up_leaves_the_cluster_to_the_next_one(ups: Callable[..., Up]) -> None:
    up = ups(*FREE)
    wait_until_all_run(up)
    before = running_pids(up.path)
    up.process.kill()
    up.process.wait(LIMIT_S)
    assert running_pids(up.path) == before
    again = ups()
    assert all("adopted" in event["why"] for event in again.events("started", 4))
    assert running_pids(up.path) == before
    assert again.end()[0] == 0
    assert running_pids(up.path) == []


@pytest.mark.slow
def test_killed_processes_are_started_again(ups: Callable[..., Up]) -> None:
    up = ups(*FREE)
    wait_until_all_run(up)
    for pid in running_pids(up.path):
        os.kill(pid, signal.SIGKILL)
    assert {event["process"] for event in up.events("exited", 4)} == {
        *("agent n1", "agent n2", "agent n3"),
        "gate",
    }
    until("all four run", lambda: len(running_pids(up.path)) == 4)
    # They may not have installed their signal handlers yet.
    assert up.end()[0] == 0
    assert [event["why"] for event in up.events("exited", 8)[4:]] == ["process stopped"] * 4


@pytest.mark.slow
def test_agent_restart_replaces_one_agent(ups: Callable[..., Up]) -> None:
    up = ups(*FREE)
    wait_until_all_run(up)
    before = running_pids(up.path)
    done = run_cli("agent-restart", "n2", "-d", str(up.path))
    assert done.code == 0, done.err
    after = running_pids(up.path)
    assert len(after) == 4
    assert len(set(before) & set(after)) == 3
    wrong = run_cli("agent-restart", "n22", "-d", str(up.path))
    assert wrong.code == 2
    assert 'did you mean "n2"?' in wrong.err
    file = open_cluster(up.path).agent_file("n2")
    file.write_text(f"{file.read_text()}\nconsul: {{host: x}}\n")
    refused = run_cli("agent-restart", "n2", "-d", str(up.path))
    assert refused.code == 2 and "consul" in refused.err
    assert running_pids(up.path) == after
    assert up.end()[0] == 0


@pytest.mark.slow
def test_up_reports_agents_that_cannot_start_and_exits(ups: Callable[..., Up], place: Path) -> None:
    cluster, lock = prepare(place / "cluster", UpOptions(entry_port=0, port_base=0))
    lock.release()
    for node in cluster.nodes:
        (cluster.node_dir(node.name) / "refuse").touch()
    up = ups()
    assert REFUSAL in up.events("exited", code=2)[0]["why"]
    (stopped,) = up.events("stopped")
    assert f"agent n3: {REFUSAL}" in stopped["why"]
    assert up.process.wait(LIMIT_S) == 2
    assert running_pids(up.path) == []


@pytest.mark.slow
def test_list_why_ps_and_dsn_show_the_agents_status(ups: Callable[..., Up]) -> None:
    up = ups(*FREE)
    wait_until_all_run(up)
    cluster = open_cluster(up.path)
    directory = ("-d", str(up.path))
    agent = lock_holder(cluster.agent_lock("n3"))
    assert agent is not None
    os.kill(agent, signal.SIGSTOP)
    try:
        rows = json.loads(run_cli("list", "-f", "json", *directory).out)
        assert [row["Member"] for row in rows] == ["n1", "n2", "n3"]
        assert rows[0]["Host"] == f"127.0.0.1:{cluster.nodes[0].port}"
        assert rows[2]["Why"] == NO_ANSWER
        assert SUCCESSION in run_cli("list", *directory).out
        assert_names(run_cli("why", *directory).out, SUCCESSION, f"n3: {NO_ANSWER}")
    finally:
        os.kill(agent, signal.SIGCONT)
    shown = json.loads(run_cli("ps", *directory).out)
    assert shown["members"]["n3"] == {"agent": agent, "guard": None, "postmaster": None}
    assert shown["up"] == up.process.pid
    assert shown["gate"] == processes.gate_pid(cluster)
    nobody = run_cli("ps", "-q", "primary", *directory)
    assert (nobody.code, nobody.out) == (1, "")
    assert run_cli("dsn", *directory).out.strip() == cluster.dsn()
    assert up.end()[0] == 0
    silent = run_cli("list", *directory)
    assert silent.code == 1
    assert "`pgregent up`" in silent.err


def test_a_stale_postmaster_pid_is_ignored(cluster: ClusterDir) -> None:
    cluster.data_dir("n1").mkdir(parents=True)
    for content in (f"{os.getpid()}\n", "4194304\n", "", "x\n"):
        (cluster.data_dir("n1") / "postmaster.pid").write_text(content)
        assert processes.member_processes(cluster, "n1").postmaster is None


@pytest.mark.slow
def test_a_refusal_changes_nothing(place: Path) -> None:
    target = place / "new"
    for arguments in (("--nodes", "8"), ("--bin-dir", str(place)), ("--entry-port", "70000")):
        refused = run_cli("up", str(target), *FREE, *arguments)
        assert refused.code == 2
        assert len(refused.err.strip().splitlines()) == 1, refused.err
        assert not target.exists()
    (place / "letters").touch()
    refused = run_cli("up", str(place), *FREE)
    assert refused.code == 2
    assert "[foreign_directory]" in refused.err
    assert [p.name for p in place.iterdir()] == ["letters"]


@contextmanager
def mounted(place: Path, options: str) -> Iterator[Path]:
    """Mount a separate file system. Needs root."""
    path = place / "mounted"
    path.mkdir()
    argv = ["mount", "-t", "tmpfs", "-o", options, "tmpfs", str(path)]
    subprocess.run(argv, check=True)
    try:
        yield path
    finally:
        subprocess.run(["umount", str(path)], check=True)


@pytest.mark.needs("root")
def test_a_full_disk_is_refused_before_anything_is_made(place: Path) -> None:
    with mounted(place, "size=8m,mode=0755") as small:
        refused = run_cli("up", str(small / "new"), *FREE)
        assert refused.code == 2
        assert "[disk_full]" in refused.err
        assert list(small.iterdir()) == []


@pytest.mark.needs("root")
def test_a_disk_that_may_not_be_written_is_one_clear_error(place: Path) -> None:
    with mounted(place, "size=2g,ro,mode=0755") as path:
        refused = run_cli("up", str(path / "new"), *FREE)
        assert refused.code == 2
        assert f"Read-only file system: {path}/new" in refused.err
        assert len(refused.err.strip().splitlines()) == 1


def test_no_permission_is_one_clear_error(place: Path) -> None:
    place.chmod(0o555)
    refused = run_command(*OBEYING_MODES, *COMMAND, "up", str(place / "new"), *FREE)
    assert refused.code == 2
    assert f"Permission denied: {place}/new" in refused.err
    assert len(refused.err.strip().splitlines()) == 1


def test_commands_and_help() -> None:
    wrong = run_cli("lst")
    assert wrong.code == 2
    assert 'did you mean "list"?' in wrong.err
    helped = run_cli("--help")
    assert "agent-restart" in helped.out
    assert "gate" in helped.out.split("Services:")[1]
