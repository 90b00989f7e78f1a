"""Tests on a real cluster what a prompt says about a running migration, and what `doctor` says
about the index that an aborted one leaves."""

import asyncio
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest

from pgregent.postgres.queries.running_work import find_running_work
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members

pytestmark = pytest.mark.postgresql(14, 18)


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(bin_dir, ("a", "b"), {"synchronous_mode": True}) as made:
        yield made.start()


def before_the_question(cluster: ConfiguredCluster, *words: str) -> str:
    done = run_cli(*words, "-c", str(cluster.file("a")), typed="n\n")
    assert done.code == 1 and "[y/N]" in done.out, done.message
    return done.err


def invalid_indexes(cluster: ConfiguredCluster) -> list[str]:
    findings = json.loads(cluster.cli("doctor", "--format", "json").out)["findings"]
    return [one["text"] for one in findings if one["kind"] == "invalid_index"]


@pytest.mark.rotates("bin_dir")
def test_a_build_is_named_while_it_runs_and_its_index_once_it_has_failed(
    cluster: ConfiguredCluster,
) -> None:
    primary = cluster.wait_passing("/primary")
    cluster.sql(primary, "CREATE TABLE orders (note text)")
    build = "CREATE INDEX CONCURRENTLY by_note ON orders (note) WHERE note <> 'hunter2'"
    with ThreadPoolExecutor() as pool, psycopg.connect(cluster.superuser(primary)) as writer:
        writer.execute("INSERT INTO orders VALUES ('the build waits for this')")
        migration = pool.submit(cluster.sql, primary, build)
        cluster.wait_sql(primary, "SELECT count(*) FROM pg_index WHERE NOT indisvalid", [(1,)])
        for command in ("switchover", "restart"):
            said = before_the_question(cluster, command)
            assert "CREATE INDEX CONCURRENTLY" in said and "hunter2" not in said
        assert invalid_indexes(cluster) == []
        cluster.sql(primary, "SELECT pg_cancel_backend(pid) FROM pg_stat_progress_create_index")
        assert isinstance(migration.exception(), psycopg.errors.QueryCanceled)

    (text,) = invalid_indexes(cluster)
    assert "public.by_note" in text
    assert "INDEX" not in before_the_question(cluster, "switchover")


async def test_only_the_key_words_of_a_statement_are_returned(members: Members) -> None:
    server = await members.add("n1")
    await members.start_primary(server)
    await server.admit()
    login = {"port": server.config.port, "user": pg.SUPERUSER, "password": pg.PASSWORD}
    conn = await asyncio.to_thread(psycopg.connect, host="127.0.0.1", dbname="postgres", **login)
    with conn:
        for statement, commands in (
            (b"/* by * knex */ -- 1\n create  role app password 'hunter2'", ["CREATE ROLE"]),
            (b"SET lock_timeout = 5; ALTER USER app PASSWORD 'hunter2'", ["ALTER USER"]),
            (b"CREATE UNLOGGED TABLE tables ()", ["CREATE TABLE"]),
            (b"CREATE TEMP TABLE own ()", []),
            (b"SELECT 'drop table hunter2'", []),
        ):
            conn.execute(statement)
            found = await find_running_work(server.config)
            assert ([one.command for one in found.sessions], found.failure) == (commands, "")
        old = await find_running_work(server.config, old_after=0)
        assert (conn.info.backend_pid, "") in [(one.pid, one.command) for one in old.sessions]
