"""Tests on real servers and small file systems that a clone never fills a disk."""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.atomic_files import make_dir
from pgregent.core.errors import Refused
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.member.server.datadir import clone, room
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import sizes
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import RealTrio, label
from tests.rigs.refusals import refused

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("root")]

MB = 1 << 20
WAL = 32 * MB
IDLE_RESERVE = 4 * MB
RESERVE = 64 * MB
COMMAND = "pgregent reinit --in-place n2"
ARCHIVE = Upstream(name="the archive", host="", port=0)
REWINDER = sql.Credentials(user="rewinder", password="secret")


class Pair:
    """The primary n1, and n2, whose data directory is on `disk`."""

    def __init__(self, trio: RealTrio, mounts: ExitStack) -> None:
        n1, n2 = trio.servers["n1"], trio.servers["n2"]
        assert isinstance(n1, LocalServer) and isinstance(n2, LocalServer)
        self.trio, self.n1, self.n2, self._mounts = trio, n1, n2, mounts
        self.source = trio.upstream("n1")
        self.root = n1.config.data_dir.parent.parent
        self.disk = self.mount("disk")
        n2.config.data_dir.symlink_to(self.disk / "data")

    def mount(self, name: str) -> Path:
        disk = self._mounts.enter_context(pg.small_disk(self.root / name, 400))
        shutil.chown(disk, self.root.owner(), self.root.group())
        return disk

    def configure(self, **values: object) -> None:
        self.n2.config = config_with(self.n2.config, **values)

    async def run(self, statement: str) -> None:
        async with self.n1.config.local_session() as conn:
            await conn.execute(statement)

    async def add_table(self, megabytes: int, kind: str = "TABLE", where: str = "") -> None:
        """Each row fills a page, so this writes little WAL."""
        rows = f"SELECT generate_series(1, {megabytes * 128}), repeat('x', 900)"
        await self.run(f"CREATE {kind} public.t{megabytes} WITH (fillfactor=10) {where} AS {rows}")

    async def add_tablespace(self, disk: Path) -> None:
        """Create one with 20 MB. The next clone of the stopped n2 has it on `disk`."""
        make_dir(self.root / "there", self.n1.config.owner)
        await self.run(f"CREATE TABLESPACE cold LOCATION '{self.root / 'there'}'")
        await self.add_table(20, where="TABLESPACE cold")
        (link,) = (self.n1.config.data_dir / "pg_tblspc").iterdir()
        (self.disk / "data/pg_tblspc" / link.name).symlink_to(disk)

    async def size(self) -> int:
        async with self.n1.config.local_session() as conn:
            return sum(space.size for space in await sizes.tablespace_sizes(conn))

    async def start_standby(self) -> None:
        await self.n2.clone(self.source)
        await self.n1.keep_slots(("n2",))
        await self.n2.start(label("n2"), placeholder_names(), self.source, True, self.trio.deadline)
        await self.still_streams()

    async def still_streams(self) -> None:
        await self.trio.write("n1")
        await self.trio.has_all_of("n2", "n1")

    def remains(self) -> list[Path]:
        return [*self.disk.glob("data.new*"), *self.root.glob("*/*pgregent-copy-*")]


@pytest.fixture
async def pair(trio: RealTrio) -> AsyncIterator[Pair]:
    with ExitStack() as mounts:
        made = Pair(trio, mounts)
        made.n1.config = replace(made.n1.config, rewind=REWINDER)
        await trio.make_primary("n1")
        yield made
        await made.n2.stop(True)


def leave_free(disk: Path, size: int) -> None:
    """Let a file take all of the disk but `size` bytes."""
    (disk / "filler").unlink(missing_ok=True)
    with (disk / "filler").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk).free - size)


def script(name: str, text: str) -> ReplicaMethod:
    command = ("sh", "-c", f'mkdir -p "$PGDATA"; {text}')
    return ReplicaMethod(name=name, command=command, gets_parameters=False, no_leader=True)


async def refusal(work: object) -> str:
    with pytest.raises(room.NoRoom) as caught:
        await work
    assert caught.value.code == "no_room"
    return str(caught.value)


