"""Tests `pgregent drill` on a real cluster that `pgregent up` runs."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict

from pgregent.operations.drill.table import APPLICATION, MARK
from pgregent.operations.drill.verdict import LOST
from pgregent.postgres.programs.liveness import is_stopped
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import COMMAND, clean_environment, run_cli
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.processes import alive
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(18)

LONG_S = 180.0
"""Seconds that a drill may take on a busy machine."""


@pytest.fixture
def started(cluster: Cluster) -> Iterator[list[subprocess.Popen[str]]]:
    """Drills that run beside the test; at its end none is left."""
    found: list[subprocess.Popen[str]] = []
    yield found
    for drill in found:
        drill.kill()
        drill.wait()


def start(cluster: Cluster, started: list[subprocess.Popen[str]], fault: str) -> Any:
    command = [*COMMAND, "drill", "-d", str(cluster.dir), "--fault", fault]
    pipe = subprocess.PIPE
    started.append(
        subprocess.Popen(command, env=clean_environment(), stdout=pipe, stderr=pipe, text=True)
    )
    return started[-1]


def schemas(cluster: Cluster) -> list[Any]:
    return execute(cluster.dsn, "SELECT nspname::text FROM pg_namespace WHERE nspname ~ 'drill'")


def reports(cluster: Cluster) -> list[Path]:
    return sorted((cluster.dir / "drills").glob("*.json"))


def test_two_killed_primaries_lose_nothing(cluster: Cluster) -> None:
    before = cluster.primary()
    done = cluster.cli("drill", "--fault", "twice", timeout=LONG_S)
    assert done.code == 0, done.message
    assert "Nothing was lost" in done.out
    (file,) = reports(cluster)
    assert f"Report: {file.with_suffix('.html')}" in done.out
    found = json.loads(file.read_text())
    (played,) = found["rounds"]
    assert played["fault"] == "twice"
    assert played["members"][0] == before
    assert len(set(played["members"])) == 2
    assert 0 < played["outage_ms"] < played["whole_s"] * 1000
    recorded = played["recorded"]
    assert 0 <= recorded["min_ms"] < recorded["max_ms"]
    assert recorded["min_ms"] - 500 <= played["outage_ms"] <= recorded["max_ms"] + 500
    assert recorded["agrees"], played
    assert "The recorded downtime is within 0.5 s" in done.out
    assert found["rows"]["acknowledged"] > 100
    assert found["rows"]["lost"] == found["rows"]["repeated"] == 0
    assert found["outage_ms"]["worst"] == played["outage_ms"]
    assert cluster.unhealthy() == ""
    assert schemas(cluster) == []


def test_a_freeze_outlasts_the_failover_timeout(cluster: Cluster) -> None:
    before = cluster.wait_healthy()
    assert cluster.cli("edit-config", "-s", "failover_timeout=8", "--force").code == 0
    for name in cluster.members:
        until("the timeout", lambda n=name: cluster.status(n).get("tolerance_seconds") == 8)
    done = cluster.cli("drill", "--fault", "freeze", timeout=LONG_S)
    assert cluster.cli("edit-config", "-s", "failover_timeout=null", "--force").code == 0
    assert done.code == 0, done.message
    assert cluster.wait_healthy() != before


def test_a_lost_row_is_reported(cluster: Cluster, started: list[subprocess.Popen[str]]) -> None:
    drill = start(cluster, started, "dcs")

    def deleted() -> bool:
        one = "SELECT min(ctid) FROM pgregent_drill.written"
        try:
            found = execute(
                cluster.dsn,
                f"DELETE FROM pgregent_drill.written WHERE ctid = ({one}) RETURNING key",
            )
        except psycopg.errors.UndefinedTable:
            return False
        return len(found) == 1

    until("the drill has written a row, which is deleted", deleted, timeout=LONG_S)
    out, _ = drill.communicate(timeout=LONG_S)
    assert drill.returncode == 3, out
    assert "1 acknowledged row lost" in out
    found = json.loads(reports(cluster)[-1].read_text())
    assert found["rows"]["lost"] == 1
    assert found["violations"][0].startswith(f"{LOST}: ")


def test_ctrl_c_thaws_what_is_frozen(
    cluster: Cluster, started: list[subprocess.Popen[str]]
) -> None:
    postmaster = cluster.postmaster(cluster.wait_healthy())
    drill = start(cluster, started, "freeze")
    frozen = lambda: alive(postmaster) and is_stopped(postmaster)  # noqa: E731
    until("the primary is frozen", frozen, timeout=LONG_S, every=0.01)
    drill.send_signal(signal.SIGINT)
    out, errors = drill.communicate(timeout=LONG_S)
    assert not frozen()
    assert drill.returncode == 130, out + errors
    assert "Nothing was lost" in out
    assert schemas(cluster) == []
    cluster.wait_healthy()


@pytest.fixture
def schema(cluster: Cluster) -> Iterator[None]:
    """A schema with the name of a drill's."""
    execute(cluster.dsn, "CREATE SCHEMA pgregent_drill CREATE TABLE written (mine int)")
    yield
    execute(cluster.dsn, "DROP SCHEMA IF EXISTS pgregent_drill CASCADE")


