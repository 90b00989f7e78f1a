"""Tests that an agent detects faults of disks, logins and settings while its real server still
responds."""

import os
import signal

import psycopg
import pytest

from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import CHECKSUM_FAILURE, DURABILITY_REDUCED, MEMBER_UNFIT
from pgregent.member.server.monitor import checksums, unsafe_settings
from pgregent.postgres.conf.auto_conf import read_owned_settings
from pgregent.postgres.formats import conf_format
from tests.member.server.monitor.health_helpers import has_fault, reports
from tests.member.server.monitor.liveness_helpers import primary, soon
from tests.rigs.chaos.disks import Disk
from tests.rigs.chaos.net import run as run_program
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY, Members, run, shown

__all__ = ["soon"]


@pytest.fixture(autouse=True)
def often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unsafe_settings, "CHECK_EVERY", 0.1)
    monkeypatch.setattr(unsafe_settings, "CHECK_AFTER", 0.0)


async def test_unsafe_settings_are_reverted_or_reported(members: Members) -> None:
    server = await primary(members, fsync="on")
    for name in ("synchronous_commit", "fsync", "full_page_writes"):
        await run(server, f"ALTER SYSTEM SET {name} = off")
    await run(server, "ALTER SYSTEM SET work_mem = '5MB'")
    await run(server, "SELECT pg_reload_conf()")

    async def is_undone(work_mem: str = "5MB") -> bool:
        await server.observe()
        query = "SELECT current_setting('work_mem') a, current_setting('fsync') b"
        return await shown(server, query) == [(work_mem, "on")]

    await pg.eventually("ALTER SYSTEM is undone", is_undone)
    assert not read_owned_settings(server.config.data_dir)
    with (server.config.data_dir / conf_format.POSTGRESQL_CONF).open("a") as file:
        file.write("fsync off\n")
    await run(server, "ALTER SYSTEM SET work_mem = '6MB'")
    await run(server, "SELECT pg_reload_conf()")
    await pg.eventually("the edit is undone", lambda: is_undone("6MB"))

    await run(server, "CREATE ROLE shop; ALTER ROLE shop SET synchronous_commit = local")
    await server.apply_names(NOBODY, checkpoint=False)
    await reports(server, DURABILITY_REDUCED, "commits of role shop do not wait for a standby")
    await server.apply_names("", checkpoint=False)
    await reports(server, DURABILITY_REDUCED, "")

    base = server.config.data_dir / conf_format.BASE_CONF
    before = base.read_text()
    base.write_text(before + "work_mem = 5 MB\n")
    await reports(server, MEMBER_UNFIT, f"correct {base}, line ")
    base.write_text(before)
    await reports(server, MEMBER_UNFIT, "")


async def test_new_sessions_fail_for_a_system_reason(members: Members) -> None:
    """As after systemd's RemoveIPC."""
    server = await primary(members, dynamic_shared_memory_type="mmap")
    if (server.version() or 0) < 150000:
        (server.config.data_dir / "global" / "pg_filenode.map").unlink()
    for segment in (server.config.data_dir / "pg_dynshmem").iterdir():
        segment.unlink()
    await has_fault(server, "every new session fails (could not open")


async def test_a_smart_shutdown_is_not_held_up(members: Members) -> None:
    server = await primary(members)
    postmaster = server.processes()[1]
    assert postmaster is not None
    os.kill(postmaster, signal.SIGTERM)

    async def has_stopped() -> bool:
        return (await server.observe()).state is PgState.STOPPED

    await pg.eventually("it has stopped", has_stopped)


@pytest.mark.needs("namespaces")
async def test_a_disk_that_is_full_or_hangs(members: Members) -> None:
    server = await members.add("n1")
    data, disk = server.config.data_dir, Disk(members.root / "image", members.root / "disk")
    disk.mount()
    try:
        pg.copy_tree(members.template, data)
        pg.copy_tree(data / "pg_wal", disk.place / "wal")
        (data / "pg_wal").rename(members.root / "first-wal")
        (data / "pg_wal").symlink_to(disk.place / "wal")
        await server.start("", "", None, False, members.deadline)
        await reports(server, MEMBER_UNFIT, "")
        disk.fill()
        await reports(server, MEMBER_UNFIT, f"the disk of {disk.place / 'wal'} is full")
        disk.empty()
        disk.freeze()
        try:
            await has_fault(server, "pg_wal does not complete writes")
        finally:
            disk.thaw()

        async def is_well() -> bool:
            return (await server.observe()).fault is None

        await pg.eventually("the fault is over", is_well)
    finally:
        await server.stop(immediate=True)
        await server.observe()
        run_program("umount", "--lazy", str(disk.place))


@pytest.mark.postgresql(15, 18)
async def test_a_failed_checksum_is_reported_until_the_count_is_reset(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(checksums, "CHECK_EVERY", 0.1)
    server = await primary(members)
    await run(server, "CREATE TABLE public.damaged AS SELECT generate_series(1, 1000)")
    # This writes the pages past shared_buffers, so that the next query reads the file.
    await run(server, "VACUUM FULL public.damaged")
    path = (await shown(server, "SELECT pg_relation_filepath('public.damaged')"))[0][0]
    with (server.config.data_dir / str(path)).open("r+b") as file:
        os.pwrite(file.fileno(), b"damage", 8000)
    with pytest.raises(psycopg.errors.DataCorrupted):
        await run(server, "SELECT count(*) FROM public.damaged")
    await reports(server, CHECKSUM_FAILURE, "checksums")
    # Anybody can read these problems, so they name no database.
    problems = (await server.observe()).problems
    assert not any("postgres" in one.text for one in problems if one.kind == CHECKSUM_FAILURE)
    await run(server, "SELECT pg_stat_reset()")
    await reports(server, CHECKSUM_FAILURE, "")
