"""Tests that the settings in a member's configuration file take effect on a real PostgreSQL."""

import asyncio
import os
import signal
import stat
import time
from dataclasses import replace
from pathlib import Path
from typing import LiteralString

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState
from pgregent.member.agent import settings as agent_settings
from pgregent.postgres.connections import sql
from pgregent.postgres.wal.control_file import controldata
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members, shown, upstream
from tests.rigs.waiting import LIMIT_S


async def test_a_server_started_as_a_primary_is_closed_to_clients_until_it_admits_them(
    members: Members,
) -> None:
    server = await members.add("n1")
    await members.start_primary(server)
    conn = await sql.connect(sql.Server("127.0.0.1", server.config.port), pg.ADMIN, timeout=5)
    await conn.execute("CREATE ROLE client LOGIN PASSWORD 'c'")
    await sql.close(conn)
    client = sql.Credentials(user="client", password="c")
    address = sql.Server("127.0.0.1", server.config.port)
    with pytest.raises(Unavailable, match=r"pg_hba\.conf"):
        await sql.connect(address, client, timeout=5)
    replica = await members.add("n2")
    await server.keep_slots(("n2",))
    await members.start_standby(replica, server)
    await server.admit()
    await sql.close(await sql.connect(address, client, timeout=5))
    await server.stop(immediate=True)
    await server.start("", "", None, False, members.deadline)
    with pytest.raises(Unavailable, match=r"pg_hba\.conf"):
        await sql.connect(address, client, timeout=5)
    await server.admit()
    await sql.close(await sql.connect(address, client, timeout=5))


async def test_without_slots_a_standby_streams_and_none_is_kept(members: Members) -> None:
    off: dict[str, object] = {"dcs": {"postgresql": {"use_slots": False}}}
    n1 = await members.add("n1", bootstrap=off)
    n2 = await members.add("n2", bootstrap=off)
    await members.start_primary(n1)
    # As a cluster leaves one in which use_slots was turned off later.
    await shown(n1, "SELECT pg_create_physical_replication_slot('n2')")
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    assert await shown(n1, "SELECT slot_name FROM pg_replication_slots") == []
    assert await shown(n2, "SHOW primary_slot_name") == [("",)]


async def test_standby_lowers_a_setting_only_after_its_primary(members: Members) -> None:
    """PostgreSQL refuses to start a standby with fewer locks than its primary had."""
    more = {"dcs": {"postgresql": {"parameters": {"max_locks_per_transaction": 96}}}}
    n1, n2 = await members.add("n1", bootstrap=more), await members.add("n2", bootstrap=more)
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    for server in (n1, n2):
        parameters = {**server.config.parameters, "max_locks_per_transaction": "80"}
        await server.reconfigure(replace(server.config, parameters=parameters))
    query: LiteralString = "SHOW max_locks_per_transaction"
    await n2.stop(False)
    await members.restart_standby(n2, n1)
    assert await shown(n2, query) == [("96",)]
    await n1.stop(False)
    await n1.start("", "", None, False, members.deadline)
    assert await shown(n1, query) == [("80",)]

    async def replayed() -> bool:
        control = await asyncio.to_thread(controldata, members.bin_dir, n2.config.data_dir)
        return control.standby_minimums["max_locks_per_transaction"] == 80

    await pg.eventually("n2 knows that its primary has less", replayed)
    await n2.stop(False)
    await members.restart_standby(n2, n1)
    assert await shown(n2, query) == [("80",)]


