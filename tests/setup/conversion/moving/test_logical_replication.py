"""Runs the steps of docs/moving.md that move a database into a new cluster of another major
version, while an application writes. The old server's role is no superuser, as in a cloud."""

import os
import re
import shlex
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from tests.rigs.cluster.command import Finished, run_command
from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import PlainCluster, PlainServer
from tests.rigs.hosts.page import recipe
from tests.rigs.suites.postgresql import reachable
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(16)

PAGE = "moving.md"
SECTION = "By logical replication"
OLD_PASSWORD = "it's old"
ROLES = """
    CREATE ROLE admin LOGIN REPLICATION PASSWORD 'it''s old' IN ROLE pg_signal_backend;
    CREATE ROLE readers;
    CREATE ROLE shop LOGIN PASSWORD 'it''s old' IN ROLE readers ROLE admin;
    CREATE ROLE standby NOLOGIN;  -- The new cluster replicates with a role of this name.
"""
SCHEMA = """
    CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int, at timestamptz
        DEFAULT now(), twice int GENERATED ALWAYS AS (2 * n) STORED, price float8 DEFAULT random());
    CREATE SCHEMA "Odd names";
    CREATE TABLE "Odd names"."no key*" (n int, t text);
    CREATE TABLE events (n int) PARTITION BY HASH (n);
    CREATE TABLE even PARTITION OF events FOR VALUES WITH (MODULUS 2, REMAINDER 0);
    CREATE TABLE odd PARTITION OF events FOR VALUES WITH (MODULUS 2, REMAINDER 1);
    CREATE UNLOGGED TABLE cache AS SELECT 7 AS n;
    CREATE SEQUENCE unused;
    ALTER SEQUENCE unused RESTART 500;
    INSERT INTO orders (n) SELECT -n FROM generate_series(1, 5000) n;
    CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM orders;
    SELECT lo_from_bytea(4711, 'large');
    GRANT SELECT ON orders TO readers;
    ALTER DATABASE shop SET DateStyle = 'German';
"""
WORK = """
    INSERT INTO orders (n) VALUES ({n});
    INSERT INTO "Odd names"."no key*" VALUES ({n}, 'new');
    UPDATE "Odd names"."no key*" SET t = 'old' WHERE n = {n} - 1;
    INSERT INTO events VALUES ({n});
    DELETE FROM events WHERE n = {n} - 3;
    SELECT pg_sleep(0.02);
"""


class Move:
    """The two sides, and the operator's shell."""

    def __init__(self, old: PlainServer, new: ConfiguredCluster) -> None:
        self.new = new
        self.old_address = f"host={HOST} port={old.port} dbname=shop user=admin"
        self.application = make_conninfo(self.old_address, user="shop", password=OLD_PASSWORD)
        self.acknowledged: list[int] = []

    def write_until_read_only(self) -> None:
        numbers = count()
        with suppress(psycopg.errors.ReadOnlySqlTransaction):
            while True:
                connection = psycopg.connect(self.application, autocommit=True)
                with connection, suppress(psycopg.OperationalError):
                    for n in numbers:
                        connection.execute(WORK.format(n=n).encode())
                        self.acknowledged.append(n)

    def wait_for_writes(self) -> None:
        before = len(self.acknowledged)
        until("the application writes", lambda: len(self.acknowledged) > before + 10)

    def on_new(self, query: str, user: str = "postgres") -> list[tuple[object, ...]]:
        return execute(self.new.with_password(dbname="shop", user=user), query)

    def attempt(self, step: str) -> Finished:
        addresses = {
            "OLD": self.old_address,
            "NEW": self.new.with_password(dbname="shop", password=""),
        }
        shell = re.sub(
            "(?m)^(OLD|NEW)=.*",
            lambda line: f"{line[1]}={shlex.quote(addresses[line[1]])}",
            recipe(PAGE, SECTION, "OLD='host"),
        )
        passfile = self.new.base / "pgpass"
        passfile.touch(0o600)
        passfile.write_text(f"*:*:*:admin:{OLD_PASSWORD}\n*:*:*:postgres:{PASSWORD}\n")
        return run_command(
            *("bash", "-c", shell + step),
            cwd=self.new.base,
            typed=make_conninfo(self.old_address, password=OLD_PASSWORD) + "\n",
            PATH=f"{self.new.bin_dir}:{os.environ['PATH']}",
            PGPASSFILE=str(passfile),
        )

    def run(self, step: str) -> None:
        done = self.attempt(step)
        assert done.code == 0, done.message

    def copy(self) -> None:
        self.run(recipe(PAGE, SECTION, "REPLICA IDENTITY FULL"))
        self.run(recipe(PAGE, SECTION, "pg_dumpall"))
        self.run(recipe(PAGE, SECTION, "--schema-only"))
        self.run(recipe(PAGE, SECTION, "CREATE SUBSCRIPTION"))
        self.run(recipe(PAGE, SECTION, "pg_subscription_rel"))


