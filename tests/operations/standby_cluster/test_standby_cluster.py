"""Tests that a real standby cluster follows its upstream, changes its leader, and takes over."""

import re
import subprocess
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest

from tests.operations.standby_cluster.standby_cluster_helpers import _back_up
from tests.rigs import preloaded
from tests.rigs.cluster.command import run_command
from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.cluster.local_gate import LocalGate, local_gate
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(17)

Sites = tuple[ConfiguredCluster, ConfiguredCluster]
SYNC = {"synchronous_mode": True}
SLOT = {"slots": {"second": {"type": "physical"}}}


@contextmanager
def _two_sites(bin_dir: Path) -> Generator[Sites]:
    """The first site with its table, and the second one, which follows it."""
    with ConfiguredCluster(bin_dir, ("a1", "a2"), {**SYNC, **SLOT}) as first:
        primary = first.start("a1").wait_passing("/primary")
        first.make_logins_cheap(primary)
        first.start("a2").wait_passing("/replica", "a2")
        first.sql(primary, "CREATE TABLE rows (i int)")
        ports = ",".join(str(port) for port in first.ports.values())
        follows = {"host": f"{HOST},{HOST}", "port": ports, "primary_slot_name": "second"}
        third = {"slots": {"third": {"type": "physical"}}}
        with ConfiguredCluster(
            bin_dir, ("b1", "b2"), {**SYNC, **third, "standby_cluster": follows}
        ) as second:
            second.start().wait_passing("/health", "b1", "b2")
            yield first, second


@pytest.fixture
def sites(bin_dir: Path) -> Iterator[Sites]:
    with _two_sites(bin_dir) as found:
        yield found


@pytest.fixture(scope="class")
def shared(bin_dir: Path) -> Iterator[Sites]:
    with _two_sites(bin_dir) as found:
        yield found


def _count(site: ConfiguredCluster, name: str, rows: int) -> None:
    site.wait_sql(name, "SELECT count(*) FROM rows", [(rows,)])


@pytest.mark.postgresql(19)
class TestWithoutFailures:
    def test_the_operator_chooses_who_leads(self, shared: Sites) -> None:
        first, second = shared
        leader = second.wait_passing("/standby-leader")
        (other,) = {"b1", "b2"} - {leader}
        receiving = "SELECT status FROM pg_stat_wal_receiver"
        second.wait_sql(other, receiving, [("streaming",)])
        done = second.cli("switchover", "--force")
        assert done.code == 0, done.message
        assert f"Successfully switched over to '{other}'" in done.out
        assert second.wait_passing("/standby-leader") == other
        second.wait_sql(leader, receiving, [("streaming",)])

        asked = {"leader": other, "candidate": leader}
        assert second.post(leader, "/switchover", asked) == (
            200,
            f'Successfully switched over to "{leader}"',
        )
        again = second.post(leader, "/switchover", asked)
        assert again == (412, f"leader name does not match: {leader} is the leader")
        first.sql("a1", "INSERT INTO rows VALUES (1)")
        for name in second.names:
            _count(second, name, 1)

    def test_a_slot_exists_only_in_its_cluster_type(self, shared: Sites) -> None:
        first, second = shared
        typed = "SELECT slot_name FROM pg_replication_slots WHERE slot_name LIKE 'on%'"
        slots = {f"on_{kind}": {"cluster_type": kind} for kind in ("primary", "standby")}
        for site, kind in ((first, "primary"), (second, "standby")):
            assert site.patch(site.names[0], "/config", {"slots": slots}) == 200
            for name in site.names:
                site.wait_sql(name, typed, [(f"on_{kind}",)])
        assert first.patch("a1", "/config", {"slots": {"on_primary": slots["on_standby"]}}) == 200
        first.wait_sql("a1", typed, [])
        for site in shared:
            assert site.patch(site.names[0], "/config", {"slots": dict.fromkeys(slots)}) == 200