async def test_a_hanging_stop_becomes_an_immediate_shutdown(members: Members) -> None:
    """As when a restart takes long: a standby that does not answer holds a fast shutdown up."""
    endless = {"parameters": {**SMALL, "wal_sender_timeout": 0}, "pg_ctl_timeout": 3600}
    n1, n2 = await members.add("n1", postgresql=endless), await members.add("n2")
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    ((receiver,),) = await shown(n2, "SELECT pid FROM pg_stat_wal_receiver")
    assert isinstance(receiver, int)
    os.kill(receiver, signal.SIGSTOP)
    try:
        log = n1.config.log_file
        fast = asyncio.create_task(n1.stop(False))
        await pg.eventually(
            "it shuts down", lambda: "received fast shutdown request" in log.read_text()
        )
        done, _ = await asyncio.wait({fast}, timeout=1.0)
        assert not done, "nothing held it up"
        fast.cancel()
        async with asyncio.timeout(LIMIT_S):
            await n1.stop(True)
        assert (await n1.observe()).state is PgState.STOPPED
    finally:
        os.kill(receiver, signal.SIGCONT)
    await n1.start("", "", None, False, members.deadline)


async def test_slots_that_are_kept_and_left_alone(members: Members) -> None:
    """A user's idle slot is dropped only if nothing limits the WAL that it retains."""
    dcs = {
        "postgresql": {"parameters": {"max_slot_wal_keep_size": -1}},
        "slots": {"barman": {"type": "physical"}, "receiver": None},
        "ignore_slots": [{"name": "theirs", "type": "physical"}, {"name": "x", "plugin": "p"}],
    }
    n1 = await members.add("n1", bootstrap={"dcs": dcs})
    await members.start_primary(n1)
    for name in ("theirs", "x", "of_nobody"):
        await shown(n1, f"SELECT pg_create_physical_replication_slot('{name}')")
    await n1.keep_slots(("n2",))
    names = "SELECT slot_name FROM pg_replication_slots ORDER BY slot_name"
    assert await shown(n1, names) == [("barman",), ("n2",), ("receiver",), ("theirs",)]


async def test_initdb_takes_options(members: Members) -> None:
    options = ["allow-group-access", {"encoding": "LATIN1"}, {"locale": "C"}]
    n1 = await members.add("n1", bootstrap={"initdb": options})
    await n1.initdb()
    data = n1.config.data_dir
    assert stat.S_IMODE(data.stat().st_mode) == 0o750
    assert controldata(members.bin_dir, data).shut_down
    await n1.start("", "", None, False, members.deadline)
    query: LiteralString = (
        "SELECT pg_encoding_to_char(encoding), datcollate FROM pg_database ORDER BY datname"
    )
    assert set(await shown(n1, query)) == {("LATIN1", "C")}


async def test_member_parameters_win_except_cluster_wide_ones(members: Members) -> None:
    theirs = {"work_mem": "5MB", "maintenance_work_mem": "70MB", "max_connections": 33}
    n1 = await members.add(
        "n1",
        postgresql={"parameters": {**SMALL, "work_mem": "6MB", "max_connections": 44}},
        bootstrap={"dcs": {"postgresql": {"parameters": theirs}}},
    )
    await members.start_primary(n1)
    query: LiteralString = (
        "SELECT name, current_setting(name) AS value FROM pg_settings WHERE name IN"
        " ('work_mem', 'maintenance_work_mem', 'max_connections')"
    )
    assert dict(await shown(n1, query)) == {
        "work_mem": "6MB",
        "maintenance_work_mem": "70MB",
        "max_connections": "33",
    }


async def test_pg_hba_is_the_first_that_is_given(members: Members) -> None:
    def hba(marker: str) -> list[str]:
        return [f"host all {marker} 10.0.0.1/32 reject", "host all all 127.0.0.1/32 scram-sha-256"]

    own: dict[str, object] = {"pg_hba": hba("own")}
    dcs: dict[str, object] = {"dcs": {"postgresql": {"pg_hba": hba("dcs")}}}
    last: dict[str, object] = {"pg_hba": hba("last")}
    made = {
        "own": await members.add("n1", postgresql=own, bootstrap=dcs | last),
        "dcs": await members.add("n2", bootstrap=dcs | last),
    }
    for marker, server in made.items():
        await members.start_primary(server)
        await server.admit()
        rules = await shown(server, "SELECT user_name[1] FROM pg_hba_file_rules ORDER BY 1")
        assert rules == [("all",), (marker,)]


