"""Tests whether a real server's failure to start is attributed to its settings, its machine or its
data."""

import asyncio
import os
import shutil
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest

from pgregent.core.effect_results import handle_server_exit
from pgregent.core.effects import Start
from pgregent.core.state import State
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation
from pgregent.core.types.settings import Settings
from pgregent.member.server.control import start_failure
from pgregent.postgres.datadir.server_log import LogTail
from tests.member.server.control.start_failure_helpers import exit_of
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members
from tests.rigs.waiting import LIMIT_S


@contextmanager
def taken(port: int) -> Iterator[None]:
    with socket.socket() as other:
        other.bind(("127.0.0.1", port))
        other.listen()
        yield


async def test_external_causes_are_not_blamed_on_the_data(members: Members) -> None:
    server = await members.add("n1")
    config = server.config
    pg.copy_tree(members.template, config.data_dir)
    wrong = {**config.parameters, "shared_preload_libraries": "no_such_library"}
    await server.reconfigure(replace(config, parameters=wrong))
    why, data_at_fault = await exit_of(server, members.deadline)
    assert (data_at_fault, 'could not access file "no_such_library"' in why) == (False, True), why
    await server.reconfigure(config)

    with taken(config.port):
        why, data_at_fault = await exit_of(server, members.deadline)
    assert (data_at_fault, f"could not listen on 127.0.0.1:{config.port}" in why) == (
        False,
        True,
    ), why

    config.data_dir.chmod(0o777)
    why, data_at_fault = await exit_of(server, members.deadline)
    assert (data_at_fault, config.data_dir.stat().st_mode & 0o777) == (False, 0o700), why

    if members.owner is not None:
        lost = config.data_dir / "global" / "pg_filenode.map"
        os.chown(lost, 0, 0)
        why, data_at_fault = await exit_of(server, members.deadline)
        assert (data_at_fault, f"{lost} is owned by uid 0" in why) == (False, True), why
        os.chown(lost, members.owner.uid, members.owner.gid)

    for segment in (config.data_dir / "pg_wal").glob("0*"):
        segment.rename(members.root / segment.name)
    why, data_at_fault = await exit_of(server, members.deadline)
    assert data_at_fault and "could not locate" in why, why


async def test_a_log_that_cannot_be_read_is_no_evidence_against_the_data(members: Members) -> None:
    logs = members.root / "logs"
    collector = {"logging_collector": "on", "log_directory": str(logs), "log_filename": "lost"}
    server = await members.add("n1", postgresql={"parameters": {**SMALL, **collector}})
    data = server.config.data_dir
    pg.copy_tree(members.template, data)
    pg.copy_tree(data / "pg_notify", logs)
    (logs / "lost").symlink_to(os.devnull)
    shutil.rmtree(data / "pg_wal" / "archive_status")
    (data / "pg_wal" / "archive_status").touch()
    why, data_at_fault = await exit_of(server, members.deadline)
    assert (data_at_fault, "required WAL directory" in why) == (False, False), why


async def test_empty_lock_files_are_removed(members: Members) -> None:
    sockets = members.root / "run"
    parameters = {**SMALL, "unix_socket_directories": str(sockets)}
    server = await members.add("n1", postgresql={"parameters": parameters})
    config = server.config
    pg.copy_tree(members.template, config.data_dir)
    pg.copy_tree(config.data_dir / "pg_notify", sockets)
    for lock in (config.data_dir / "postmaster.pid", sockets / f".s.PGSQL.{config.port}.lock"):
        lock.touch(0o644)
        os.utime(lock, (0, 0))
        why, data_at_fault = await exit_of(server, members.deadline)
        assert (data_at_fault, f'{lock.name}" is empty' in why, lock.exists()) == (0, 1, 0), why
    await server.start("", "", None, False, members.deadline)


async def test_a_missing_mount_is_named_and_not_blamed_on_the_data(members: Members) -> None:
    server = await members.add("n1")
    data = server.config.data_dir
    pg.copy_tree(members.template, data)
    shutil.rmtree(data / "pg_wal" / "archive_status")
    (data / "pg_wal" / "archive_status").touch()
    why, data_at_fault = await exit_of(server, members.deadline)
    assert (data_at_fault, "required WAL directory" in why) == (False, True), why


