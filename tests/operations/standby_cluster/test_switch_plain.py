"""Tests `switch-cluster` with an upstream that has no agents."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.rigs import preloaded
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import PlainCluster, PlainServer
from tests.rigs.waiting import LIMIT_S, until

Sites = tuple[PlainServer, ConfiguredCluster]
_ACCEPT = ("--accept=settings", "--accept=access_rules")


@pytest.fixture
def sites(bin_dir: Path) -> Iterator[Sites]:
    with PlainCluster(bin_dir, nodes=1) as plain:
        (server,) = plain.servers
        follows = {"standby_cluster": {"host": HOST, "port": server.port}}
        with server.connect() as conn:
            conn.execute(f"CREATE ROLE standby LOGIN REPLICATION PASSWORD '{server.password}'")
            conn.execute("CREATE TABLE rows AS SELECT 1 AS i")
        with ConfiguredCluster(bin_dir, ("b1",), follows) as new:
            new.password = server.password
            new.start().wait_passing("/standby-leader")
            check = ("switch-cluster", "--check", *_ACCEPT)
            until("a switch is possible", lambda: new.cli(*check).code == 0, every=1.0)
            yield server, new


def _stop(server: PlainServer, mode: str) -> None:
    server.run("pg_ctl", "stop", "-D", str(server.data_dir), "-m", mode, "--no-wait")
    server.wait_stopped()


def _start_switch(new: ConfiguredCluster, log: Path) -> preloaded.Process:
    words = [*COMMAND, "switch-cluster", "--force", *_ACCEPT, "-c", str(new.file("b1"))]
    with log.open("wb") as output:
        return preloaded.start(words, clean_environment(), output)


def test_only_a_clean_shutdown_leads_to_the_promotion(sites: Sites, tmp_path: Path) -> None:
    server, new = sites
    log = tmp_path / "switch.log"
    with server.connect() as conn:
        conn.execute("CREATE UNLOGGED TABLE cache AS SELECT 1")
        assert "--accept unlogged_tables" in new.cli("switch-cluster", "--force", *_ACCEPT).err
        conn.execute("DROP TABLE cache")

    first = _start_switch(new, log)
    until("it waits", lambda: "waiting for you to stop" in log.read_text())
    _stop(server, "immediate")
    until("it misses the checkpoint", lambda: "replay the shutdown checkpoint" in log.read_text())
    first.send_signal(signal.SIGKILL)
    first.wait(LIMIT_S)
    assert new.passes("/primary") == []

    server.start()
    new.wait_sql("b1", "SELECT status FROM pg_stat_wal_receiver", [("streaming",)])
    with server.connect() as conn:
        conn.execute("INSERT INTO rows VALUES (2)")
    _stop(server, "fast")
    done = new.cli("switch-cluster", "--force")
    assert done.code == 0, done.message
    new.sql("b1", "INSERT INTO rows VALUES (3)")
    assert new.sql("b1", "SELECT i FROM rows ORDER BY i") == [(1,), (2,), (3,)]
    assert "cluster_switch" not in new.get("b1", "/config")[1]


def test_a_cancellation_ends_the_waiting_command(sites: Sites, tmp_path: Path) -> None:
    server, new = sites
    log = tmp_path / "switch.log"
    waiting = _start_switch(new, log)
    until("it waits", lambda: "waiting for you to stop" in log.read_text())
    assert new.cli("switch-cluster", "--cancel").code == 0
    _stop(server, "fast")
    assert waiting.wait(LIMIT_S) == 2, log.read_text()
    assert new.get("b1", "/config")[1]["standby_cluster"]["host"] == HOST


def test_another_promotion_does_not_count_as_the_switch(sites: Sites, tmp_path: Path) -> None:
    server, new = sites
    log = tmp_path / "switch.log"
    first = _start_switch(new, log)
    until("it waits", lambda: "waiting for you to stop" in log.read_text())
    first.send_signal(signal.SIGKILL)
    first.wait(LIMIT_S)
    assert "[switch_unfinished]" in new.cli("promote-cluster", "--rehearsal", "--force").err
    assert not _kind(new)
    assert new.patch("b1", "/config", {"standby_cluster": None}) == 200
    new.wait_passing("/primary")
    with server.connect() as conn:
        conn.execute("INSERT INTO rows VALUES (2)")
    refused = new.cli("switch-cluster", "--force")
    assert refused.code == 2 and "[switch_disturbed]" in refused.err, refused.message
    assert not _kind(new)


def _kind(new: ConfiguredCluster) -> str:
    return new.status("b1")["register"].get("promotion", {}).get("kind", "")


def test_the_checkpoint_of_a_restart_is_no_proof(sites: Sites, tmp_path: Path) -> None:
    """The upstream returns and commits, but the standby cluster does not stream any more."""
    server, new = sites
    log = tmp_path / "switch.log"
    first = _start_switch(new, log)
    until("it waits", lambda: "waiting for you to stop" in log.read_text())
    first.send_signal(signal.SIGKILL)
    first.wait(LIMIT_S)
    with server.connect() as conn:
        conn.execute("ALTER ROLE standby NOLOGIN")
    _stop(server, "fast")
    server.start()
    with server.connect() as conn:
        conn.execute("INSERT INTO rows VALUES (2)")
    second = _start_switch(new, log)
    until("it notices", lambda: "has started again" in log.read_text())
    _stop(server, "fast")
    until("it decides", lambda: second.poll() is not None or "to replay" in log.read_text())
    assert new.passes("/primary") == []

    server.start()
    with server.connect() as conn:
        conn.execute("ALTER ROLE standby LOGIN")
    new.wait_sql("b1", "SELECT status FROM pg_stat_wal_receiver", [("streaming",)])
    _stop(server, "fast")
    assert second.wait(LIMIT_S) == 0, log.read_text()
    assert new.sql("b1", "SELECT i FROM rows ORDER BY i") == [(1,), (2,)]