@pytest.mark.usefixtures("schema")
def test_a_foreign_schema_or_another_drill_is_left_alone(cluster: Cluster) -> None:
    done = cluster.cli("drill", "--fault", "postgres")
    assert (done.code, done.out) == (2, "")
    assert "[foreign_schema]" in done.err
    assert execute(cluster.dsn, "SELECT mine FROM pgregent_drill.written") == []
    execute(cluster.dsn, f"COMMENT ON SCHEMA pgregent_drill IS '{MARK}'")
    with psycopg.connect(cluster.dsn, application_name=APPLICATION):
        done = cluster.cli("drill", "--fault", "postgres")
    assert (done.code, done.out) == (2, "")
    assert "[drill_in_progress]" in done.err


@pytest.mark.usefixtures("schema")
def test_agents_hit_their_own_members_only_if_their_files_allow_that(cluster: Cluster) -> None:
    """As on several hosts: the command knows one agent's file, and psql's variables. The schema is
    there as if a drill had been killed."""
    execute(cluster.dsn, f"COMMENT ON SCHEMA pgregent_drill IS '{MARK}'")
    primary = cluster.wait_healthy()
    postmaster = cluster.postmaster(primary)
    files = [cluster.dir / "nodes" / name / "agent.yml" for name in cluster.members]
    command = ("drill", "-c", str(files[0]), "--fault", "postgres")
    done = run_cli(*command)
    assert (done.code, done.out) == (2, "")
    assert "[drills_disabled]" in done.err and "n1, n2, n3" in done.err
    assert cluster.postmaster(primary) == postmaster
    for file in files:
        file.write_text(file.read_text().replace("\npgregent:\n", "\npgregent:\n  drill: true\n"))
    assert cluster.cli("reload", "--force").code == 0
    entry = conninfo_to_dict(cluster.with_password())
    names = {"host": "PGHOST", "port": "PGPORT", "user": "PGUSER", "password": "PGPASSWORD"}
    output = {variable: str(entry[name]) for name, variable in names.items()}
    drilled = subprocess.run(
        [*COMMAND, *command],
        env=clean_environment(**output, PGDATABASE="app"),
        cwd=cluster.base,
        capture_output=True,
        text=True,
        timeout=LONG_S,
        check=False,
    )
    assert drilled.returncode == 0, drilled.stdout + drilled.stderr
    assert "Nothing was lost" in drilled.stdout
    assert len(list((cluster.base / "drills").iterdir())) == 2
    assert cluster.primary() != primary


def test_without_up_nothing_is_hit(cluster: Cluster) -> None:
    """The last test: it kills `up`."""
    os.kill(cluster.up_pid, signal.SIGKILL)
    cluster.reap_up()
    done = cluster.cli("drill")
    assert (done.code, done.out) == (1, "")
    assert "run `pgregent up" in done.err
    assert cluster.unhealthy() == ""
