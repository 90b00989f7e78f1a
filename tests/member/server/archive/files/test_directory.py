"""The archive in a directory, without a server."""

import errno
import os
import shutil
import struct
from collections.abc import Callable
from pathlib import Path

import pytest

from pgregent.common.utilities.timeline_history import STUB, history_name
from pgregent.common.utilities.wal_names import segment_name
from pgregent.core.errors import Refused
from pgregent.member.server.archive import directory
from tests.member.server.archive.files.wal_files import SIZE, SYSTEM_ID, WalFiles
from tests.operations.backups.restore.files import read, write
from tests.rigs.durability import all_synced

LABEL = "000000010000000000000001.00000028.backup"


class Member(WalFiles):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.stored = self.archive / str(SYSTEM_ID)
        self.set_control(SYSTEM_ID, 1300, 202209061)

    def set_control(self, *fields: int) -> None:
        (self.config.data_dir / "global/pg_control").write_bytes(struct.pack("=QII", *fields))

    def push(self, name: str, system_id: int | None = None) -> str:
        return directory.push(str(self.archive), str(self.wal / name), system_id)

    def fetch(self, name: str) -> bool:
        return directory.fetch(str(self.archive), name, str(self.wal / "RECOVERYXLOG"))


@pytest.fixture
def member(tmp_path: Path) -> Member:
    return Member(tmp_path)


def test_a_file_is_archived_and_fetched_durably(member: Member) -> None:
    (name,) = member.segments(1)
    with all_synced(member.archive):
        assert member.push(name) == ""
    assert member.push(name) == "" and not os.listdir(member.stored / directory.INCOMING)
    with all_synced(member.wal):
        assert member.fetch(name) and not member.fetch(history_name(2))
    assert (member.wal / "RECOVERYXLOG").read_bytes() == (member.wal / name).read_bytes()


@pytest.mark.parametrize(
    "fields",
    [
        (0, 1300, 202209061),
        (SYSTEM_ID, 999, 202209061),
        (SYSTEM_ID, 10000, 202209061),
        (SYSTEM_ID, 1300, 2 * 10**8 - 1),
        (SYSTEM_ID, 1300, 3 * 10**8),
    ],
)
def test_a_damaged_control_file_names_no_cluster(member: Member, fields: tuple[int, ...]) -> None:
    member.set_control(*fields)
    with pytest.raises(Refused, match="not a control file"):
        member.push(member.promote(2, {1: 5}))


def test_the_given_cluster_must_be_that_of_the_data(member: Member) -> None:
    with pytest.raises(Refused, match="--system-id is 8"):
        member.push(member.promote(2, {1: 5}), 8)


def test_only_old_leftovers_of_pushes_are_removed(member: Member) -> None:
    old, recent = (f"{history_name(2)}.{digit * 16}" for digit in "01")
    incoming = write(member.stored / directory.INCOMING, dict.fromkeys((old, recent, "notes"), ""))
    for name in (old, "notes"):
        os.utime(incoming / name, (0, 0))
    member.push(member.segments(1)[0])
    assert set(os.listdir(incoming)) == {recent, "notes"}


@pytest.mark.parametrize(
    ("fork", "at", "is_accepted"), [(5, 400, True), (5, 399, False), (4, 400, False)]
)
def test_segments_may_differ_only_after_the_end_of_their_timeline(
    member: Member, fork: int, at: int, is_accepted: bool
) -> None:
    (name,) = member.segments(5)
    member.promote(2, {1: fork})
    member.push(name)
    content = (member.wal / name).read_bytes()
    (member.wal / name).write_bytes(content[:at] + b"x" + content[at + 1 :])
    if is_accepted:
        assert "keeping the archived file" in member.push(name)
    else:
        with pytest.raises(Refused, match=f"at byte {at}"):
            member.push(name)
    assert (member.stored / name).read_bytes() == content


def test_a_shorter_history_file_is_replaced_only_if_it_was_cut_off(member: Member) -> None:
    name = member.promote(3, {1: 4, 2: 5})
    whole = (member.wal / name).read_text()
    write(member.stored, {name: whole.splitlines(keepends=True)[0]})
    with pytest.raises(Refused, match="differs"):
        member.push(name)
    write(member.stored, {name: whole[:-3]})
    with pytest.raises(Refused, match="full line"):
        member.fetch(name)
    assert "interrupted copy" in member.push(name) and (member.stored / name).read_text() == whole


def test_a_history_file_brings_along_the_earlier_ones_that_the_archive_lacks(
    member: Member,
) -> None:
    theirs, lacking, own, later = (history_name(n) for n in (2, 3, 4, 5))
    member.promote(2, {1: 4})
    member.promote(4, {1: 5})
    write(member.wal, {lacking: "# cut", later: STUB.decode()})
    write(member.stored, {theirs: "1\t0/1\tanother\n"})
    with pytest.raises(Refused, match="full line"):
        member.push(own)
    (member.wal / lacking).write_bytes(STUB)
    assert member.push(own) == member.push(later) == ""
    assert {file.name for file in member.stored.glob("*.history")} == {theirs, lacking, own}