@pytest.mark.parametrize(
    "line",
    [
        "2026-01-01 00:00:00 UTC [7] PANIC:  invalid page",
        '2026-01-01 00:00:00 UTC,,,7,,1.7,1,,2026-01-01,,0,PANIC,XX000,"invalid page",,,',
        '{"pid":7,"error_severity":"PANIC","message":"invalid page"}',
    ],
)
def test_the_last_fatal_is_found_in_every_format(line: str) -> None:
    later = "[9] FATAL:  the database system is starting up\nLOG:  shut down\n"
    assert LogTail(f"FATAL:  earlier\n{line}\n{later}").last_fatal == "invalid page"


def test_a_failed_recovery_is_recognised_in_csvlog() -> None:
    """Each of its lines names the kind of process."""
    start = "2026-01-01 00:00:00 UTC,,,7,,1.7,1,,2026-01-01,,0,"
    panic = f'{start}PANIC,XX000,"invalid page",,,"startup"\n'
    ended = f'{start}LOG,00000,"startup process (PID 8) was terminated",,,"postmaster"\n'
    assert start_failure.is_data_suspect(LogTail(panic + ended))
    assert not start_failure.is_data_suspect(LogTail(panic))


async def test_a_busy_agent_forgets_a_server_that_ended_at_once(members: Members) -> None:
    """A busy agent reads the guard's reply together with the news that the server has ended."""
    server = await members.add("n1")
    pg.copy_tree(members.template, server.config.data_dir)
    ended = asyncio.Event()
    await server.open(lambda why, *, data_at_fault=True: ended.set())
    with taken(server.config.port):
        for busy in (0.002, 0.004, 0.006, 0.008, 0.012, 0.016, 0.024, 0.032):
            ended.clear()
            starting = asyncio.create_task(server.start("", "", None, False, members.deadline))
            async with asyncio.timeout(LIMIT_S):
                while not ended.is_set():
                    time.sleep(busy)  # noqa: ASYNC251
                    await asyncio.sleep(0)
            starting.cancel()
            await asyncio.wait({starting})
            assert server.processes()[1] is None
            await server.stop(immediate=True)


def test_external_failures_do_not_count_as_start_failures() -> None:
    state = State.at_start(
        Settings(name="n1"), Durable(incarnation=Incarnation(name="n1", id="a")), 0.0, 0.0
    )
    for _ in range(7):
        state.running_effect = Start(1, None, None)
        handle_server_exit(state, "no such library", data_at_fault=False)
    assert (state.process.start_failures, state.process.start_error) == (0, "no such library")
    state.running_effect = Start(1, None, None)
    handle_server_exit(state, "the postmaster exited")
    assert (state.process.start_failures, state.process.start_error) == (1, "the postmaster exited")


@pytest.mark.needs("root")
async def test_files_owned_by_root_are_not_blamed_on_the_data(members: Members) -> None:
    server = await members.add("n1")
    data = server.config.data_dir
    pg.copy_tree(members.template, data)
    (data / "runbook.txt").touch()
    (data / "pg_wal").rename(members.root / "wal")
    (data / "pg_wal").symlink_to(members.root / "wal")
    assert await start_failure.find_external_cause(server.config) == ""


@pytest.mark.needs("root")
async def test_a_full_wal_disk_is_not_blamed_on_the_data(members: Members) -> None:
    server = await members.add("n1")
    data = server.config.data_dir
    pg.copy_tree(members.template, data)
    with pg.small_disk(members.root / "disk", 60) as disk:
        pg.copy_tree(data / "pg_wal", disk / "wal")
        shutil.rmtree(data / "pg_wal")
        (data / "pg_wal").symlink_to(disk / "wal")
        free = os.statvfs(disk)
        (disk / "fill").write_bytes(bytes(free.f_bavail * free.f_frsize - (1 << 20)))
        assert "the disk of" in await start_failure.find_external_cause(server.config)
        (disk / "fill").unlink()
        assert await start_failure.find_external_cause(server.config) == ""