def test_the_standby_cluster_follows_through_failovers(sites: Sites) -> None:
    first, second = sites
    leader = second.wait_passing("/standby-leader")
    (other,) = {"b1", "b2"} - {leader}
    assert second.passes("/primary") == [] and second.passes("/replica") == [other]
    assert second.get(leader, "/patroni")[1]["role"] == "standby_leader"
    at = f"host={HOST} port={second.ports[leader]}"
    assert second.cli("dsn", "-r", "standby-leader").out.strip() == at
    first.sql("a1", "INSERT INTO rows VALUES (1)")
    _count(second, leader, 1)
    _count(second, other, 1)
    active = "SELECT active FROM pg_replication_slots WHERE slot_name = 'second'"
    assert first.sql("a1", active) == [(True,)]
    for name in second.names:
        third = "SELECT slot_name FROM pg_replication_slots WHERE slot_name = 'third'"
        second.wait_sql(name, third, [("third",)])
    upstream = "SELECT sender_port FROM pg_stat_wal_receiver"
    second.wait_sql(other, upstream, [(second.ports[leader],)])

    first.kill("a1")
    assert first.wait_passing("/primary") == "a2"
    first.sql("a2", "INSERT INTO rows VALUES (2)")
    _count(second, other, 2)

    second.kill(leader)
    second.wait_passing("/standby-leader", other)
    first.sql("a2", "INSERT INTO rows VALUES (3)")
    _count(second, other, 3)
    second.start(leader).wait_passing("/replica", leader)
    _count(second, leader, 3)


def test_the_sites_change_places(sites: Sites) -> None:
    first, second = sites
    leader = second.wait_passing("/standby-leader")
    first.sql("a1", "INSERT INTO rows VALUES (1)")
    refused = first.cli("demote-cluster", "--force", "--host", f"{HOST}:{second.ports[leader]}")
    assert refused.code == 2 and "--host: " in refused.err
    demoted = first.cli(
        "demote-cluster", "--force", "--host", HOST, "--port", str(second.ports[leader])
    )
    assert demoted.code == 0, demoted.message
    assert first.passes("/primary") == []
    promoted = second.cli("promote-cluster", "--force")
    assert promoted.code == 0, promoted.message
    primary = second.wait_passing("/primary")
    assert second.status(primary)["register"]["promotion"]["kind"] == "replacement"
    second.sql(primary, "INSERT INTO rows VALUES (2)")
    for name in ("a1", "a2"):
        _count(first, name, 2)
    second.wait_passing("/sync", *({"b1", "b2"} - {primary}))


def test_a_rehearsal_gets_no_writers_until_the_upstream_follows_it(
    sites: Sites, tmp_path: Path
) -> None:
    def writes_to(gate: LocalGate) -> int:
        """Return the port of the server that commits a row."""
        address = {"host": HOST, "port": gate.port}
        with psycopg.connect(**address, user="postgres", password=PASSWORD) as conn:
            return conn.execute(
                "INSERT INTO rows VALUES (0) RETURNING inet_server_port()"
            ).fetchone()[0]

    def kind() -> str:
        return second.status(primary)["register"]["promotion"]["kind"]

    first, second = sites
    second.wait_passing("/standby-leader")
    agents = [f"--agent=http://{HOST}:{port}" for site in sites for port in site.rest.values()]
    assert first.cli("promote-cluster", "--force", "--replace").code == 2
    only_a_standby = {"host": HOST, "port": first.ports["a2"], "primary_slot_name": None}
    assert second.patch("b1", "/config", {"standby_cluster": only_a_standby}) == 200
    first.wait_sql("a2", "SELECT count(*) FROM pg_stat_replication", [(1,)])
    with local_gate(tmp_path, *agents) as gate:
        promoted = second.cli("promote-cluster", "--force")
        assert promoted.code == 0 and "--replace" in promoted.out, promoted.message
        primary = second.wait_passing("/primary")
        assert (kind(), writes_to(gate)) == ("rehearsal", first.ports["a1"])
        for option, expected, port in (
            ("--replace", "replacement", second.ports[primary]),
            ("--rehearsal", "rehearsal", first.ports["a1"]),
        ):
            done = second.cli("promote-cluster", "--force", option)
            assert (done.code, kind()) == (0, expected), done.message
            until(
                f"the gate follows {option}",
                lambda port=port: writes_to(gate) == port,
                ignoring=psycopg.OperationalError,
            )
        with local_gate(tmp_path, *agents) as started:
            assert writes_to(started) == first.ports["a1"]
        port = second.ports[primary]
        assert first.cli("demote-cluster", "--force", f"--host={HOST}", f"--port={port}").code == 0
        until("it is the replacement", lambda: kind() == "replacement")
        assert writes_to(gate) == port


