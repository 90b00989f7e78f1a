"""Tests that clients who share a server connection do not share a session, and that drivers work
with that. The programs in clients/ let two connections take turns. In each round, they print its
number times 2 and times 3; every other round is in a transaction block."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from pgregent.setup.up.pooler import find_pgbouncer
from tests.rigs import newest, unstable
from tests.rigs.applications import drivers
from tests.rigs.cluster.lone_pooler import HOST, LonePooler, lone_pooler
from tests.rigs.cluster.plain import PlainCluster, PlainServer
from tests.rigs.waiting import LIMIT_S

pytestmark = [pytest.mark.needs("pgbouncer"), pytest.mark.postgresql(18)]

CLIENTS = Path(__file__).with_name("clients")
ROUNDS = 12
"""psycopg and JDBC name a statement after five executions."""
PRODUCTS = [str(number * factor) for number in range(ROUNDS) for factor in (2, 3)]
UNKNOWN_STATEMENT = "error 26000"
SESSION = """
SELECT pg_backend_pid(), current_user, session_user,
    nullif(current_setting('app.tenant', true), ''),
    current_setting('search_path'), current_setting('TimeZone'), to_regclass('pg_temp.private'),
    (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()),
    (SELECT count(*) FROM pg_prepared_statements), (SELECT count(*) FROM pg_listening_channels()),
    (SELECT count(*) FROM pg_cursors WHERE is_holdable)
"""


@pytest.fixture(scope="module")
def server(bin_dir: Path) -> Iterator[PlainServer]:
    with PlainCluster(bin_dir, nodes=1) as cluster:
        yield cluster.servers[0]


@pytest.fixture(
    params=[
        "installed",
        pytest.param("trixie", marks=pytest.mark.needs("newest")),
        pytest.param("unstable", marks=pytest.mark.needs("newest")),
    ]
)
def program(request: pytest.FixtureRequest) -> Path:
    if request.param == "installed":
        return Path(find_pgbouncer())
    if request.param == "unstable":
        return newest.bin_dir() / "pgbouncer"
    files = ["usr/sbin/pgbouncer"]
    folder = unstable.unpacked("pgbouncer-trixie", ["pgbouncer"], "programs", files, ["trixie"])
    return folder / "pgbouncer"


@pytest.fixture
def pooler(server: PlainServer, program: Path) -> Iterator[LonePooler]:
    with lone_pooler(server, program, "default_pool_size = 1") as found:
        yield found


def connect(pooler: LonePooler, **options: str) -> psycopg.Connection:
    return psycopg.connect(pooler.conninfo, autocommit=True, prepare_threshold=None, **options)


def test_no_client_gets_the_session_of_another(pooler: LonePooler) -> None:
    with connect(pooler) as first, connect(pooler) as second:
        clean = second.execute(SESSION).fetchone()
        for statement in (
            "SET app.tenant = 'a'",
            "SET search_path = a",
            "SET TimeZone = 'Asia/Tokyo'",
            "SET ROLE pg_monitor",
            "SET SESSION AUTHORIZATION pg_monitor",
            "CREATE TEMPORARY TABLE private ()",
            "SELECT pg_advisory_lock(1)",
            "PREPARE private AS SELECT 1",
            "DECLARE private CURSOR WITH HOLD FOR SELECT 1",
            "LISTEN private",
        ):
            first.execute(statement)
            assert second.execute(SESSION).fetchone() == clean, statement


def test_a_client_keeps_its_encoding_time_zone_and_name(pooler: LonePooler) -> None:
    names = ["client_encoding", "TimeZone", "application_name"]
    with connect(pooler, client_encoding="LATIN1", application_name="shop") as conn:
        conn.execute("SET TimeZone = 'Asia/Tokyo'")
        found = [conn.execute(f"SHOW {name}").fetchone()[0] for name in names]
    assert found == ["LATIN1", "Asia/Tokyo", "shop"]


def output_of(driver: str, statements: str, server: PlainServer, pooler: LonePooler) -> list[str]:
    command = {
        "psycopg": [sys.executable, CLIENTS / "psycopg_client.py"],
        "asyncpg": [sys.executable, CLIENTS / "asyncpg_client.py"],
        "jdbc": ["java", "-XX:TieredStopAtLevel=1", CLIENTS / "JdbcClient.java"],
        "node-postgres": ["node", CLIENTS / "node_client.js"],
    }[driver]
    env = os.environ | {
        "PYTHONPATH": str(drivers.python_path()),
        "CLASSPATH": drivers.class_path(),
        "NODE_PATH": str(drivers.node_path()),
    }
    url = f"postgresql://{HOST}:{pooler.port}/postgres?user=postgres&password={server.password}"
    command += [url, statements, str(ROUNDS)]
    return subprocess.check_output(command, env=env, text=True, timeout=LIMIT_S).splitlines()


@pytest.mark.needs("drivers")
@pytest.mark.parametrize("driver", ["psycopg", "asyncpg", "jdbc", "node-postgres"])
def test_prepared_statements_work_or_fail_with_an_error(
    server: PlainServer, program: Path, pooler: LonePooler, driver: str
) -> None:
    assert output_of(driver, "unnamed", server, pooler) == PRODUCTS
    named = output_of(driver, "named", server, pooler)
    version = subprocess.check_output([program, "--version"], text=True, timeout=LIMIT_S)
    if int(re.findall(r"\d+", version)[1]) >= 24:  # It tracks named statements by default.
        assert named == PRODUCTS
    else:
        assert named == [*PRODUCTS[: len(named) - 1], UNKNOWN_STATEMENT]
