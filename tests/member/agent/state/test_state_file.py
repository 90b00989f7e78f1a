"""Tests saving and loading a member's state file, which must survive a crash during a write."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation
from pgregent.member.agent.state_file import SLOTS, StateFile

MEMBER = Durable(incarnation=Incarnation(name="n1", id="abcd"))


def test_a_member_without_a_file_gets_a_new_incarnation(tmp_path: Path) -> None:
    first, second = StateFile(tmp_path).load("n1"), StateFile(tmp_path).load("n1")
    assert first.incarnation.name == "n1"
    assert first.incarnation != second.incarnation


def test_the_newest_save_is_loaded(tmp_path: Path) -> None:
    store = StateFile(tmp_path)
    for term in range(1, 6):
        store.save(replace(MEMBER, promoted=term))
        assert StateFile(tmp_path).load("n1").promoted == term
    again = StateFile(tmp_path)
    again.load("n1")
    again.save(replace(MEMBER, promoted=7))
    assert StateFile(tmp_path).load("n1").promoted == 7


@pytest.mark.parametrize("cut", [0, 1, 10, 60, 120])
def test_a_torn_write_leaves_the_state_before(tmp_path: Path, cut: int) -> None:
    store = StateFile(tmp_path)
    store.save(replace(MEMBER, promoted=1))
    store.save(replace(MEMBER, promoted=2))
    torn = tmp_path / SLOTS[0]
    torn.write_bytes(torn.read_bytes()[:cut] + b"x" * 200)
    assert StateFile(tmp_path).load("n1").promoted == 1


@pytest.mark.parametrize("header", [b"2", b"2 9", b"x 9 digest", b"2 x digest", b"2 9 digest"])
def test_a_damaged_header_leaves_the_state_before(tmp_path: Path, header: bytes) -> None:
    store = StateFile(tmp_path)
    store.save(replace(MEMBER, promoted=1))
    store.save(replace(MEMBER, promoted=2))
    damaged = tmp_path / SLOTS[0]
    damaged.write_bytes(header + b"\n" + damaged.read_bytes().partition(b"\n")[2])
    assert StateFile(tmp_path).load("n1").promoted == 1


def test_a_partial_write_is_no_save(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A disk that fills up takes a part of the data, and reports no error."""
    store, pwrite = StateFile(tmp_path), os.pwrite
    store.save(replace(MEMBER, promoted=1))
    monkeypatch.setattr(os, "pwrite", lambda fd, data, at: pwrite(fd, data[:80], at))
    with pytest.raises(OSError):
        store.save(replace(MEMBER, promoted=2))
    assert StateFile(tmp_path).load("n1").promoted == 1


def test_an_unreadable_slot_is_refused_because_it_may_be_the_newer_one(tmp_path: Path) -> None:
    StateFile(tmp_path).save(MEMBER)
    (tmp_path / SLOTS[0]).mkdir()
    with pytest.raises(Refused, match=SLOTS[0]):
        StateFile(tmp_path).load("n1")


def test_two_corrupt_slots_are_refused(tmp_path: Path) -> None:
    for slot in SLOTS:
        (tmp_path / slot).write_bytes(b"nonsense")
    with pytest.raises(Refused, match="corrupt"):
        StateFile(tmp_path).load("n1")


def test_another_members_file_is_refused(tmp_path: Path) -> None:
    StateFile(tmp_path).save(MEMBER)
    with pytest.raises(Refused, match="n1"):
        StateFile(tmp_path).load("n2")


def test_files_are_private(tmp_path: Path) -> None:
    StateFile(tmp_path).save(MEMBER)
    assert (tmp_path / SLOTS[1]).stat().st_mode & 0o777 == 0o600


def test_a_directory_that_a_disk_was_mounted_over_is_not_written(tmp_path: Path) -> None:
    """The disk has the real state of this member, whose agent began too early."""
    place, disk = tmp_path / "main.pgregent", tmp_path / "disk"
    for folder in (place, disk):
        folder.mkdir()
    StateFile(disk).save(replace(MEMBER, promoted=8))
    early = StateFile(place)
    early.save(replace(MEMBER, promoted=1))
    place.rename(tmp_path / "below")
    disk.rename(place)
    with pytest.raises(OSError, match=f"{place} has been replaced"):
        for term in (2, 3):
            early.save(replace(MEMBER, promoted=term))
    assert StateFile(place).load("n1").promoted == 8