@pytest.mark.postgresql(16)
def test_a_site_that_went_on_alone_gives_way(sites: Sites) -> None:
    first, second = sites
    second.wait_passing("/standby-leader")
    # Who follows a timeline past its end receives its last segment again and again.
    first.sql("a1", "SELECT pg_switch_wal()")
    first.sql("a1", "CREATE TABLE large AS SELECT repeat('x', 1000) FROM generate_series(1, 9000)")
    first.sql("a1", "CHECKPOINT")
    second.wait_sql("b1", "SELECT count(*) FROM large", [(9000,)])
    second.wait_sql("b2", "SELECT count(*) FROM large", [(9000,)])
    assert second.patch("b1", "/config", {"standby_cluster": None}) == 200  # As patronictl does.
    primary = second.wait_passing("/primary")
    second.sql(primary, "INSERT INTO rows VALUES (1), (2)")
    first.sql("a1", "INSERT INTO rows VALUES (3)")

    port = str(second.ports[primary])
    demoted = first.cli("demote-cluster", "--force", "--host", HOST, "--port", port)
    assert demoted.code == 0, demoted.message
    for name in ("a1", "a2"):
        first.wait_sql(name, "SELECT i FROM rows ORDER BY i", [(1,), (2,)])
    assert list(first.base.glob("*/data.lost-*")) or list(first.base.glob("*/data.aside-*"))


@pytest.mark.parametrize("archives", [False, True])
def test_a_member_without_the_wal_that_it_needs_to_start(bin_dir: Path, archives: bool) -> None:
    """Its leader has removed that WAL, so it reads the archive, or else is cloned."""
    small = {"postgresql": {"parameters": {"wal_keep_size": 0, "min_wal_size": "32MB"}}}
    with (
        ConfiguredCluster(bin_dir, ("a1",), small) as first,
        ConfiguredCluster(bin_dir, ("b1", "b2"), small) as second,
    ):
        follows = {"host": HOST, "port": first.ports["a1"]}
        if archives:
            archive = first.base / "archive"
            archive.mkdir(mode=0o700)
            own(archive)
            archiving = {"archive_mode": "on", "archive_command": f"cp %p {archive}/%f"}
            first.postgresql = {"parameters": archiving}
            follows["restore_command"] = f"cp {archive}/%f %p"
        first.start().wait_passing("/primary")
        second.dynamic = {**small, "standby_cluster": follows}
        second.start("b1").wait_passing("/standby-leader", "b1")
        second.start("b2").wait_passing("/replica", "b2")
        first.sql("a1", "CHECKPOINT")
        _replay_all(first, second, "b1", "b2")
        second.sql("b2", "CHECKPOINT")
        # Replaying a DROP flushes WAL: the server accepts no connections until it has that again.
        _write_segments(first)
        _replay_all(first, second, "b1", "b2")
        second.kill("b2")
        lost = _remove_newest_wal(bin_dir, second.base / "b2" / "data")
        for _ in range(2):
            _write_segments(first)
            first.sql("a1", "CHECKPOINT")
            _replay_all(first, second, "b1")
            drop = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
            second.sql("b1", drop)
            second.sql("b1", "CHECKPOINT")
        assert not lost & _segments(second.base / "b1" / "data")

        second.start("b2").wait_passing("/replica", "b2")
        _replay_all(first, second, "b2")
        log = (second.base / "b2/agent.log").read_text()
        assert ("removed WAL that this standby needs; cloning" in log) is not archives


def _write_segments(site: ConfiguredCluster) -> None:
    site.sql("a1", "CREATE TABLE large AS SELECT repeat('x', 1000) FROM generate_series(1, 40000)")
    site.sql("a1", "DROP TABLE large")


def _replay_all(first: ConfiguredCluster, second: ConfiguredCluster, *names: str) -> None:
    ((end,),) = first.sql("a1", "SELECT pg_current_wal_lsn()")
    for name in names:
        second.wait_sql(name, f"SELECT pg_last_wal_replay_lsn() >= '{end}'", [(True,)])


def _segments(data_dir: Path) -> set[str]:
    return {path.name for path in (data_dir / "pg_wal").glob("0" * 7 + "*") if path.is_file()}


def _remove_newest_wal(bin_dir: Path, data_dir: Path) -> set[str]:
    """Remove the segments after the one with which recovery begins."""
    shown = subprocess.check_output([bin_dir / "pg_controldata", data_dir], text=True)
    (first,) = re.findall(r"REDO WAL file: +(\w+)", shown)
    newer = {name for name in _segments(data_dir) if name > first}
    for name in newer:
        (data_dir / "pg_wal" / name).unlink()
    return newer


