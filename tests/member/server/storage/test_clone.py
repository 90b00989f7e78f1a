"""Tests on real servers how a clone is made next to a data directory that is in use."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.wal_names import format_lsn, parse_lsn
from pgregent.member.server.datadir import clone
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from pgregent.postgres.queries import wal as wal_queries
from tests.member.server.storage.clone_helpers import (
    NOBODY,
    configure,
    directory,
    follow,
    member,
    session,
)
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.trio import RealTrio
from tests.rigs.refusals import refused

pytestmark = pytest.mark.postgresql(14)


WRITE = "INSERT INTO load SELECT repeat(md5(random()::text), 20) FROM generate_series(1, 2400)"


@asynccontextmanager
async def load(trio: RealTrio, name: str, megabytes: float) -> AsyncIterator[None]:
    """Write this many megabytes of WAL per second; old WAL is removed every second."""
    conn = await session(trio, name)
    await conn.execute("CREATE TABLE load (t text)")

    async def write() -> None:
        began, written = time.monotonic(), 0.0
        while True:
            before = await (await conn.execute("SELECT pg_current_wal_lsn() AS at")).fetchone()
            await conn.execute(WRITE)
            await conn.execute("TRUNCATE load")
            query = "SELECT pg_current_wal_lsn() - %s::pg_lsn AS more"
            after = await (await conn.execute(query, (before and before["at"],))).fetchone()
            written += float(after["more"]) / 1e6 if after else 0
            await asyncio.sleep(max(0.0, began + written / megabytes - time.monotonic()))

    async def checkpoint() -> None:
        while True:
            await asyncio.sleep(1)
            await member(trio, name).checkpoint()

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(work()) for work in (write, checkpoint)]
        yield
        for task in tasks:
            task.cancel()
    await sql.close(conn)


async def test_a_clone_under_load_keeps_its_wal_and_streams(trio: RealTrio) -> None:
    """pg_basebackup reports progress every 10 s, in which more WAL is written than is kept."""
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    small = {"max_slot_wal_keep_size": "48MB", "wal_keep_size": "0", "max_wal_size": "64MB"}
    configure(n1, {**small, "min_wal_size": "32MB"})
    configure(n2, {}, "--max-rate=2M")
    await trio.make_primary("n1")
    async with load(trio, "n1", 17):
        began = time.monotonic()
        await n2.prepare_clone(trio.upstream("n1"))
        assert time.monotonic() - began > 10
        assert clone.completed_clone(n2.config) is not None
        await n2.clone(trio.upstream("n1"))
        await n1.keep_slots(("n2",))
        await follow(trio, "n2", "n1")


async def test_the_slot_of_a_clone_can_be_ahead_of_the_flushed_wal(trio: RealTrio) -> None:
    """It begins at the redo point of a checkpoint, also of one whose record is not written yet."""
    await trio.make_primary("n1")
    conn = await session(trio, "n1")
    kept = "SELECT restart_lsn::text FROM pg_replication_slots WHERE temporary"
    await wal_queries.keep_wal(conn)
    start = await sql.value(conn, kept)
    await conn.execute("CREATE TABLE later ()")
    end = await wal_queries.keep_wal(conn, format_lsn(parse_lsn(start) - 40))
    assert await sql.value(conn, kept) == start
    await wal_queries.keep_wal(conn, end)
    assert await sql.value(conn, kept) == end != start
    await sql.close(conn)


def label_of(server: LocalServer, *, fresh: bool = False) -> str:
    """Return what distinguishes the data directory, or the clone next to it, from other clones."""
    folder = clone.new_data_dir(server.config) if fresh else server.config.data_dir
    return (folder / clone.BACKUP_LABEL).read_text()


async def test_an_interrupted_clone_does_not_count_as_complete(trio: RealTrio) -> None:
    n2, record = member(trio, "n2"), member(trio, "n2").config.state_dir / clone.INFO_FILE
    await trio.make_primary("n1")
    await n2.prepare_clone(trio.upstream("n1"))
    complete, earlier = record.read_bytes(), label_of(n2, fresh=True)
    await n2.prepare_clone(trio.upstream("n1"))
    assert label_of(n2, fresh=True) == earlier, "a complete one is not made again"
    await n2.prepare_clone(trio.upstream("n1"), basebackup=True)
    assert label_of(n2, fresh=True) != earlier, "unless the operator asks for the primary's"
    complete, earlier = record.read_bytes(), label_of(n2, fresh=True)
    record.unlink()
    configure(n2, {}, "--max-rate=1M")
    copying = asyncio.create_task(n2.prepare_clone(trio.upstream("n1")))

    async def begun() -> bool:
        try:
            return label_of(n2, fresh=True) not in ("", earlier)
        except FileNotFoundError:  # The earlier copy is being removed.
            return False

    await pg.eventually("another copy has begun", begun)
    assert clone.completed_clone(n2.config) is None
    record.write_bytes(complete)
    assert clone.completed_clone(n2.config) is None, "the record is of another copy"
    cut_short = label_of(n2, fresh=True)
    copying.cancel()
    await asyncio.wait({copying})
    assert clone.completed_clone(n2.config) is None
    configure(n2, {})
    await n2.clone(trio.upstream("n1"))
    assert label_of(n2) not in (earlier, cut_short)
    await member(trio, "n1").keep_slots(("n2",))
    await follow(trio, "n2", "n1")


@pytest.mark.parametrize("diverged", [False, True])
async def test_a_clone_of_the_old_primary_is_reused_unless_it_has_diverged(
    trio: RealTrio, diverged: bool
) -> None:
    n1, n2, n3 = (member(trio, name) for name in ("n1", "n2", "n3"))
    await trio.make_primary("n1")
    await n1.keep_slots(("n2", "n3"))
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
    if diverged:
        await n2.seal(1, NOBODY)
        await trio.write("n1")
    await n3.prepare_clone(trio.upstream("n1"))
    copied = label_of(n3, fresh=True)
    kept = await trio.write("n1")
    if not diverged:
        await pg.eventually("n2 has it all", lambda: has(trio, "n2", kept.number))
        await n2.seal(1, NOBODY)
    await n1.stop(True)
    await n2.promote(2, "")
    await n2.keep_slots(("n3",))
    await n3.clone(trio.upstream("n2"))
    assert (label_of(n3) == copied) is not diverged
    await follow(trio, "n3", "n2")
    await trio.has_all_of("n3", "n2")


async def has(trio: RealTrio, name: str, number: int) -> bool:
    return number in await trio.held(name)


async def has_old(trio: RealTrio, name: str) -> list[int]:
    conn = await session(trio, name)
    try:
        return [row["i"] for row in await (await conn.execute("SELECT i FROM old")).fetchall()]
    finally:
        await sql.close(conn)


async def test_cloning_leaves_the_old_tablespace_intact(
    trio: RealTrio,
) -> None:
    n1, n2, n3 = (member(trio, name) for name in ("n1", "n2", "n3"))
    there, here = directory(trio, "there"), directory(trio, "here")
    await trio.make_primary("n1")
    conn = await session(trio, "n1")
    await conn.execute(f"CREATE TABLESPACE cold LOCATION '{there}'")  # pyright: ignore
    await conn.execute("CREATE TABLE old TABLESPACE cold AS SELECT 1 AS i")
    await sql.close(conn)
    content = sorted(there.rglob("*"))
    with refused("shared_tablespace"):
        await n3.prepare_clone(trio.upstream("n1"))
    assert sorted(there.rglob("*")) == content

    passfile, owner = n2.config.state_dir / "by-hand.pgpass", n2.config.owner
    write_file(passfile, f"*:*:*:*:{conf_format._pass_field(pg.PASSWORD)}\n", owner)
    source = conf_format.Upstream(
        host="127.0.0.1",
        port=n1.config.port,
        user=pg.SUPERUSER,
        passfile=passfile,
        application_name="x",
    )
    by_hand = (f"--tablespace-mapping={there}={here}",)
    n2.config.data_dir.parent.chmod(0o755)
    data = n2.config.data_dir
    await tools.basebackup(n2.config.bin_dir, data, source, options=by_hand, owner=owner)
    await n1.keep_slots(("n2",))
    asides: list[Path] = []
    n2._replacement._on_set_aside = lambda path, size: asides.append(path)
    (link,) = (data / "pg_tblspc").iterdir()
    for _ in range(2):
        await follow(trio, "n2", "n1")
        assert await has_old(trio, "n2") == [1]
        before = {p.relative_to(link) for p in link.glob("PG_*/*/*")}
        await n2.prepare_clone(trio.upstream("n1"))
        await n2.stop(False)
        await n2.clone(trio.upstream("n1"))
        old = max(data.parent.glob("data.aside-*")) / "pg_tblspc" / link.name
        assert before and all((old / path).exists() for path in before), "the old files are kept"
        assert not any(here.glob("PG_*")), "a link to the location would reach old tables"
        assert link.readlink().parent == here
    await follow(trio, "n2", "n1")
    assert await has_old(trio, "n2") == [1]
    await pg.eventually(
        "only the newest is kept",
        lambda: len(asides) == 2 and len(list(data.parent.glob("data.aside-*"))) == 1,
    )
    (aside,) = data.parent.glob("data.aside-*")
    (link,) = (aside / "pg_tblspc").iterdir()
    assert list(link.resolve().iterdir()), "the one that was set aside has its tablespace"


async def test_symlinks_to_other_volumes_survive_a_clone(trio: RealTrio) -> None:
    n1, n2 = member(trio, "n1"), member(trio, "n2")
    fast, big = directory(trio, "fast"), directory(trio, "big")
    await trio.make_primary("n1")
    await n1.keep_slots(("n2",))
    await n2.clone(trio.upstream("n1"))
    data = n2.config.data_dir
    (data / "pg_wal").rename(fast / "wal")
    (data / "pg_wal").symlink_to(fast / "wal")
    data.rename(big / "pg")
    data.symlink_to(big / "pg")
    for _ in range(3):
        await follow(trio, "n2", "n1")
        await n2.prepare_clone(trio.upstream("n1"))
        await n2.stop(False)
        await n2.clone(trio.upstream("n1"))
        assert data.readlink() == big / "pg"
        assert (data / "pg_wal").readlink().parent == fast
    await follow(trio, "n2", "n1")
    await pg.eventually(
        "the newest old one is kept, with its WAL",
        lambda: len(list(big.iterdir())) == 2 and len(list(fast.iterdir())) == 2,
    )
    assert [p.name for p in data.parent.iterdir() if p.name.startswith("data.")] == [
        "data.pgregent"
    ]
