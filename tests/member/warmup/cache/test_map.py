"""Tests how the map of cached blocks is measured, stored and sent."""

import os
import struct
import tempfile
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.client.replies import Reply
from pgregent.common.messages.warmup import FetchBlockMap
from pgregent.core.errors import Unavailable
from pgregent.member.warmup.cache import block_map, page_cache, shared_buffers, transfer
from pgregent.member.warmup.cache.block_map import Damaged, pack, unpack
from pgregent.member.warmup.cache.decisions import Heat
from pgregent.member.warmup.cache.page_cache import BLOCK, FileSystems, cached_blocks, opened
from pgregent.member.warmup.cache.survey import write_map
from pgregent.member.warmup.pace import Interrupted, Pace
from pgregent.postgres.connections import sql
from tests.member.warmup.cache.kernel import Kernel, bits, read_map, save_map
from tests.rigs.places import DISK

TABLE = "base/5/6"
KEY = b"key"
Send = Callable[[FetchBlockMap], Reply]


@pytest.fixture
def sparse_file() -> Iterator[int]:
    """Yield a descriptor for 40 blocks on a real disk, of which the first is written."""
    with tempfile.NamedTemporaryFile(dir=DISK) as file:
        os.write(file.fileno(), bytes(BLOCK))
        os.truncate(file.fileno(), 40 * BLOCK)
        with opened(file.name) as descriptor:
            yield descriptor


@pytest.mark.parametrize("activates", [False, True])
def test_the_kernel_caches_exactly_what_is_read(sparse_file: int, activates: bool) -> None:
    page_cache.read(sparse_file, [(3 * BLOCK, 2 * BLOCK), (30 * BLOCK, BLOCK)], activates=activates)
    os.pread(sparse_file, BLOCK, 5 * BLOCK)
    assert cached_blocks(sparse_file, 40) == bits([0, 3, 4, 5, 30])
    assert cached_blocks(sparse_file, 0) == 0


def test_a_file_that_cannot_be_mapped_is_an_error(tmp_path: Path) -> None:
    with opened(tmp_path) as descriptor, pytest.raises(OSError):
        cached_blocks(descriptor, 1)
    with pytest.raises(OSError):
        os.fstat(descriptor)


@pytest.mark.parametrize("is_hidden", [False, True])
def test_a_file_system_that_hides_its_cache_is_left_alone(
    sparse_file: int, monkeypatch: pytest.MonkeyPatch, is_hidden: bool
) -> None:
    if is_hidden:
        monkeypatch.setattr(page_cache, "cached_blocks", lambda *_: 0)
    file_systems = FileSystems()
    with tempfile.NamedTemporaryFile(dir=DISK) as short:
        os.write(short.fileno(), b"x")
        assert (file_systems.visible_blocks(short.fileno(), "x"), file_systems.note) == (0, "")
    for _ in range(2):
        assert file_systems.visible_blocks(sparse_file, TABLE) == (0 if is_hidden else 40)
        monkeypatch.setattr(page_cache, "cached_blocks", None)  # One trial is enough.
    assert (TABLE in file_systems.note) == is_hidden


def survey(kernel: Kernel, pace: Pace | None = None, **buffers: int) -> dict[tuple[Heat, str], int]:
    packed = {name: pack(blocks) for name, blocks in buffers.items()}
    with block_map.reading(kernel.map_path) as old, block_map.replacing(kernel.map_path) as new:
        write_map(kernel.data_dir, packed, pace or Pace(share=1), old=old, new=new)
    return read_map(kernel.map_path)


def test_blocks_last_if_two_surveys_find_them(kernel: Kernel) -> None:
    kernel.create(TABLE, 900, cached=range(300))
    assert survey(kernel) == {(Heat.RECENT, TABLE): bits(range(300))}
    kernel.touch(TABLE, range(500, 600))
    assert survey(kernel, **{TABLE: bits([0, 800])}) == {
        (Heat.SHARED_BUFFERS, TABLE): bits([0, 800]),
        (Heat.LASTING, TABLE): bits(range(1, 300)),
        (Heat.RECENT, TABLE): bits(range(500, 600)),
    }


def test_a_survey_lists_the_relations_of_this_version(kernel: Kernel) -> None:
    relations = {"base/5/6.1", "base/5/6_vm", "pg_tblspc/9/PG_15_1/5/7"}
    others = {"base/5/t3_8", "base/pgsql_tmp/1", "pg_tblspc/9/PG_14_1/5/7", "pg_wal/1"}
    for name in relations | others:
        kernel.create(name, 2, cached=[1])
    (kernel.data_dir / "base/notes").touch()
    assert survey(kernel) == {(Heat.LASTING, name): 0b10 for name in relations}


def test_an_interrupted_survey_leaves_the_last_map(kernel: Kernel) -> None:
    kernel.create(TABLE, 2, cached=[1])
    save_map(kernel.map_path)
    (pace := Pace(share=1)).ended.set()
    with pytest.raises(Interrupted):
        survey(kernel, pace)
    assert not read_map(kernel.map_path) and not kernel.map_path.with_suffix(".new").exists()