def test_a_site_that_only_has_the_archive(bin_dir: Path) -> None:
    """It begins with a backup, and replays whatever the first site archives."""
    with (
        ConfiguredCluster(bin_dir, ("a1",)) as first,
        ConfiguredCluster(bin_dir, ("b1", "b2")) as second,
    ):
        archive, backup = first.base / "archive", first.base / "backup"
        for folder in (archive, backup):
            folder.mkdir(mode=0o700)
            own(folder)
        archiving = {"archive_mode": "on", "archive_command": f"cp %p {archive}/%f"}
        first.postgresql = {"parameters": archiving}
        first.start().wait_passing("/primary")
        _back_up(bin_dir, first, backup)
        first.sql("a1", "CREATE TABLE rows AS SELECT 1 AS i")
        first.sql("a1", "SELECT pg_switch_wal()")

        second.dynamic = {
            "standby_cluster": {
                "restore_command": f"cp {archive}/%f %p",
                "create_replica_methods": ["restored", "basebackup"],
                "archive_cleanup_command": "true",
                "recovery_min_apply_delay": "1ms",
            }
        }
        second.postgresql = {
            "create_replica_methods": ["restored"],
            "restored": {
                "command": f"cp -a {backup}/. {second.base}/b1/data",
                "no_params": True,
            },
        }
        second.start("b1").wait_passing("/standby-leader", "b1")
        second.start("b2").wait_passing("/replica", "b2")
        for name in second.names:
            _count(second, name, 1)
        shown = "SELECT current_setting('archive_cleanup_command'), current_setting('{}')"
        delay = shown.format("recovery_min_apply_delay")
        assert second.sql("b1", delay) == [("true", "1ms")]


@pytest.mark.postgresql(18)
def test_the_sites_change_places_through_an_archive(bin_dir: Path) -> None:
    """The last commit gets there only with the segment that the demoted primary archives last."""
    with (
        ConfiguredCluster(bin_dir, ("a1",)) as first,
        ConfiguredCluster(bin_dir, ("b1",)) as second,
    ):
        archive = first.base / "archive"
        archive.mkdir(mode=0o700)
        own(archive)
        push = f"cp %p {archive}/new.%f && mv {archive}/new.%f {archive}/%f"
        fetch = f"cp {archive}/%f %p"
        for site in (first, second):
            site.postgresql = {"parameters": {"archive_mode": "on", "archive_command": push}}
        first.start().wait_passing("/primary")
        follows = {"host": HOST, "port": first.ports["a1"], "restore_command": fetch}
        second.dynamic = {"standby_cluster": follows}
        second.start().wait_passing("/standby-leader")
        assert second.patch("b1", "/config", {"standby_cluster": {"host": None}}) == 200
        second.wait_sql("b1", "SHOW primary_conninfo", [("",)])
        first.sql("a1", "CREATE TABLE rows AS SELECT 1 AS i")

        demoted = first.cli("demote-cluster", "--force", "--restore-command", fetch)
        assert demoted.code == 0, demoted.message
        promoted = second.cli("promote-cluster", "--force")
        assert promoted.code == 0, promoted.message
        second.sql("b1", "INSERT INTO rows VALUES (2)")
        second.sql("b1", "SELECT pg_switch_wal()")
        _count(first, "a1", 2)


@pytest.mark.needs("etcd")
def test_patronictl_promotes_and_demotes_a_site(bin_dir: Path) -> None:
    with (
        ConfiguredCluster(bin_dir, ("a1",)) as first,
        ConfiguredCluster(bin_dir, ("b1",), dcs="etcd") as second,
    ):
        first.start().wait_passing("/primary")
        second.dynamic = {"standby_cluster": {"host": HOST, "port": first.ports["a1"]}}
        second.start().wait_passing("/standby-leader")

        def ctl(command: str, *arguments: str) -> str:
            words = ("-c", str(second.file("b1")), command, second.scope, *arguments)
            done = run_command(*preloaded.PATRONICTL, *words)
            assert done.code == 0, done.message + second.tail()
            return done.out

        until("patronictl lists it", lambda: "Standby Leader" in ctl("list"))
        assert "successfully promoted" in ctl("promote-cluster", "--force")
        second.sql("b1", "CREATE TABLE rows (i int)")
        where = ("--host", HOST, "--port", str(first.ports["a1"]))
        assert "successfully demoted" in ctl("demote-cluster", "--force", *where)
        first.sql("a1", "CREATE TABLE others AS SELECT 1 AS i")
        second.wait_sql("b1", "SELECT i, to_regclass('rows') FROM others", [(1, None)])
