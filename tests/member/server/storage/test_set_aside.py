"""Tests that old data directories, and directories that pgregent did not create, are not removed
too early."""

from pathlib import Path

import pytest

from pgregent.member.server.datadir import clone, swap
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.connections.sql import Credentials


@pytest.fixture
def member(tmp_path: Path) -> ServerConfig:
    config = ServerConfig(
        name="db1",
        data_dir=tmp_path / "main",
        bin_dir=Path("/nowhere"),
        log_file=tmp_path / "log",
        listen_host="192.0.2.11",
        port=5432,
        superuser=Credentials(user="postgres", password="a"),
        replication=Credentials(user="replicator", password="b"),
        owner=None,
        user=None,
    )
    config.state_dir.mkdir()
    config.data_dir.mkdir()
    return config


def _replace(member: ServerConfig, by: str) -> None:
    clone.make_new_data_dir(member)
    (clone.new_data_dir(member) / "what").write_text(by)
    aside = swap.swap(member)
    assert aside is not None
    swap.prune_and_measure(member, aside)


@pytest.mark.parametrize("upgraded", [False, True])
def test_the_last_directory_that_worked_is_kept(member: ServerConfig, upgraded: bool) -> None:
    """The copies after it never worked. An earlier incident has left a directory, too."""
    (member.data_dir / "what").write_text("of long ago")
    _replace(member, "the only copy of commits")
    swap.remove_older_asides(member)
    if upgraded:
        (member.state_dir / swap.KEPT).unlink()
    for number in range(3):
        _replace(member, f"copy {number}")
    asides = sorted(member.data_dir.parent.glob("main.aside-*"))
    kept = [(directory / "what").read_text() for directory in asides]
    assert kept == ["of long ago", "the only copy of commits", "copy 1"]


@pytest.mark.parametrize("time", ["20261025T025900", "20261025T025900123456"])
def test_the_clock_goes_back_between_two_replacements(
    member: ServerConfig, monkeypatch: pytest.MonkeyPatch, time: str
) -> None:
    """As at the end of summer time. The one that was replaced last stays."""
    earlier = member.data_dir.with_name(f"main.aside-{time}")
    earlier.mkdir()
    swap.remove_older_asides(member)
    monkeypatch.setattr(tablespaces, "timestamp_name", lambda: "20261025T020100000000")
    for number in range(3):
        (member.data_dir / "what").write_text(f"the only copy of commits {number}")
        _replace(member, "a copy")
        swap.remove_older_asides(member)
        (kept,) = member.data_dir.parent.glob("main.aside-*")
        assert (kept / "what").read_text() == f"the only copy of commits {number}"
    monkeypatch.setattr(tablespaces, "timestamp_name", lambda: "20261025T025900123457")
    _replace(member, "a copy after that hour")
    swap.remove_older_asides(member)
    (kept,) = member.data_dir.parent.glob("main.aside-*")
    assert kept.name == "main.aside-20261025T025900123457"


def test_a_foreign_directory_is_renamed_not_removed(member: ServerConfig) -> None:
    fresh = clone.new_data_dir(member)
    fresh.mkdir()
    (fresh / "what").write_text("a backup that was restored there")
    clone.make_new_data_dir(member)
    assert not list(fresh.iterdir())
    (kept,) = fresh.parent.glob("main.new.kept-*")
    assert (kept / "what").read_text() == "a backup that was restored there"
    (fresh / "what").write_text("half a copy of this agent's")
    clone.make_new_data_dir(member)
    assert not list(fresh.iterdir())
    assert len(list(fresh.parent.glob("main.new.*"))) == 1