def test_a_map_is_written_over_what_a_power_cut_has_left(tmp_path: Path) -> None:
    path = tmp_path / "map"
    assert not read_map(path) and not block_map.is_large(path)
    path.with_suffix(".new").write_text("left")
    save_map(path, (Heat.LASTING, TABLE, [7]))
    assert read_map(path) == {(Heat.LASTING, TABLE): 1 << 7}


@pytest.mark.parametrize(
    ("heat", "name", "length", "bitmap"),
    [
        (3, b"base/5/6", len(pack(1)), pack(1)),
        (1, b"../../etc", len(pack(1)), pack(1)),
        (1, b"base/5/6", 1 << 21, pack(1)),
        (1, b"base/5/6", 4, b"junk"),
    ],
    ids=["heat", "name", "length", "bitmap"],
)
def test_a_damaged_map_is_removed(
    tmp_path: Path, heat: int, name: bytes, length: int, bitmap: bytes
) -> None:
    path = tmp_path / "map"
    path.write_bytes(struct.pack("<BBII", heat, len(name), 1, length) + name + bitmap)
    with pytest.raises(Damaged, match="damaged"):
        read_map(path)
    assert not path.exists()


def sender(source: Path, key: bytes = KEY) -> Send:
    def send(request: FetchBlockMap) -> Reply:
        response: Any = transfer.answer_part(source, request).response(key)
        return Reply(
            name="n1", status=200, headers=response.headers, body=response.body or b"", key=KEY
        )

    return send


@pytest.fixture
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(transfer, "_PART_BYTES", 4)
    (path := tmp_path / "source").write_bytes(b"0123456789ab")
    os.utime(path, ns=(5, 5))
    return path


def test_a_map_is_fetched_in_parts_and_only_once(source: Path) -> None:
    copy = source.with_name("copy")
    assert transfer.fetch_map(copy, sender(source), Pace(share=1)) == 5
    assert copy.read_bytes() == source.read_bytes()
    for request in (FetchBlockMap(known=5, offset=0), FetchBlockMap(known=0, offset=-1)):
        assert not sender(source)(request).body
    for _ in range(2):
        assert transfer.fetch_map(copy, sender(source), Pace(share=1)) == 5
        assert copy.read_bytes() == b"0123456789ab"
        source.unlink(missing_ok=True)  # The last map is better than none.


def test_a_map_that_is_forged_or_changes_is_not_stored(source: Path) -> None:
    def changing(request: FetchBlockMap) -> Reply:
        os.utime(source, ns=(1, 1 + request.offset))
        return sender(source)(request)

    def answering(status: int) -> Send:
        return lambda _: Reply(name="n1", status=status, headers={}, body=b"", key=KEY)

    copy = source.with_name("copy")
    failures = {"changed": changing, "signature": sender(source, b"other"), "500": answering(500)}
    for why, send in failures.items():
        with pytest.raises(Unavailable, match=why):
            transfer.fetch_map(copy, send, Pace(share=1))
    (pace := Pace(share=1)).ended.set()
    with pytest.raises(Interrupted):
        transfer.fetch_map(copy, sender(source), pace)
    assert transfer.fetch_map(copy, answering(403), Pace(share=1)) is None
    assert not copy.exists()


def answer_queries(monkeypatch: pytest.MonkeyPatch, *answers: list[dict[str, Any]]) -> None:
    left = list(answers)

    async def fetch(*_: object, timeout: float) -> list[dict[str, Any]]:
        return left.pop(0)

    monkeypatch.setattr(sql, "fetch", fetch)
    monkeypatch.setattr(sql, "major_of", lambda _: 15)


@pytest.mark.parametrize(
    ("answers", "schema", "remedy"),
    [
        ([[{"schema": "public", "is_trusted": True}]], "public", ""),
        ([[{"schema": "tenant", "is_trusted": False}]], "", "move"),
        ([[], [{"exists": True}]], "", "run"),
        ([[], [{"exists": False}]], "", "install"),
    ],
)
async def test_the_operator_is_told_how_to_provide_the_extension(
    monkeypatch: pytest.MonkeyPatch, answers: list[Any], schema: str, remedy: str
) -> None:
    answer_queries(monkeypatch, *answers)
    found, text = await shared_buffers.find_extension(None)
    assert (found, text.partition(" ")[0]) == (schema, remedy)


async def test_the_buffers_are_listed_by_file(monkeypatch: pytest.MonkeyPatch) -> None:
    rows = [{"path": TABLE, "segment": n, "blocks": struct.pack("!2i", n, 9)} for n in (0, 1)]
    answer_queries(monkeypatch, [], rows[:1], rows[1:], [])
    config: Any = SimpleNamespace(local_session=nullcontext)
    found = await shared_buffers.list_blocks(config, "public", Pace(share=1))
    assert {name: unpack(packed) for name, packed in found.items()} == {
        TABLE: bits([0, 9]),
        f"{TABLE}.1": bits([1, 9]),
    }
