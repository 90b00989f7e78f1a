"""Tests the two nodes of deploy/compose in containers on debian:bookworm-slim, with the lab
report's configuration files unchanged."""

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import psycopg
import pytest

from tests.compose.containers import figures
from tests.compose.containers.engine import (
    CREATION_S,
    DEPLOY,
    NODES,
    REPORT,
    Project,
    healthy,
    members,
    primary_of,
    run,
)
from tests.compose.containers.faults import Undo, disconnect, fail_over, kill, pause, stop
from tests.compose.containers.load import load, query
from tests.rigs.hosts.page import recipe
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

pytestmark = [pytest.mark.needs("containers", "curl"), pytest.mark.timeout(1200)]

FILES = {"pg-master": "/postgres0.yml", "pg-slave": "/postgres1.yml"}
# The names of the images that the override builds; none of these is pulled.
COMPOSE = (DEPLOY / "docker-compose.yml", DEPLOY / "docker-compose.debian.yml")
THIRD = "haproxy-watch"


def mounts_of_the_report(directory: Path) -> Path:
    """An override that mounts the report's files in place of ours."""
    lines = ["services:"]
    for service in (*NODES, "haproxy-watch", "pgbouncer"):
        lines += [f"  {service}:", "    volumes:"]
        for name in ("postgres0.yml", "postgres1.yml"):
            if service not in NODES or FILES[service] == f"/{name}":
                lines.append(f"      - {REPORT / name}:/{name}:ro")
    override = directory / "report.yml"
    override.write_text("\n".join(lines) + "\n")
    return override


@pytest.fixture(scope="module")
def two(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    override = mounts_of_the_report(tmp_path_factory.mktemp("override"))
    with Project("pgregenttwo", DEPLOY, *COMPOSE, override) as project:
        project.up()
        until("the cluster is healthy", healthy, timeout=CREATION_S)
        yield project


def member_of_role(role: str) -> str:
    return next(n for n, row in members(THIRD, "/postgres0.yml").items() if row["Role"] == role)


def test_commands_from_a_third_container(two: Project) -> None:
    # Usually postgresql0; the other one where its container started seconds earlier.
    leader = member_of_role("Leader")
    assert {leader, member_of_role("Quorum Standby")} == {"postgresql0", "postgresql1"}
    asked = ("docker", "exec", THIRD, "pgregent")
    history = run(*asked, "history", "-c", "/postgres1.yml", "-f", "tsv")
    assert f"{leader} created the cluster" in history
    dsn = run(*asked, "dsn", "-c", "/postgres1.yml")
    assert dsn == "host=pg-master,pg-slave port=5432,5432 target_session_attrs=read-write\n"


def test_stats_and_read_only_port_answer(two: Project) -> None:
    for port in (6000, 7000):
        page = run("curl", "-fsS", f"http://127.0.0.1:{port}/")
        assert "postgresql1" in page
    until("a standby", lambda: query(5436, "SELECT pg_is_in_recovery()") == [(True,)])


def test_switchover_from_a_third_container(two: Project) -> None:
    standby = member_of_role("Quorum Standby")
    with load(first_number=100) as running:
        running.strike()
        asked = ("docker", "exec", THIRD, "pgregent", "switchover", "-c", "/postgres0.yml")
        said = run(*asked, "--candidate", standby, "--force")
        assert f"Successfully switched over to '{standby}'" in said
        running.resumes()
    figures.note("pgregent switchover, two nodes", running)
    until("the cluster is healthy", healthy)


def test_the_pooler_fails_no_transaction_in_planned_changes(two: Project) -> None:
    switchover = ("docker", "exec", THIRD, "pgregent", "switchover", "-c", "/postgres0.yml")
    two("--profile", "pooler", "up", "-d", "--no-deps", "pgbouncer")
    try:
        until("the primary knows the pooler", lambda: "will be paused" in two.logs(*NODES))
        with load(first_number=150, port=6432) as running:
            run(*switchover, "--force")
            running.resumes()
            until("the cluster is healthy", healthy)
            undo = stop(primary_of())
            running.resumes()
    finally:
        run("docker", "rm", "--force", "pgbouncer")
    undo()
    until("the cluster is healthy", healthy)
    assert [attempt for attempt in running.writers.history if attempt.outcome != "ok"] == []


def test_a_gate_in_a_container_follows_the_primary(two: Project, tmp_path: Path) -> None:
    """The manual's command, on the project's network, whose agents have no TLS."""
    (tmp_path / "ca.crt").touch()
    port, old = free_port(), primary_of()
    command = recipe("gate.md", "Run it in a container").strip().replace("-v gate:", "-v ")
    command = command.replace(" host ", f" pgregenttwo_default -p 127.0.0.1:{port}:5432 ")
    command = re.sub("--cacert .*", f"--agent {old}", command)
    gate = run("sh", "-c", f"{command} --listen 0.0.0.0:5432", cwd=tmp_path).strip()

    def wait_served() -> None:
        until("the gate", lambda: query(port, "SELECT 1"), ignoring=psycopg.OperationalError)

    try:
        wait_served()
        with load(first_number=170, port=port) as running:
            undo = disconnect(old)
            running.resumes()
        # Only its state file names the other member.
        run("docker", "restart", gate)
        wait_served()
    finally:
        run("docker", "rm", "--force", "--volumes", gate)
    undo()
    until("the cluster is healthy", healthy)


def test_a_refused_switchover_says_why(two: Project) -> None:
    asked = "pgregent switchover -c /postgres0.yml --candidate nobody --force"
    said = run("docker", "exec", THIRD, "sh", "-c", f"{asked} 2>&1; echo $?")
    assert "nobody is not a synchronous standby" in said
    assert said.endswith("2\n")


# The pooler's test and test_report.py stop a primary, too.
STOP = pytest.param(2, stop, marks=pytest.mark.exhaustive)


@pytest.mark.parametrize(("number", "fault"), [STOP, (3, kill), (4, pause), (5, disconnect)])
def test_the_primary_fails(two: Project, number: int, fault: Callable[[str], Undo]) -> None:
    fail_over(NODES, number * 100, fault)


def test_the_diverged_member_was_rewound(two: Project) -> None:
    """Not cloned: with the report's socket in the data directory, pg_rewind would have failed."""
    lines = two("logs", "--no-color", "pg-master", "pg-slave").splitlines()
    assert any("rejoin" in line and "rewinding from" in line for line in lines)
    assert not any("rewind: pg_rewind failed" in line for line in lines)
    assert not any("is unusable; cloning" in line for line in lines)