@pytest.mark.timing
async def test_start_fails_after_primary_start_timeout(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_settings, "START_TIMEOUT_MIN", 0.1)
    n1 = await members.add(
        "n1",
        # Nobody who connects hears anything.
        postgresql={"parameters": {**SMALL, "pre_auth_delay": 30}},
        bootstrap={"dcs": {"primary_start_timeout": 1.5}},
    )
    pg.copy_tree(members.template, n1.config.data_dir)
    began = time.monotonic()
    with pytest.raises(Unavailable, match="startup made no progress for"):
        await n1.start("", "", None, False, members.deadline)
    assert time.monotonic() - began >= 1.5, "it gave up before its timeout"
    assert (await n1.observe()).state is PgState.UNKNOWN


async def test_a_shutdown_does_not_wait_for_an_archiver_that_keeps_failing(
    members: Members,
) -> None:
    """PostgreSQL would have it try three times, a second apart."""
    failing = {"archive_mode": "on", "archive_command": "false", **SMALL}
    n1 = await members.add("n1", postgresql={"parameters": failing})
    await members.start_primary(n1)
    await shown(n1, "SELECT pg_switch_wal()")
    await n1.stop(False)
    _, _, after = n1.config.log_file.read_text().partition("received fast shutdown request")
    assert after.count("archive command failed") <= 2
    assert (await n1.observe()).checkpoint_lsn


async def test_a_superuser_without_a_password_logs_in_only_on_its_own_host(
    members: Members,
) -> None:
    """For a clone or a rewind, the agent visits the other member in another role."""
    logins: dict[str, object] = {
        "use_unix_socket": True,
        "authentication": {
            "superuser": {"username": "boss"},
            "replication": {"username": "replicator", "password": "r'e p"},
        },
        "pg_hba": [
            "local all all trust",
            "host all,replication replicator 127.0.0.1/32 scram-sha-256",
        ],
    }
    primary = await members.add("n1", postgresql=logins)
    standby = await members.add("n2", postgresql=logins)
    await primary.initdb()
    await primary.start("", "", None, False, members.deadline)
    await primary.ensure_roles()
    await primary.keep_slots(("n2",))
    await members.start_standby(standby, primary)
    await standby.stop(immediate=False)
    await standby.rewind(upstream(primary))


@pytest.mark.needs("root")  # For Debian's socket directory.
async def test_sockets_and_modes_are_as_postgresql_has_them(members: Members) -> None:
    """By default, local clients find the socket in the usual directory."""
    plain: dict[str, object] = {"parameters": {"fsync": "off", "shared_buffers": "16MB"}}
    initdb: dict[str, object] = {"initdb": ["allow-group-access"]}
    primary = await members.add("n1", postgresql=plain, bootstrap=initdb)
    standby = await members.add("n2", postgresql=plain)
    port = primary.config.port
    (own,) = await built_in_directories(members)
    await primary.initdb()
    await primary.start("", "", None, False, members.deadline)
    await primary.ensure_roles()
    assert await shown(primary, "SHOW unix_socket_directories") == [(own,)]
    await sql.close(await sql.connect(sql.Server(own, port), pg.ADMIN, timeout=5))
    await primary.keep_slots(("n2",))
    await members.start_standby(standby, primary)
    for server in (primary, standby):
        folder = server.config.data_dir
        modes = {stat.S_IMODE(path.stat().st_mode) for path in folder.glob("*.*") if path.is_file()}
        assert (stat.S_IMODE(folder.stat().st_mode), modes - {0o600}) == (0o750, {0o640})
        assert stat.S_IMODE((folder / "postgresql.conf").stat().st_mode) == 0o640
        await server.stop(immediate=False)
    assert not Path(own, f".s.PGSQL.{port}").exists()


async def built_in_directories(members: Members) -> list[str]:
    asked = (str(members.bin_dir / "postgres"), "--describe-config")
    process = await asyncio.create_subprocess_exec(*asked, stdout=asyncio.subprocess.PIPE)
    lines = (await process.communicate())[0].decode().splitlines()
    (found,) = [line.split("\t")[4] for line in lines if line.startswith("unix_socket_directories")]
    return found.split(", ")
