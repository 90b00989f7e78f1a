"""Tests what becomes of the tablespace of a data directory that a clone has replaced."""

import os
import shutil
import subprocess
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path

import pytest

from pgregent.member.server.datadir import clone, swap
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import stale_copies, tablespaces
from pgregent.member.server.storage.inspection import Inspection
from tests.member.server.storage import layout
from tests.member.server.storage.layout import LINK, TABLE, has_run, reclone, rows_of


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ServerConfig:
    monkeypatch.setattr(stale_copies, "SEARCH_EVERY", 0.0)
    config = layout.member(tmp_path)
    has_run(config)
    return config


@pytest.fixture
def location(tmp_path: Path) -> Path:
    return tmp_path / "tables"


def all_rows(location: Path) -> set[str]:
    return {file.read_text() for file in location.rglob(TABLE)}


def reported(config: ServerConfig) -> tuple[Path, ...]:
    inspection = has_run(config)
    assert not inspection.stale_copies.found, "one search may coincide with a rename"
    inspection.run(config, running=True, marks=True)
    return inspection.stale_copies.found


@contextmanager
def running_in(data_dir: Path) -> Generator[None]:
    """Keep a process in a data directory, as a server does."""
    with subprocess.Popen(["cat"], cwd=data_dir, stdin=subprocess.PIPE):
        yield


def reclone_as_earlier_releases(config: ServerConfig, location: Path) -> Path:
    aside = config.data_dir.rename(config.data_dir.with_name("main.aside-20200101T000000"))
    layout.write(location / "pgregent-copy-second" / TABLE, "second")
    layout.data_dir(config.data_dir, location / "pgregent-copy-second")
    (config.data_dir / "pg_wal/archive_status").mkdir(parents=True)
    return aside


def test_the_old_directory_stays_startable_and_its_tables_leave_the_location(
    config: ServerConfig, location: Path
) -> None:
    aside = reclone(config, "second")
    assert all(path.name.startswith("pgregent-copy-") for path in location.iterdir())
    assert (rows_of(aside), rows_of(config.data_dir)) == ("first rows", "second")
    assert not reported(config)
    shutil.rmtree(config.data_dir)
    aside.rename(config.data_dir)
    assert Inspection().prepare_start(config) is None


def test_old_tables_go_with_their_data_directory(config: ServerConfig, location: Path) -> None:
    for rows, kept in (("second", "first rows"), ("third", "second")):
        reclone(config, rows)
        swap.remove_older_asides(config)
        assert all_rows(location) == {kept, rows}


class Crash(BaseException):
    pass