@pytest.fixture
def move(bin_dir: Path) -> Iterator[Move]:
    with (
        PlainCluster(bin_dir, 1, {"wal_level": "logical"}) as plain,
        ConfiguredCluster(reachable(18), ("n1", "n2"), {"synchronous_mode": True}) as new,
    ):
        [old] = plain.servers
        with old.connect() as connection:
            connection.execute(ROLES)
            connection.execute("CREATE DATABASE shop OWNER shop")
        found = Move(old, new)
        with psycopg.connect(found.application) as connection:
            connection.execute(SCHEMA)
        new.start("n1").wait_passing("/primary", "n1")
        new.start("n2").wait_passing("/sync", "n2")
        yield found


def test_a_database_moves_under_writes(move: Move) -> None:
    new = move.new
    comparison = recipe(PAGE, SECTION, "checksums")
    threads = ThreadPoolExecutor()
    writer = threads.submit(move.write_until_read_only)
    threads.shutdown(wait=False)
    move.wait_for_writes()
    move.copy()
    move.wait_for_writes()
    new.kill("n1")
    new.wait_passing("/primary", "n2")
    new.start("n1").wait_passing("/sync", "n1")
    move.wait_for_writes()
    move.run(recipe(PAGE, SECTION, "pg_terminate_backend"))
    writer.result()
    move.run(recipe(PAGE, SECTION, "--data-only"))
    move.run(comparison)
    assert move.on_new("UPDATE cache SET n = 8 RETURNING n") == [(8,)]
    differing = move.attempt(comparison)
    assert differing.code == 1
    assert set(re.findall(r"(?m)^[<>] (.*?)\|", differing.out)) == {"public.cache"}
    move.run(recipe(PAGE, SECTION, "DROP SUBSCRIPTION"))
    assert execute(move.application, "SELECT count(*) FROM pg_replication_slots") == [(0,)]

    assert new.cli("switchover", "--candidate=n1", "--empty-unlogged-tables", "--force").code == 0
    new.sql("n1", f"ALTER ROLE shop PASSWORD '{PASSWORD}'")
    orders = move.on_new("SELECT n FROM orders", "shop")
    assert {(n,) for n in move.acknowledged} <= set(orders)
    assert move.on_new("TABLE totals", "shop") == [(len(orders),)]
    assert move.on_new("INSERT INTO orders (n) VALUES (4) RETURNING twice", "shop") == [(8,)]
    assert move.on_new("SELECT nextval('unused'), lo_get(4711)", "shop") == [(500, b"large")]
    assert move.on_new("SHOW DateStyle", "shop") == [("German, DMY",)]
    assert move.on_new("SELECT pg_has_role('readers', 'member')", "shop") == [(True,)]

    move.run(recipe(PAGE, SECTION, "DROP PUBLICATION"))
    assert execute(move.application, "INSERT INTO events VALUES (1) RETURNING n") == [(1,)]