async def test_a_running_standby_keeps_its_reserve(pair: Pair) -> None:
    await pair.n2.clone(pair.source)
    await pair.start_standby()
    (aside,) = pair.disk.glob("data.aside-*")
    restored = pair.disk / "data.before-restore-1"
    restored.mkdir()
    needed = await pair.size() + WAL + RESERVE
    leave_free(pair.disk, free := (needed // MB - 1) * MB)
    sizes_in_text = (f" {round(needed / MB)} MB", f" {free // MB} MB")
    with refused("no_room", f"{pair.disk},", COMMAND, aside, restored, *sizes_in_text):
        await pair.n2.prepare_clone(pair.source)
    assert not pair.remains()
    await pair.still_streams()

    clone.make_new_data_dir(pair.n2.config)
    leave_free(pair.disk, needed + 20 * MB)
    (pair.disk / "data.new/of a killed agent").write_bytes(bytes(40 * MB))
    await pair.n2.prepare_clone(pair.source)
    assert clone.completed_clone(pair.n2.config)


async def test_a_member_without_data_needs_almost_no_reserve(pair: Pair) -> None:
    needed = await pair.size() + WAL + IDLE_RESERVE
    leave_free(pair.disk, needed - MB)
    assert "--in-place" not in await refusal(pair.n2.clone(pair.source))
    leave_free(pair.disk, needed + MB)
    await pair.n2.clone(pair.source)


@pytest.mark.postgresql(14, 18)
async def test_the_size_is_what_a_base_backup_copies(pair: Pair) -> None:
    """The role has only the privileges for pg_rewind."""
    await pair.n2.clone(pair.source)
    await pair.add_tablespace(cold := pair.mount("cold"))
    await pair.add_table(5, "UNLOGGED TABLE")
    await pair.add_table(3)
    async with pair.n1.config.local_session() as conn:
        await conn.execute("CREATE TEMP TABLE passing AS SELECT generate_series(1, 100000)")
        await pair.n2.prepare_clone(pair.source)
        pair.configure(superuser=replace(pg.ADMIN, password=""), rewind=REWINDER)
        async with pair.n2.config.remote_session(pair.source) as remote:
            found = await sizes.tablespace_sizes(remote)
    fresh = pair.disk / "data.new"
    for folders, inside in (((fresh / "base", fresh / "global"), True), ((cold,), False)):
        copied = sum(f.stat().st_size for d in folders for f in d.rglob("*") if f.is_file())
        told = sum(space.size for space in found if (not space.location) is inside)
        assert told == pytest.approx(copied, abs=MB)


async def test_an_unknown_size_does_not_prevent_a_clone(pair: Pair) -> None:
    await pair.run("REVOKE ALL ON FUNCTION pg_ls_dir(text, boolean, boolean) FROM rewinder")
    pair.configure(superuser=replace(pg.ADMIN, password=""), rewind=REWINDER)
    leave_free(pair.disk, 10 * MB)
    for source in (pair.source, ARCHIVE, replace(pair.source, port=pair.n2.config.port)):
        await room.check(pair.n2.config, source)
    (pair.disk / "filler").unlink()
    await pair.n2.clone(pair.source)


async def test_each_disk_is_checked_for_its_own_part(pair: Pair) -> None:
    cold, wal = pair.mount("cold"), pair.mount("wal")
    await pair.n2.clone(pair.source)
    await pair.add_tablespace(cold)
    pair.configure(basebackup=(f"--waldir={wal}/new",))
    leave_free(wal, WAL + IDLE_RESERVE - MB)
    with refused("no_room", f"{wal},"):
        await pair.n2.clone(pair.source)
    (wal / "filler").unlink()
    pair.configure(basebackup=(f"--waldir={wal}",))
    leave_free(wal, WAL + IDLE_RESERVE - MB)
    with refused("no_room", f"{wal},"):
        await pair.n2.clone(pair.source)
    (wal / "filler").unlink()
    for _ in range(2):
        await pair.n2.clone(pair.source)
        pair.configure(basebackup=())
    old_links = sorted(pair.disk.glob("data.aside-*"))[-1].glob("pg_tblspc/*")
    (old_cold,) = (link.resolve() for link in old_links)
    (present,) = (link.resolve() for link in pair.disk.glob("data/pg_tblspc/*"))

    needs = {pair.disk: await pair.size() - 20 * MB, cold: 20 * MB, wal: WAL}
    for short in needs:
        for disk, size in needs.items():
            leave_free(disk, size + IDLE_RESERVE + (-MB if disk == short else MB))
        text = await refusal(room.check(pair.n2.config, pair.source))
        assert [disk for disk in needs if str(disk) in text] == [short]
        assert (str(old_cold) in text) is (short == cold)
        assert str(present) not in text and not text.endswith(str(short))
        assert f" {cold}," not in text.partition(COMMAND)[2]
    leave_free(wal, WAL + IDLE_RESERVE + MB)
    await pair.n2.clone(pair.source)


async def test_the_data_that_is_overwritten_counts_as_free(pair: Pair) -> None:
    cold, wal = pair.mount("cold"), pair.mount("wal")
    await pair.n2.clone(pair.source)
    await pair.add_tablespace(cold)
    pair.configure(basebackup=(f"--waldir={wal}",))
    await pair.start_standby()
    await pair.n2.stop(False)
    data, config = pair.disk / "data", pair.n2.config
    (data / "pg_wal/spare").write_bytes(bytes(16 * MB))
    (next(data.glob("pg_tblspc/*")) / "of another server").write_bytes(bytes(30 * MB))
    for disk in (pair.disk, cold, wal):
        leave_free(disk, IDLE_RESERVE + MB)
    await room.check(config, pair.source, replaced=data)
    data = data.rename(pair.disk / "data.in-repair")
    await room.check(config, pair.source, replaced=data)
    data = data.rename(pair.disk / "data")

    largest = max(data.glob("pg_tblspc/*/*/*/*"), key=lambda file: file.stat().st_size)
    (cold / "of the old version").hardlink_to(largest)
    text = await refusal(room.check(config, pair.source, replaced=data))
    assert str(cold) in text and "--in-place" not in text
    (cold / "of the old version").unlink()
    await pair.add_table(3, where="TABLESPACE cold")
    with refused("no_room", cold, " 25 MB", " 27 MB"):
        await room.check(config, pair.source, replaced=data)


async def test_a_server_that_will_be_overwritten_needs_no_reserve(pair: Pair) -> None:
    await pair.start_standby()
    leave_free(pair.disk, 40 * MB)
    await room.check(pair.n2.config, pair.source, replaced=pair.disk / "data")


@pytest.mark.parametrize("filled", ["disk", "cold", "wal"])
async def test_a_clone_is_removed_if_something_else_fills_a_disk(pair: Pair, filled: str) -> None:
    cold, wal = pair.mount("cold"), pair.mount("wal")
    await pair.n2.clone(pair.source)
    await pair.add_tablespace(cold)
    pair.configure(basebackup=(f"--waldir={wal}",))
    await pair.start_standby()
    before = pair.remains()
    pair.configure(basebackup=("--max-rate=32k",))
    cloning = asyncio.create_task(pair.n2.prepare_clone(pair.source))
    await pg.eventually("it copies", lambda: len(list(cold.glob("pgregent-copy-*/PG_*"))) == 2)
    leave_free(pair.root / filled, RESERVE - MB)
    with refused("no_room", f"{pair.root / filled} ", COMMAND, " 64 MB"):
        await cloning
    assert sorted(pair.remains()) == sorted(before)
    await pair.still_streams()


async def test_a_cancelled_clone_is_removed(pair: Pair) -> None:
    wal = pair.mount("wal")
    pair.configure(basebackup=("--max-rate=32k", f"--waldir={wal}"))
    cloning = asyncio.create_task(pair.n2.prepare_clone(pair.source))
    await pg.eventually("it copies", (pair.disk / "data.new/backup_label").exists)
    cloning.cancel()
    await asyncio.wait({cloning})
    assert cloning.cancelled()
    await pg.eventually("it is removed", lambda: not pair.remains())

    (pair.disk / "data.new").mkdir()
    clone.make_new_data_dir(pair.n2.config)
    assert list(pair.disk.glob("data.new.kept-*")), "that name is the operator's again"


async def test_a_command_is_checked_and_watched(pair: Pair) -> None:
    await pair.start_standby()
    ran = pair.disk / "ran"
    large = script("large", f'touch {ran}; fallocate -l 100M "$PGDATA/file"; sleep 600')
    broken = script("broken", 'touch "$PGDATA/file"; exit 3')
    leave_free(pair.disk, 100 * MB)
    pair.configure(replica_methods=(large,))
    await refusal(pair.n2.prepare_clone(pair.source))
    assert not ran.exists()
    await refusal(pair.n2.prepare_clone(ARCHIVE))
    assert ran.exists() and not pair.remains()

    leave_free(pair.disk, 150 * MB)
    pair.configure(replica_methods=(large, broken, broken))
    with refused("no_room", COMMAND, "exit code 3"):
        await pair.n2.prepare_clone(pair.source)
    pair.configure(replica_methods=(broken, broken))
    with refused("", "exit code 3"):
        await pair.n2.prepare_clone(pair.source)
    assert not pair.remains()
    pair.configure(replica_methods=(large, ReplicaMethod(name="basebackup")))
    await pair.n2.prepare_clone(pair.source)
    await pair.still_streams()


async def test_the_wal_of_a_restored_backup_is_watched(pair: Pair) -> None:
    await pair.n2.prepare_clone(pair.source)
    backup = (pair.disk / "data.new").rename(pair.disk / "backup")
    system_id = str(pair.n1.config.control_data().system_identifier)
    pair.configure(
        replica_methods=(script("copy", f'cp -a {backup}/. "$PGDATA"'),),
        restore_command="fallocate -l 98M %p; sleep 600",
    )
    leave_free(pair.disk, 100 * MB + sum(f.stat().st_blocks * 512 for f in backup.rglob("*")))
    await refusal(pair.n2._replacement.restore_backup(pair.n2.config, system_id, 1))
    assert not pair.remains()


async def test_the_links_of_any_directory_are_watched(pair: Pair) -> None:
    """Nothing has listed them, as in a repair in place."""
    data, config = pair.disk / "data.in-repair", pair.n2.config
    (data / "pg_tblspc").mkdir(parents=True)
    (data / "pg_tblspc/1").symlink_to(pair.root / "missing")
    for name, link in (("wal", "pg_wal"), ("cold", "pg_tblspc/2")):
        (data / link).symlink_to(disk := pair.mount(name))
        leave_free(disk, IDLE_RESERVE - MB)
        work = asyncio.create_task(asyncio.Event().wait())
        with refused("no_room", disk, " 3 MB"):
            await room.watched(config, work, data)
        assert work.cancelled()
        leave_free(disk, IDLE_RESERVE)
    assert await room.watched(config, asyncio.sleep(0.1, "done"), data) == "done"


async def test_a_disk_that_fills_between_two_looks_is_reported_as_such(pair: Pair) -> None:
    await pair.n2.clone(pair.source)

    async def overflow(*, cleans_up: bool) -> None:
        leave_free(pair.disk, 0)
        try:
            (pair.disk / "more").write_bytes(bytes(MB))
        except OSError as error:
            if cleans_up:
                (pair.disk / "filler").unlink()
                raise
            raise Refused("the command failed") from error

    for cleans_up in (True, False):
        with refused("no_room", COMMAND):
            await room.watched(pair.n2.config, overflow(cleans_up=cleans_up), pair.disk / "new")


async def test_a_file_system_that_compresses_is_only_watched(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(room, "_COMPRESSING", ("tmpfs",))
    leave_free(pair.disk, 20 * MB)
    await room.check(pair.n2.config, pair.source)
    await refusal(pair.n2.clone(pair.source))
    assert not pair.remains()


async def test_a_server_that_may_be_running_gets_its_reserve(pair: Pair) -> None:
    (pair.disk / "data/postmaster.pid").mkdir(parents=True)
    leave_free(pair.disk, await pair.size() + WAL + RESERVE - MB)
    await refusal(room.check(pair.n2.config, pair.source))