def test_a_crash_at_any_step_is_repaired(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def crash_at(patch: pytest.MonkeyPatch, step: int) -> None:
        steps = count()

        def call(real: Callable[..., None], *arguments: Path) -> None:
            if next(steps) == step:
                raise Crash
            real(*arguments)

        for name in ("rename", "replace", "symlink"):
            patch.setattr(os, name, partial(call, getattr(os, name)))

    for step in count():
        config = layout.member(tmp_path / str(step))
        has_run(config)
        location = config.data_dir.with_name("tables")
        layout.write(location / "pgregent-copy-new" / TABLE, "new")
        layout.data_dir(clone.new_data_dir(config), location / "pgregent-copy-new")
        with monkeypatch.context() as patch, suppress(Crash):
            crash_at(patch, step)
            swap.swap(config)
            assert step > 5
            return
        if clone.new_data_dir(config).exists():
            swap.swap(config)
        (aside,) = config.data_dir.parent.glob("main.aside-*")
        assert (rows_of(aside), rows_of(config.data_dir)) == ("first rows", "new")
        assert len(list(location.iterdir())) == 2 and any(aside.glob(f"{LINK}/pgsql_tmp*"))


@pytest.mark.parametrize("has_markers", [False, True])
def test_the_tablespace_of_an_earlier_reclone_is_moved_and_removed_later(
    config: ServerConfig, location: Path, has_markers: bool
) -> None:
    if not has_markers:
        layout.lose_markers(location)
        layout.lose_markers(config.data_dir / "global")
    aside = reclone_as_earlier_releases(config, location)
    assert not reported(config)
    swap.remove_older_asides(config)
    assert not (location / TABLE).exists() and rows_of(aside) == "first rows"
    reclone(config, "third")
    swap.remove_older_asides(config)
    assert all_rows(location) == {"second", "third"}


def test_tables_that_the_new_directory_has_kept_stay(config: ServerConfig, location: Path) -> None:
    layout.data_dir(clone.new_data_dir(config), location)
    swap.swap(config)
    swap.remove_older_asides(config)
    assert rows_of(config.data_dir) == "first rows"


@pytest.mark.parametrize("is_relative", [False, True])
def test_the_tables_of_a_running_server_stay(
    config: ServerConfig, location: Path, tmp_path: Path, is_relative: bool
) -> None:
    other = layout.data_dir(tmp_path / "other", Path("../../tables") if is_relative else location)
    with running_in(other):
        for rows in ("second", "third"):
            reclone(config, rows)
            swap.remove_older_asides(config)
        assert rows_of(other) == "first rows"
        assert not reported(config)
    assert reported(config) == (location / "PG_18_1",)


def test_a_server_of_another_version_keeps_only_its_own_tables(
    config: ServerConfig, location: Path, tmp_path: Path
) -> None:
    theirs = layout.write(location / "PG_17_1/5/6")
    with running_in(layout.data_dir(tmp_path / "other", location, version=17)):
        reclone(config, "second")
    assert theirs.exists() and not (location / TABLE).exists()
    assert not reported(config)


def test_tables_that_were_written_since_the_reclone_stay(
    config: ServerConfig, location: Path
) -> None:
    """They belong to a server that is stopped now."""
    reclone_as_earlier_releases(config, location)
    layout.shift_times(location / "PG_18_1", 60)
    swap.remove_older_asides(config)
    assert (location / TABLE).exists()


def test_tables_on_a_disk_that_the_old_server_did_not_use_stay(
    config: ServerConfig, location: Path
) -> None:
    layout.lose_markers(location)
    for rows in ("second", "third"):
        reclone(config, rows)
        swap.remove_older_asides(config)
    assert reported(config) == (location / "PG_18_1",)


def test_tables_behind_a_link_in_the_location_stay(config: ServerConfig, location: Path) -> None:
    (location / "PG_18_1").rename(location / "real")
    (location / "PG_18_1").symlink_to("real")
    assert rows_of(reclone(config, "second")) == "first rows"


def test_tables_are_reported_and_kept_if_the_operator_takes_their_data_directory_away(
    config: ServerConfig, tmp_path: Path
) -> None:
    saved = reclone(config, "second").rename(tmp_path / "saved")
    swap.remove_older_asides(config)
    with running_in(saved):
        assert not reported(config)
    assert reported(config) == ((saved / LINK).readlink(),)
    assert rows_of(saved) == "first rows"
    shutil.rmtree((saved / LINK).readlink())
    assert not reported(config)


def test_an_unfinished_clone_is_not_reported(config: ServerConfig, location: Path) -> None:
    tablespaces.create_listed(config, tablespaces.CLONE_DIRS_FILE, [location / "pgregent-copy-1"])
    layout.write(location / "pgregent-copy-1" / TABLE)
    assert not reported(config)


@pytest.mark.parametrize("running", [False, True])
def test_the_right_tables_are_not_called_old_while_the_link_is_wrong(
    config: ServerConfig, location: Path, running: bool
) -> None:
    reclone(config, "second")
    inspection = has_run(config)
    layout.link(config.data_dir / LINK, location)
    for _ in range(2):
        assert inspection.run(config, running=running, marks=True) is not None
    assert not inspection.stale_copies.found


def test_the_search_for_old_tables_pauses(
    config: ServerConfig, location: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stale_copies, "SEARCH_EVERY", 3600.0)
    layout.write(location / "pgregent-copy-1" / TABLE)
    assert not reported(config)


def test_a_server_with_another_location_keeps_no_old_tables_here(
    config: ServerConfig, location: Path, tmp_path: Path
) -> None:
    with running_in(layout.data_dir(tmp_path / "other", tmp_path / "wal")):
        reclone(config, "second")
    assert not (location / TABLE).exists()
