"""Tests the features of PostgreSQL 19 that could break a promise."""

import os
import re
import signal
import socket
import struct
from collections.abc import Generator, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import psycopg
import pytest

from pgregent.common.adapters.processes import descendants
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(19)

_STARTUP = b"\0\3\0\0user\0postgres\0\0"
_LOGIN = struct.pack("!I", len(_STARTUP) + 4) + _STARTUP
_AGENT_WAITS_ANEW = """
    SELECT count(*) > 0 OR NOT pg_is_in_recovery() FROM pg_stat_activity
    WHERE pid <> pg_backend_pid() AND query ~ 'AS timeline' AND query_start > '{}'
"""
_CONFLICT_SLOT = "SELECT count(*) FROM pg_replication_slots WHERE slot_name ~ 'conflict'"


@contextmanager
def started_pair(bin_dir: Path, parameters: dict[str, str]) -> Generator[ConfiguredCluster]:
    dynamic = {"synchronous_mode": "quorum", "postgresql": {"parameters": parameters}}
    with ConfiguredCluster(bin_dir, ("n1", "n2"), dynamic) as cluster:
        cluster.start("n1").wait_passing("/primary", "n1")
        cluster.start("n2").wait_healthy()
        yield cluster


@pytest.fixture
def pair(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with started_pair(bin_dir, {"wal_sender_shutdown_timeout": "0"}) as cluster:
        yield cluster


def switch_over(cluster: ConfiguredCluster) -> None:
    until("a candidate", lambda: cluster.can_fail_over(cluster.primary()))
    done = cluster.cli("switchover", "--force")
    assert done.code == 0, done.message
    cluster.wait_healthy()


def test_a_switchover_gets_all_wal_despite_a_shutdown_timeout(pair: ConfiguredCluster) -> None:
    switch_over(pair)
    assert "rewind" not in (pair.base / "n1/data.pgregent/events.jsonl").read_text()
    assert pair.sql("n2", "SHOW max_locks_per_transaction") == [("128",)]


def test_a_slot_without_logical_wal_level_survives_a_failover(pair: ConfiguredCluster) -> None:
    pair.sql("n1", "CREATE TABLE t (id int)")
    pair.sql("n1", "SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    pair.wait_slot_copies("s")
    pair.wait_sql("n1", "SELECT failover FROM pg_replication_slots WHERE plugin <> ''", [(True,)])
    pair.wait_sql("n1", "SHOW synchronized_standby_slots", [("n2",)])
    pair.wait_healthy()
    until("a failover is possible", lambda: pair.can_fail_over("n1"))
    pair.sql("n1", "INSERT INTO t VALUES (1)")
    pair.kill("n1")
    pair.wait_passing("/primary", "n2")
    pair.sql("n2", "INSERT INTO t VALUES (2)")
    pair.start("n1").wait_healthy()
    pair.wait_slot_copies("s")
    pair.wait_healthy()
    switch_over(pair)
    changes = "SELECT right(data, 1) FROM pg_logical_slot_get_changes('s', NULL, NULL)"
    assert pair.sql("n1", f"{changes} WHERE data ~ 'INSERT'") == [("1",), ("2",)]
    assert pair.sql("n1", "SHOW wal_level") == [("replica",)]


def test_only_the_primary_has_the_slot_for_conflicts(pair: ConfiguredCluster) -> None:
    subscription = f"CREATE SUBSCRIPTION s CONNECTION 'host={pair.base}' PUBLICATION p"
    pair.sql("n1", f"{subscription} WITH (connect = false, retain_dead_tuples = true)")
    pair.wait_sql("n1", _CONFLICT_SLOT, [(1,)])
    switch_over(pair)
    pair.wait_sql("n2", _CONFLICT_SLOT, [(1,)])
    assert pair.sql("n1", _CONFLICT_SLOT) == [(0,)]


def test_stalled_clients_do_not_block_a_promotion(pair: ConfiguredCluster) -> None:
    until("a failover is possible", lambda: pair.can_fail_over("n1"))
    with (
        psycopg.connect(pair.direct("n2"), autocommit=True) as idle,
        closing(psycopg.connect(pair.direct("n2"))) as reader,
        closing(psycopg.connect(pair.direct("n2"), replication="true")) as backup,
        socket.create_connection(("127.0.0.1", pair.ports["n2"])) as without_password,
    ):
        reader.pgconn.send_query(b"SELECT generate_series(1, 100000000)")
        backup.pgconn.send_query(b"BASE_BACKUP (CHECKPOINT 'fast')")
        without_password.sendall(_LOGIN)
        stalled = "wait_event = 'ClientWrite' OR state = 'starting'"
        pair.wait_sql("n2", f"SELECT count(*) FROM pg_stat_activity WHERE {stalled}", [(3,)])
        pair.kill("n1")
        pair.wait_passing("/primary", "n2")
        idle.execute("CREATE TABLE t ()")
        said = "".join(path.read_text() for path in pair.logs())
        assert re.search(rf"promotion.*\b{reader.info.backend_pid}\b", said)


def test_a_hanging_archive_command_does_not_block_a_promotion(bin_dir: Path) -> None:
    command = "test ! -e standby.signal || { sleep 600; false; }"
    parameters = {"archive_mode": "always", "archive_command": command}
    with started_pair(bin_dir, parameters) as pair:
        until("a failover is possible", lambda: pair.can_fail_over("n1"))
        pair.sql("n1", "CREATE TABLE t (); SELECT pg_switch_wal()")
        archiver = "SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'archiver'"
        pair.wait_sql("n2", archiver, [("ArchiveCommand",)])
        ((pid,),) = pair.sql("n2", archiver.replace("wait_event", "pid"))
        until("the shell has started its command", lambda: len(descendants(pid)) == 2)
        programs = [Path(f"/proc/{program}") for program in descendants(pid)]
        with psycopg.connect(pair.direct("n2"), autocommit=True) as idle:
            pair.kill("n1")
            waits = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'ProcSignalBarrier'"
            pair.wait_sql("n2", f"SELECT ({waits}) > 0 OR NOT pg_is_in_recovery()", [(True,)])
            # The agent suspects the sessions that exist when it first sees the startup process
            # wait. It looks between two of its own waits for the promotion.
            for _ in range(2):
                ((now,),) = pair.sql("n2", "SELECT now()")
                pair.wait_sql("n2", _AGENT_WAITS_ANEW.format(now), [(True,)])
            # A login that begins now has no signal to handle, however long it takes.
            with socket.create_connection(("127.0.0.1", pair.ports["n2"])) as late:
                late.sendall(_LOGIN)
                pair.wait_passing("/primary", "n2")
                logins = "SELECT count(*) FROM pg_stat_activity WHERE client_port = {}"
                pair.wait_sql("n2", logins.format(late.getsockname()[1]), [(1,)])
            idle.execute("DROP TABLE t")
        until("the command has ended", lambda: not any(map(Path.exists, programs)))


def test_a_promotion_waits_for_an_archive_command_that_works(bin_dir: Path) -> None:
    copy = "for i in $(seq 16); do cat %p > /dev/null; sleep 0.5; done; touch finished"
    parameters = {
        "archive_mode": "always",
        "archive_command": f"test ! -e standby.signal || ({copy})",
    }
    with started_pair(bin_dir, parameters) as pair:
        until("a failover is possible", lambda: pair.can_fail_over("n1"))
        pair.sql("n1", "CREATE TABLE t (); SELECT pg_switch_wal()")
        archiver = "SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'archiver'"
        pair.wait_sql("n2", archiver, [("ArchiveCommand",)])
        pair.kill("n1")
        pair.wait_passing("/primary", "n2")
        assert pair.sql("n2", "SELECT (pg_stat_file('finished', true)).size") == [(0,)]
        assert "did not end in time" not in "".join(path.read_text() for path in pair.logs())


def begin(sessions: ExitStack, pair: ConfiguredCluster, statement: str) -> int:
    """Let a new session of n2 run the statement, and return its pid."""
    session = sessions.enter_context(closing(psycopg.connect(pair.direct("n2"))))
    session.pgconn.send_query(statement.encode())
    pid = session.info.backend_pid
    pair.wait_sql("n2", f"SELECT state FROM pg_stat_activity WHERE pid = {pid}", [("active",)])
    return pid


def survivors_of_failover(pair: ConfiguredCluster, pids: Iterable[int]) -> set[int]:
    pair.kill("n1")
    pair.wait_passing("/primary", "n2")
    return {pid for (pid,) in pair.sql("n2", "SELECT pid FROM pg_stat_activity")} & set(pids)


def test_stalled_exports_and_a_frozen_session_are_the_only_ones_to_end(
    pair: ConfiguredCluster,
) -> None:
    until("a failover is possible", lambda: pair.can_fail_over("n1"))
    endless = "COPY (SELECT generate_series(1, 1e12)) TO PROGRAM"
    with ExitStack() as sessions:
        stalled = [
            begin(sessions, pair, f"{endless} 'sleep 200'"),
            begin(sessions, pair, "COPY (SELECT 1) TO PROGRAM 'sleep 200'"),
            # This program ignores SIGTERM, and outlives its shell.
            begin(sessions, pair, f"{endless} $$exec 3<&0; (trap '' TERM; sleep 200 <&3) & wait$$"),
        ]
        until("the programs run", lambda: all(map(descendants, stalled)))
        stalled.append(begin(sessions, pair, "SELECT pg_sleep(600)"))
        os.kill(stalled[-1], signal.SIGSTOP)
        innocent = {
            begin(sessions, pair, "SELECT pg_sleep(600)"),
            begin(sessions, pair, f"{endless} 'cat > /dev/null'"),
        }
        assert survivors_of_failover(pair, {*stalled, *innocent}) == innocent


def test_a_session_that_nothing_ends_does_not_block_a_promotion_forever(
    pair: ConfiguredCluster,
) -> None:
    until("a failover is possible", lambda: pair.can_fail_over("n1"))
    pipe = pair.base / "n2" / "pipe"
    os.mkfifo(pipe)
    pipe.chmod(0o666)
    with ExitStack() as sessions:
        # Opening a pipe that nobody reads resumes after every signal.
        stuck = begin(sessions, pair, f"COPY (SELECT 1) TO '{pipe}'")
        assert not survivors_of_failover(pair, [stuck])
    pair.sql("n2", "CREATE TABLE t ()")


def test_a_slot_is_copied_after_logical_decoding_was_turned_off(pair: ConfiguredCluster) -> None:
    # The return of a synchronous standby would cause a checkpoint anyway.
    assert pair.patch("n1", "/config", {"synchronous_mode": False}) == 200
    pair.wait_sql("n1", "SELECT sync_state FROM pg_stat_replication", [("async",)])
    pair.sql("n1", "SELECT pg_create_logical_replication_slot('temporary', 'pgoutput', true)")
    pair.wait_sql("n1", "SHOW effective_wal_level", [("replica",)])
    pair.sql("n1", "SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
    pair.sql("n1", "CREATE TABLE t ()")
    usable = "slot_name = 's' AND NOT conflicting AND to_regclass('t') IS NOT NULL"
    pair.wait_sql("n2", f"SELECT count(*) FROM pg_replication_slots WHERE {usable}", [(1,)])


def test_a_clone_keeps_the_members_own_host_names(pair: ConfiguredCluster) -> None:
    file = pair.members["n2"].data_dir / "pg_hosts.conf"
    file.write_text("# of n2\n")
    done = pair.cli("reinit", "--wait", "--force", "n2")
    assert done.code == 0, done.message
    assert file.read_text() == "# of n2\n"
