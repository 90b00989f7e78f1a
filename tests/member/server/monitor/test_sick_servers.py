"""Tests real servers whose sessions wait for a lock, cannot be forked, or lack CPU time."""

import asyncio
import contextlib
import os
import resource
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Unavailable
from pgregent.core.fitness import responsiveness
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import CATALOG_LOCKED, WRAPAROUND
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.monitor import (
    catalog_locks,
    cpu_limit,
    observer,
    upstream_login,
    wraparound,
)
from pgregent.member.server.slots import logical
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import fault_in
from tests.member.server.monitor.health_helpers import has_fault, reports
from tests.member.server.monitor.liveness_helpers import error, primary, soon, wait_for_login
from tests.member.server.monitor.sick_servers_helpers import lock
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.members import NOBODY, Members, run, shown, streams
from tests.rigs.waiting import LIMIT_S

__all__ = ["soon"]


@pytest.fixture(autouse=True)
def idle(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine would excuse any late response."""
    monkeypatch.setattr(observer.liveness, "machine_is_busy", lambda: False)
    monkeypatch.setattr(catalog_locks, "REMEMBERED_FOR", 2.0)


async def responds(server: LocalServer) -> None:
    since = observer.now()

    async def has_responded() -> bool:
        return (await server.observe()).answered_at > since

    await pg.eventually("it responds", has_responded)


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
async def test_a_standby_that_has_replayed_a_catalog_lock_can_take_over(members: Members) -> None:
    server = await primary(members)
    await server.keep_slots(("n2",))
    standby = await members.add("n2")
    await members.start_standby(standby, server)
    assert (await server.observe()).walsenders
    holder = await lock(server, "pg_authid, pg_database")
    await reports(server, CATALOG_LOCKED, f"process {holder.info.backend_pid}")
    await reports(standby, CATALOG_LOCKED, "process")
    await responds(server)
    await responds(standby)
    assert [w.user for w in (await server.observe()).walsenders] == ["replicator"]
    await server.stop(immediate=True)
    await sql.close(holder)
    await standby.seal(1, NOBODY)
    async with standby._observer.connection() as conn:
        await logical.drop_copies_beyond_wal(conn, standby.config.slots)
    await standby.promote(2, NOBODY, ("n1",))
    await run(standby, "SELECT 1")


async def test_a_primary_that_died_with_a_catalog_lock_finds_its_end_of_wal(
    members: Members,
) -> None:
    """As a standby it replays the lock, and no WAL comes that would release it."""
    server = await primary(members)
    holder = await lock(server, "pg_authid")
    await server.stop(immediate=True)
    await sql.close(holder)
    async with asyncio.timeout(LIMIT_S):
        await server.start("", NOBODY, None, True, None)
    seen = await server.observe()
    assert seen.state is PgState.STANDBY and seen.position is not None


async def test_a_lock_is_no_failure_for_a_new_agent(members: Members) -> None:
    server = await primary(members)
    holder = await lock(server, "pg_authid")
    successor = server_alone(server.config)
    members.made.append(successor)
    await server.close()
    await successor.open(lambda why, *, data_at_fault=False: None)
    await reports(successor, CATALOG_LOCKED, "lock")
    await responds(successor)
    assert (await successor.observe()).login_error, "without one, the lease is not renewed"
    await sql.close(holder)
    await wait_for_login(successor)
    assert (await successor.observe()).state is PgState.PRIMARY


async def test_a_statement_that_meets_a_lock_does_not_cost_the_connection(members: Members) -> None:
    server = await primary(members)
    holder = await lock(server, "pg_authid")
    monitor = server._observer  # pyright: ignore[reportPrivateUsage]
    with pytest.raises(Exception, match="lock"):
        async with monitor.connection() as conn:
            await sql.fetch(conn, "SELECT FROM pg_roles", timeout=5)
    async with asyncio.timeout(LIMIT_S), monitor.connection() as conn:
        assert await sql.fetch(conn, "SELECT 1", timeout=5)
    await sql.close(holder)


def limit_processes(server: LocalServer, limit: int) -> None:
    """Set the postmaster's limit as its own user: root may lack the capability for that."""
    pid, hard = server.processes()[1], resource.getrlimit(resource.RLIMIT_NPROC)[1]
    owner = server.config.data_dir.stat()
    become = f"os.setgid({owner.st_gid}); os.setuid({owner.st_uid}); " if os.getuid() == 0 else ""
    limits = f"resource.prlimit({pid}, resource.RLIMIT_NPROC, ({limit}, {hard}))"
    subprocess.run([sys.executable, "-Ic", f"import os, resource; {become}{limits}"], check=True)


async def test_a_postmaster_that_cannot_fork_has_a_fault(members: Members) -> None:
    server = await primary(members)
    limit_processes(server, 1)
    await has_fault(server, "could not fork")
    limit_processes(server, resource.getrlimit(resource.RLIMIT_NPROC)[0])
    await wait_for_login(server)
    fault = (await server.observe()).fault
    assert fault is None or fault.of_disk


async def test_an_error_after_authentication_is_a_fault(members: Members) -> None:
    server = await primary(members)
    await run(server, "ALTER ROLE admin SET session_preload_libraries = 'missing'")
    await has_fault(server, "missing")
    fault = (await server.observe()).fault
    assert fault is not None and not fault.restart_helps


async def test_only_an_error_in_both_maintenance_databases_is_a_fault(members: Members) -> None:
    server = await primary(members)
    config, broken = server.config, "SET session_preload_libraries = 'missing'"
    await run(server, "CREATE DATABASE shop")
    async with sql.session(config.local, config.superuser, timeout=5, dbname="shop") as conn:
        await conn.execute(f"ALTER DATABASE postgres {broken}".encode())
        await conn.execute(f"ALTER DATABASE template1 {broken}".encode())
        await has_fault(server, "missing")
        await conn.execute("ALTER DATABASE template1 RESET ALL")
        await wait_for_login(server)
        await conn.execute("ALTER DATABASE postgres ALLOW_CONNECTIONS false")
        await conn.execute(f"ALTER DATABASE template1 {broken}".encode())
        await has_fault(server, "missing")


async def test_a_standby_knows_why_it_cannot_stream(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream_login, "PAUSES", Backoff(first=0.1, limit=0.1))
    monkeypatch.setattr(upstream_login, "LOGIN_EVERY", 0.1)
    server = await primary(members)
    await server.keep_slots(("n2",))
    standby = await members.add("n2")
    await members.start_standby(standby, server)

    async def knows(text: str) -> None:
        async def is_so() -> bool:
            seen = await standby.observe()
            return text in seen.upstream_error and seen.streaming != bool(seen.upstream_error)

        await pg.eventually(f"the error: {text}", is_so)

    await run(server, "ALTER ROLE replicator PASSWORD 'another'")
    await run(server, "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_replication")
    await knows("password authentication failed")
    taken: list[sql.Connection] = []
    ((limit,),) = await shown(server, "SELECT current_setting('max_wal_senders')::int")
    backup = replace(pg.ADMIN, options={"replication": "database"})

    async def takes_all() -> bool:
        with contextlib.suppress(Unavailable):  # The standby's attempts hold one for a moment.
            taken.append(await sql.connect(server.config.local, backup, timeout=5))
        return len(taken) == limit

    await pg.eventually("all walsenders are taken", takes_all)
    await run(server, "ALTER ROLE replicator PASSWORD 'r''e p'")
    await knows("max_wal_senders")
    for conn in taken:
        await sql.close(conn)
    await streams(standby)
    assert not (await standby.observe()).upstream_error


async def test_a_failing_pg_controldata_is_reported_and_backs_off(members: Members) -> None:
    server = await members.add("n1")
    pg.copy_tree(members.template, server.config.data_dir)
    program, runs = members.root / "pg_controldata", members.root / "runs"
    program.write_text(f"#!/bin/sh\necho >> {runs}; echo no libpq >&2; exit 127\n")
    program.chmod(0o755)
    monitor = observer.Observer(replace(server.config, bin_dir=members.root), Runner())
    for _ in range(20):
        assert "no libpq" in (await monitor.observe()).control_error
    assert len(runs.read_text()) < 10
    program.unlink()
    program.symlink_to(members.bin_dir / "pg_controldata")

    async def is_read() -> bool:
        return (await monitor.observe()).disk_timeline == 1

    await pg.eventually("it is read", is_read)


async def test_old_transaction_ids_are_reported(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(wraparound, "CHECK_EVERY", 0.0)
    monkeypatch.setattr(wraparound, "CHECK_AFTER", 0.0)
    server = await primary(members, autovacuum="off")
    update = "UPDATE pg_database SET datfrozenxid = ({})::int8::text::xid WHERE oid = 1"
    await run(server, update.format("txid_current() + 2^32 - 1.65e9"))
    await reports(server, WRAPAROUND, '"template1" has an age of at least 1600 million')
    await run(server, update.format("txid_current()"))
    await reports(server, WRAPAROUND, "")


async def test_a_busy_machine_does_not_excuse_queries_that_always_hang(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = await primary(members)
    monkeypatch.setattr(observer.liveness, "machine_is_busy", lambda: True)
    monkeypatch.setattr(responsiveness, "BUSY_LIMIT", 1.5)

    async def hang(conn: sql.Connection, timeout: float) -> None:
        await sql.fetch(conn, "SELECT pg_sleep(3600)", timeout=3600)

    async def is_unresponsive() -> bool:
        return observer.now() - (await server.observe()).answered_at > 4.0

    monkeypatch.setattr(observer.status_queries, "observe", hang)
    await pg.eventually("it counts as unresponsive", is_unresponsive)


async def test_logins_that_hang_are_a_fault(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = await primary(members)
    monkeypatch.setattr(responsiveness, "LOGIN_HANGS_AFTER", 1.0)
    await run(server, "ALTER SYSTEM SET pre_auth_delay = 60")
    await run(server, "SELECT pg_reload_conf()")
    await has_fault(server, "every new session fails (no response)")
    assert (await server.observe()).state is PgState.PRIMARY


@pytest.mark.parametrize("shared", [True, False])
async def test_the_server_gives_way_to_an_agent_before_their_limit_is_saturated(
    members: Members, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shared: bool
) -> None:
    monkeypatch.setattr(cpu_limit, "SAMPLE_EVERY", 0.0)
    server = await primary(members)
    postmaster = server.processes()[1]
    assert postmaster is not None
    for pid, group in ((postmaster, "/"), (os.getpid(), "/" if shared else "/agent")):
        (tmp_path / str(pid)).mkdir()
        (tmp_path / str(pid) / "cgroup").write_text(f"0::{group}")
    own, limit = (
        os.getpriority(os.PRIO_PROCESS, 0),
        cpu_limit.CpuLimit(proc=tmp_path, cgroups=tmp_path),
    )
    competes = list[bool]()
    for periods in (0, 0, 10):
        (tmp_path / "cpu.stat").write_text(f"nr_periods {periods}\nnr_throttled 0\n")
        limit.sample(postmaster)
        competes.append(limit.competes_with_agent(postmaster))
    assert competes == [False, False, shared and own < 19]
    async with server.config.local_session() as old:
        cpu_limit.make_server_nicer(postmaster)
        async with server.config.local_session() as new:
            found = {os.getpriority(os.PRIO_PROCESS, c.info.backend_pid) for c in (old, new)}
    assert found == {min(19, own + 10)} and not limit.competes_with_agent(postmaster)


@pytest.mark.parametrize("code", ["28000", "28P01", "3D000", "53300", "57P03"])
def test_a_sound_server_may_refuse_a_session(code: str) -> None:
    assert fault_in(error("FATAL", code, "no")) == ""


@pytest.mark.parametrize("code", ["53200", "53000", "58P01", "XX000", "F0000", "42704"])
def test_any_other_error_is_a_fault(code: str) -> None:
    assert fault_in(error("ВАЖНО", code, "нет")) == "нет"


@pytest.mark.parametrize(
    ("membership", "limited"),
    [
        ("0::/", ""),
        ("0::/pods/pod/container", "pods/pod"),
        ("5:cpuset:/\n4:cpu,cpuacct:/unit\n0::/", "cpu/unit"),
        ("4:cpu,cpuacct:/outside/the/container", "cpu"),
    ],
)
def test_a_saturated_cpu_limit_is_noticed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, membership: str, limited: str
) -> None:
    monkeypatch.setattr(cpu_limit, "SAMPLE_EVERY", 0.0)
    monkeypatch.setattr(cpu_limit, "SATURATED_FOR", 1e-6)
    (tmp_path / "7").mkdir()
    (tmp_path / "7" / "cgroup").write_text(membership)
    (group := tmp_path / "cgroup" / limited).mkdir(parents=True)
    limit, seen = cpu_limit.CpuLimit(proc=tmp_path, cgroups=tmp_path / "cgroup"), list[bool]()
    for periods, throttled in ((100, 90), (110, 91), (120, 100), (130, 100)):
        (group / "cpu.stat").write_text(f"nr_periods {periods}\nnr_throttled {throttled}\n")
        limit.sample(7)
        seen.append(limit.is_saturated)
    assert seen == [False, False, True, False]
