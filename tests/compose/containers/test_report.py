"""Runs the published lab report (tests/rigs/lab_report) in containers, from its first command to
its last, with pgregent in Patroni's place.

Its files are unchanged but for the Dockerfile, which starts from our image; its SQL is corrected
where it has surplus commas, and where it fixes the number of a serial column.
"""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from tests.compose.containers import figures
from tests.compose.containers.engine import (
    CREATION_S,
    REPORT,
    Project,
    healthy,
    members,
    primary_of,
    run,
)
from tests.compose.containers.load import ENTRY_PORT, load, query
from tests.rigs.waiting import until

pytestmark = [pytest.mark.needs("containers", "curl"), pytest.mark.timeout(1200)]

HERE = Path(__file__).parent / "report"
MASTER, SLAVE = 5433, 5434


def write_report(directory: Path) -> None:
    """The report's files in a directory."""
    shutil.copytree(HERE, directory, dirs_exist_ok=True)
    for name in ("postgres0.yml", "postgres1.yml"):
        shutil.copy(REPORT / name, directory / name)
    (directory / "haproxy").mkdir()
    shutil.copy(REPORT / "haproxy.cfg", directory / "haproxy" / "haproxy.cfg")


@pytest.fixture(scope="module")
def report(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    directory = tmp_path_factory.mktemp("report")
    write_report(directory)
    with Project("pgregentreport", directory) as project:
        project.up()
        until("the cluster is healthy", healthy, timeout=CREATION_S)
        if primary_of() == "pg-slave":
            # On a busy machine the report's master can start too late to create the cluster.
            asked = "patronictl -c /postgres0.yml switchover --candidate postgresql0 --force"
            run("docker", "exec", "pg-master", *asked.split())
            until("the cluster is healthy", healthy)
        query(MASTER, "CREATE TABLE users (id SERIAL PRIMARY KEY, email VARCHAR(100))")
        yield project


def test_the_logs_name_leader_and_standby_in_one_line(report: Project) -> None:
    lines = report("logs", "--no-color").splitlines()
    assert any("pg-slave" in x and "postgresql1: follow" in x and "postgresql0" in x for x in lines)
    assert any("pg-master" in x and "postgresql0: primary" in x for x in lines)


def test_the_image_has_patronis_commands_and_pgbackrest(report: Project) -> None:
    assert (HERE / "docker-compose.yml").read_text().count("command: patroni /postgres") == 2
    listed = run("docker", "exec", "pg-slave", "patronictl", "-c", "/postgres1.yml", "list")
    assert re.search(r"postgresql0 +\| pg-master +\| Leader +\| running", listed)
    assert run("docker", "exec", "pg-slave", "pgbackrest", "version").startswith("pgBackRest")


def test_the_image_has_what_the_chart_runs_in_pods(report: Project) -> None:
    assert run("docker", "exec", "pg-slave", "openssl", "version").startswith("OpenSSL")
    program = "import sys; print(sys.version)"
    assert run("docker", "exec", "pg-slave", "python", "-ISc", program).startswith("3.15.")


def test_rows_are_replicated_and_the_standby_refuses_writes(report: Project) -> None:
    query(MASTER, "INSERT INTO users (email) VALUES ('test@gmail.com')")
    until(
        "the row is on pg-slave",
        lambda: ("test@gmail.com",) in query(SLAVE, "SELECT email FROM users"),
        ignoring=psycopg.errors.UndefinedTable,
    )
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        query(SLAVE, "INSERT INTO users (email) VALUES ('slave@gmail.com')")


def test_the_entry_point_writes(report: Project) -> None:
    until("the entry point has found the primary", _can_write)
    assert ("entry@gmail.com",) in query(MASTER, "SELECT email FROM users")


def _can_write() -> bool:
    """Whether HAProxy uses only the primary. After its start and after a switchover, it takes
    turns between both members until their checks have failed, so one write proves nothing."""
    try:
        for _ in (MASTER, SLAVE):
            query(ENTRY_PORT, "INSERT INTO users (email) VALUES ('entry@gmail.com')")
    except psycopg.OperationalError, psycopg.errors.ReadOnlySqlTransaction:
        return False
    return True


def test_down_and_up_keeps_everything(report: Project) -> None:
    """ZooKeeper has no volume of its own: it comes back empty beside full data directories."""
    before = query(MASTER, "SELECT * FROM users ORDER BY id")
    identifier = query(MASTER, "SELECT system_identifier FROM pg_control_system()")
    report("down")
    report.up()
    until("the cluster is healthy", healthy)
    assert query(MASTER, "SELECT * FROM users ORDER BY id") == before
    assert query(MASTER, "SELECT system_identifier FROM pg_control_system()") == identifier
    until("and so is the standby", lambda: query(SLAVE, "SELECT count(*) FROM users"))
    assert query(SLAVE, "SELECT system_identifier FROM pg_control_system()") == identifier
    assert "restored from the members' copies" in report("logs", "--no-color")
    assert "aside" not in run("docker", "exec", "pg-master", "ls", "/var/lib/postgresql/data")
    assert "aside" not in run("docker", "exec", "pg-slave", "ls", "/var/lib/postgresql/data")


def test_running_agents_restore_a_removed_cluster(report: Project) -> None:
    def restorations() -> int:
        return report("logs", "--no-color").count("restored from the members' copies")

    before, rows = restorations(), members("pg-master", "/postgres0.yml")
    (leader,) = (name for name, row in rows.items() if row["Role"] == "Leader")
    answers = f"printf '%s\\n' my_cluster 'Yes I am aware' {leader}"
    remove = "patronictl -c /postgres0.yml remove my_cluster"
    run("docker", "exec", "pg-master", "sh", "-c", f"{answers} | {remove}")
    until("the keys are restored", lambda: restorations() > before)
    until("the cluster is healthy", healthy)


def test_failover_when_the_master_is_stopped(report: Project) -> None:
    """Through the report's own HAProxy, whose checks bound the time."""
    master = primary_of()
    other, config = ("pg-slave", "/postgres1.yml") if master == "pg-master" else (
        "pg-master", "/postgres0.yml")  # fmt: skip
    until("the entry point has found the primary", _can_write)
    with load(first_number=0) as running:
        running.strike()
        run("docker", "stop", master)
        running.resumes()
    figures.note("docker stop of the primary, the report's haproxy.cfg", running)
    assert primary_of() == other
    query(ENTRY_PORT, "INSERT INTO users (email) VALUES ('after@gmail.com')")
    run("docker", "start", master)
    until("it streams as a standby", healthy)
    rows = members(other, config)
    assert sorted(str(row["State"]) for row in rows.values()) == ["running", "streaming"]
