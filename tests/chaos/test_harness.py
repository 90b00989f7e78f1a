"""Tests the cluster rig itself against plain PostgreSQL. Its clients must notice and record the
failures that other tests rely on them to find."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen
from pgregent.operations.drill.dcs_lock import locked
from pgregent.operations.drill.downtime import measure_downtime
from pgregent.operations.drill.history import acknowledged
from pgregent.operations.drill.session import DefiniteError, InDoubtError, Session
from pgregent.operations.drill.verdict import lost_or_repeated
from pgregent.operations.drill.writers import ENTRY, Pace
from tests.rigs.cluster.cluster import Cluster, password_in
from tests.rigs.cluster.faults import CONT, STOP, HeldSession
from tests.rigs.cluster.nodes import Events
from tests.rigs.cluster.plain import PlainCluster, PlainServer, require
from tests.rigs.cluster.processes import (
    alive,
    belonging_to,
    kill_all_of,
    send,
    shared_memory_files,
    titled,
)
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.places import make_directory
from tests.rigs.waiting import LIMIT_S, until

QUICK = Pace(query_timeout=0.5)


def keys_of(server: PlainServer) -> list[int]:
    with server.connect() as conn:
        return [int(key) for (key,) in conn.execute(f"SELECT key FROM {TABLE}".encode())]


def create_table(server: PlainServer) -> None:
    with server.connect() as conn:
        conn.execute(CREATE.encode())


def busy(writers: Writers, since: float) -> Callable[[], bool]:
    return lambda: writers.acknowledged_since(since) >= 20


def test_writers_record_a_crash_and_what_followed(plain: PlainCluster) -> None:
    server = plain.servers[0]
    create_table(server)
    with Writers(server.conninfo) as writers:
        until("writes", busy(writers, 0.0))
        fault = time.monotonic()
        server.kill()
        until("a writer is refused", lambda: any(a.outcome == "fail" for a in writers.history))
        server.start()
        up_again = time.monotonic()
        until("writes go on", busy(writers, up_again))
    history = writers.history
    keys = keys_of(server)
    assert lost_or_repeated(history, keys) == []
    measured = measure_downtime(history, ENTRY, fault, up_again)
    assert measured.gap > 0.05
    assert {a.timeline for a in acknowledged(history)} == {1}
    lost = lost_or_repeated(history, keys[1:])
    assert lost, "a row that is gone must be seen"


def test_a_frozen_server_leaves_attempts_in_doubt(plain: PlainCluster) -> None:
    server = plain.servers[0]
    create_table(server)
    with Writers(server.conninfo, pace=QUICK) as writers:
        until("writes", busy(writers, 0.0))
        with frozen(server.processes()):
            in_doubt = lambda: [a for a in writers.history if a.outcome == "unknown"]  # noqa: E731
            found = until("attempts in doubt", in_doubt)
        assert all(a.end - a.start > 0.4 for a in found), "the client waited for its timeout"
        until("writes go on", busy(writers, time.monotonic()))
    assert lost_or_repeated(writers.history, keys_of(server)) == []


def test_a_commit_that_was_not_replicated_is_no_acknowledgement(bin_dir: Path) -> None:
    with PlainCluster(bin_dir, nodes=2) as found:
        primary, standby = found.servers
        create_table(primary)
        standby.kill()
        session = Session(primary.conninfo, timeout=LIMIT_S)
        ((backend,),) = session.execute("SELECT pg_backend_pid()")
        with primary.connect() as other:
            with pytest.raises(InDoubtError, match="no answer within"):
                session.execute(f"INSERT INTO {TABLE} VALUES (1, 'x')", timeout=0.3)
            other.execute("SELECT pg_cancel_backend(%s)", (int(backend or 0),))
            with pytest.raises(InDoubtError, match="canceling wait for synchronous"):
                session.collect(LIMIT_S)
        session.close()
        assert keys_of(primary) == [1]


def test_a_refusal_is_definite_and_the_session_lives(plain: PlainCluster) -> None:
    session = Session(plain.servers[0].conninfo, timeout=LIMIT_S)
    with pytest.raises(DefiniteError, match="does not exist"):
        session.execute("INSERT INTO nothing VALUES (1)")
    assert session.execute("SELECT $1", ["x"]) == [("x",)]
    session.close()
    with pytest.raises(DefiniteError):
        Session("host=127.0.0.1 port=1", timeout=2)


def test_processes_of_a_server_are_found_even_as_orphans(plain: PlainCluster) -> None:
    server = plain.servers[0]
    pid_file = server.data_dir / "postmaster.pid"
    postmaster = int(pid_file.read_text().split()[0])
    backend = psycopg.connect(server.conninfo)
    assert len(server.processes()) > 4
    send(server.processes() - {postmaster}, STOP)
    os.kill(postmaster, signal.SIGKILL)
    until("the postmaster is gone", lambda: not alive(postmaster))
    assert server.processes(), "the orphans are seen"
    assert titled(server.processes(), "checkpointer")
    send(server.processes(), CONT)
    server.kill()
    assert not server.processes()
    backend.close()


def test_a_standby_is_needed_again_after_require(bin_dir: Path) -> None:
    with PlainCluster(bin_dir, nodes=2) as found:
        primary, standby = found.servers
        require(primary, [standby])
        with primary.connect() as conn:
            row = conn.execute("SHOW synchronous_standby_names").fetchone()
        assert row == (f"ANY 1 ({standby.name})",)


def test_a_held_session_that_was_cut_is_seen(plain: PlainCluster) -> None:
    server = plain.servers[0]
    with HeldSession(server.conninfo) as session:
        assert session.intact()
        server.kill()
        assert not session.intact()


def test_the_lock_keeps_writers_out(tmp_path: Path) -> None:
    import sqlite3

    path = tmp_path / "x.sqlite"
    with sqlite3.connect(path) as conn:
        conn.execute("CREATE TABLE t (x)")
    conn.close()
    with locked(path), pytest.raises(sqlite3.OperationalError, match="locked"):
        other = sqlite3.connect(path, timeout=0.1)
        other.execute("INSERT INTO t VALUES (1)")


def spawn(script: str) -> subprocess.Popen[bytes]:
    return subprocess.Popen([sys.executable, "-uc", script], stdout=subprocess.PIPE)


def test_events_are_waited_for_and_foreign_lines_kept() -> None:
    lines = [json.dumps({"event": "started"}), "not json", '{"event": "primary", "member": "n2"}']
    process = spawn(f"for line in {lines!r}: print(line)")
    assert process.stdout
    events = Events(process.stdout)
    found = events.wait(lambda e: e.name == "primary")
    assert found.has(member="n2")
    assert not found.has(member="n1")
    assert events.foreign == ["not json\n"]
    process.wait(LIMIT_S)
    with pytest.raises(AssertionError, match="the stream ended"):
        events.wait(lambda e: e.name == "ready")
    with pytest.raises(AssertionError):
        events.wait(lambda e: e.name == "primary", timeout=0.1, since=events.mark())


FAKE_UP = """
import json, subprocess, sys, time
child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)", sys.argv[2]])
member = {"name": "n1", "data_dir": sys.argv[2], "port": 1, "api_url": "http://x"}
ready = {"event": "ready", "dsn": "host=h", "dsn_ro": "", "primary": "n1", "members": [member]}
print(json.dumps(ready), flush=True)
time.sleep(600)
"""


def test_a_cluster_leaves_no_process_and_no_directory(bin_dir: Path) -> None:
    with Cluster(bin_dir, nodes=1, command=(sys.executable, "-uc", FAKE_UP)) as cluster:
        base = cluster.base
        until("both processes", lambda: len(belonging_to(base)) == 2)
        assert cluster.members["n1"].port == 1
    assert not base.exists()
    assert not belonging_to(base)


def test_an_up_that_dies_is_reported_with_its_last_output(bin_dir: Path) -> None:
    script = "import sys; sys.exit('the port is taken')"
    with (
        pytest.raises(AssertionError, match="the port is taken"),
        Cluster(bin_dir, nodes=1, command=(sys.executable, "-c", script)),
    ):
        pass


def test_kill_all_of_ends_everything_of_a_directory() -> None:
    base = make_directory("pgregent-test-")
    process = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"], cwd=base)
    try:
        kill_all_of(base)
        assert process.wait(LIMIT_S) == -9
    finally:
        process.kill()
        base.rmdir()


def test_password_of_a_passfile(tmp_path: Path) -> None:
    path = tmp_path / "pgpass"
    path.write_text("127.0.0.1:5435:app:app:a\\:b\n*:*:*:other:c\\\\d\n")
    assert password_in(path, "app") == "a:b"
    assert password_in(path, "other") == "c\\d"
    with pytest.raises(AssertionError, match="nobody"):
        password_in(path, "nobody")


def test_killed_servers_leave_no_shared_memory_files(bin_dir: Path, plain: PlainCluster) -> None:
    others = shared_memory_files(plain.servers[0].processes())
    with PlainCluster(bin_dir, nodes=1) as killed:
        files = shared_memory_files(killed.servers[0].processes())
    assert files and not any(file.exists() for file in files)
    assert others and all(file.exists() for file in others)