def test_a_segment_brings_along_no_history_file(member: Member) -> None:
    member.promote(2, {1: 4})
    (name,) = member.segments(9, timeline=3)
    assert member.push(name) == ""
    assert not list(member.stored.glob("*.history"))


def before_calls(
    monkeypatch: pytest.MonkeyPatch, function: str, *steps: Callable[[], object]
) -> None:
    """Take one step just before each of the next calls of a function of `os`."""
    real, left = getattr(os, function), list(steps)

    def call(*arguments: object) -> object:
        if left:
            left.pop(0)()
        return real(*arguments)

    monkeypatch.setattr(os, function, call)


def failing(number: int) -> Callable[[], None]:
    def fail() -> None:
        raise OSError(number, os.strerror(number))

    return fail


def archiving(target: Path, content: bytes) -> Callable[[], object]:
    """Return the step with which another server puts a file in place."""

    def step() -> None:
        target.with_name("new").write_bytes(content)
        target.with_name("new").replace(target)

    return step


def interrupted_copy(member: Member) -> tuple[Path, bytes]:
    """Return the archive's first half of a segment, and the whole content. It ends like a line."""
    (name,) = member.segments(1)
    content = (member.wal / name).read_bytes()[:100].ljust(SIZE, b"\n")
    (member.wal / name).write_bytes(content)
    member.stored.mkdir()
    (member.stored / name).write_bytes(content[: SIZE // 2])
    return member.stored / name, content


def set_aside(member: Member) -> list[bytes]:
    return [file.read_bytes() for file in member.stored.glob("*.short-*")]


def test_a_file_that_a_killed_run_has_left_unsynced_is_made_durable(member: Member) -> None:
    (name,) = member.segments(1)
    member.stored.mkdir()
    with all_synced(member.stored):
        shutil.copy(member.wal / name, member.stored)
        member.push(name)


def test_an_interrupted_copy_of_a_segment_is_kept_beside_the_whole_one(member: Member) -> None:
    target, content = interrupted_copy(member)
    assert "interrupted copy" in member.push(target.name)
    assert target.read_bytes() == content and set_aside(member) == [content[: SIZE // 2]]


def test_the_log_names_an_interrupted_copy_even_if_another_server_completes_it(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    target, content = interrupted_copy(member)
    before_calls(monkeypatch, "link", archiving(target, content))
    assert "interrupted copy" in member.push(target.name)


@pytest.mark.parametrize("is_same", [True, False])
def test_the_file_of_a_faster_server_stays(
    member: Member, monkeypatch: pytest.MonkeyPatch, is_same: bool
) -> None:
    name = member.promote(2, {1: 5})
    theirs = (member.wal / name).read_bytes() if is_same else b"1\t0/1\tanother\n"
    before_calls(monkeypatch, "link", archiving(member.stored / name, theirs))
    if is_same:
        assert member.push(name) == ""
    else:
        with pytest.raises(Refused, match="differs"):
            member.push(name)
    assert read(member.stored) == {name: theirs.decode()}


@pytest.mark.parametrize("taken_for", [0, 1], ids=["at once", "once its name is free again"])
def test_a_whole_file_that_was_mistaken_for_the_interrupted_copy_is_put_back(
    member: Member, monkeypatch: pytest.MonkeyPatch, taken_for: int
) -> None:
    target, content = interrupted_copy(member)
    theirs = content[:-1] + b"x"
    before_calls(monkeypatch, "rename", archiving(target, theirs))
    before_calls(monkeypatch, "link", *[failing(errno.EEXIST)] * taken_for)
    with pytest.raises(Refused, match="differs"):
        member.push(target.name)
    assert target.read_bytes() == theirs and set_aside(member) == []


@pytest.mark.parametrize("change", [b"", b"x"], ids=["identical", "different"])
def test_a_file_that_cannot_be_put_back_is_removed_only_if_the_archive_has_the_same(
    member: Member, monkeypatch: pytest.MonkeyPatch, change: bytes
) -> None:
    target, content = interrupted_copy(member)
    second = content[: SIZE - len(change)] + change
    before_calls(monkeypatch, "rename", archiving(target, second))
    before_calls(monkeypatch, "link", archiving(target, content))
    assert member.push(target.name) == ""
    assert target.read_bytes() == content and set_aside(member) == ([second] if change else [])


def test_a_name_that_is_taken_but_has_no_file_is_no_success(member: Member) -> None:
    (name,) = member.segments(1)
    member.stored.mkdir()
    (member.stored / name).symlink_to("nowhere")
    with pytest.raises(Refused, match="keeps changing"):
        member.push(name)


@pytest.mark.parametrize(
    ("function", "number", "remedy"),
    [
        ("link", errno.EPERM, "supports hard links"),
        ("link", errno.ENOSPC, "No space"),
        ("fsync", errno.EIO, "Input/output"),
    ],
)
def test_a_failure_of_the_file_system_is_named_and_leaves_no_file(
    member: Member, monkeypatch: pytest.MonkeyPatch, function: str, number: int, remedy: str
) -> None:
    (name,) = member.segments(1)
    member.stored.mkdir()
    before_calls(monkeypatch, function, failing(number))
    with pytest.raises(Refused, match=remedy) as error:
        member.push(name)
    assert read(member.stored) == {} and "None" not in str(error.value)


def test_a_file_that_grows_during_the_copy_is_not_archived(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    member.stored.mkdir()
    write(member.wal, {LABEL: "START\n"})
    before_calls(monkeypatch, "fsync", lambda: write(member.wal, {LABEL: "START\nSTOP\n"}))
    with pytest.raises(Refused, match="changed while"):
        member.push(LABEL)
    assert read(member.stored) == {}


def test_a_backup_label_is_archived_only_whole_and_never_replaced(member: Member) -> None:
    write(member.wal, {LABEL: "START"})
    with pytest.raises(Refused, match="full line"):
        member.push(LABEL)
    write(member.wal, {LABEL: "# a comment, like a stub\n"})
    member.push(LABEL)
    write(member.wal, {LABEL: "# another\n"})
    with pytest.raises(Refused, match="differs"):
        member.push(LABEL)
    assert read(member.stored) == {LABEL: "# a comment, like a stub\n"}


def test_a_real_history_replaces_a_stub_but_no_stub_replaces_it(member: Member) -> None:
    name, later = member.promote(2, {1: 4}), member.promote(3, {1: 5})
    real = (member.wal / name).read_bytes()
    write(member.stored, {name: STUB.decode()})
    member.push(later)
    with all_synced(member.stored):
        member.push(name)
    (member.wal / name).write_bytes(STUB)
    assert member.push(name) == "" and (member.stored / name).read_bytes() == real


def test_a_stub_is_archived_only_below_a_real_history(member: Member) -> None:
    name = history_name(2)
    write(member.wal, {name: STUB.decode()})
    write(member.stored, {history_name(3): STUB.decode()})
    assert member.push(name) == "" and not (member.stored / name).exists()
    write(member.stored, {history_name(4): "1\t0/"})  # Even one that is cut off has ancestors.
    assert member.push(name) == "" and (member.stored / name).read_bytes() == STUB


def test_a_segment_may_differ_only_after_the_last_fork_from_its_timeline(member: Member) -> None:
    (name,) = member.segments(5)
    member.push(name)
    content = (member.wal / name).read_bytes()
    (member.wal / name).write_bytes(content[:-1] + b"x")
    write(member.wal, {history_name(2): "1\t0/500000\t\n", history_name(3): STUB.decode()})
    with pytest.raises(Refused, match="differs"):
        member.push(name)
    member.promote(4, {1: 5})
    assert "keeping the archived file" in member.push(name)
    (member.stored / name).write_bytes(content[:-2] + b"y")
    with pytest.raises(Refused, match="differs"):
        member.push(name)


def test_an_archive_that_is_not_mounted_is_neither_created_nor_taken_for_empty(
    member: Member,
) -> None:
    (name,) = member.segments(1)
    with pytest.raises(Refused, match="nothing of this cluster"):
        member.fetch(name)
    member.archive.rmdir()
    for command in (member.push, member.fetch):
        with pytest.raises(Refused, match="mount the archive"):
            command(name)
    assert not member.archive.exists()


def test_a_wrong_or_unreadable_segment_is_not_the_end_of_the_archive(member: Member) -> None:
    (name,) = member.segments(1)
    wrong, unreadable = (segment_name(1, number, SIZE) for number in (2, 3))
    (member.stored / unreadable).mkdir(parents=True)
    shutil.copy(member.wal / name, member.stored / wrong)
    with pytest.raises(Refused):
        member.fetch(wrong)
    with pytest.raises(Refused, match=str(member.stored / unreadable)):
        member.fetch(unreadable)
    assert not (member.wal / "RECOVERYXLOG").exists()


def test_only_wal_files_are_archived(member: Member) -> None:
    write(member.wal, {"notes": "text\n"})
    with pytest.raises(Refused, match="not a WAL file name"):
        member.push("notes")


def test_a_control_file_that_is_cut_off_names_no_cluster(member: Member) -> None:
    write(member.config.data_dir, {"global/pg_control": "short"})
    with pytest.raises(Refused, match="not a control file"):
        member.push(member.promote(2, {1: 5}))


def test_outside_of_a_data_directory_the_cluster_has_to_be_named(
    member: Member, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name, archive = history_name(2), str(member.archive)
    monkeypatch.chdir(here := write(tmp_path / "elsewhere", {name: "1\t0/1\tfailover\n"}))
    with pytest.raises(Refused, match="--system-id"):
        directory.push(archive, name)
    directory.push(archive, name, SYSTEM_ID)
    assert directory.fetch(archive, name, "copy", SYSTEM_ID)
    assert (here / "copy").read_bytes() == (here / name).read_bytes()
    assert not directory.is_standby("copy")


def test_a_standby_is_known_by_its_signal_file(member: Member) -> None:
    path = str(member.wal / "RECOVERYXLOG")
    assert not directory.is_standby(path)
    write(member.config.data_dir, {"standby.signal": ""})
    assert directory.is_standby(path)
