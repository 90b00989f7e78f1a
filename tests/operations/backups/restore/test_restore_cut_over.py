"""The cut-over keeps a member's old data, and installs only the directory that was announced."""

import json
import os
from datetime import UTC, datetime
from pathlib import Path

import pytest

from pgregent.common.utilities.timeline_history import takeover_time
from pgregent.member.server.archive import saved_state
from pgregent.member.server.archive.admission import Admission, load_admission
from pgregent.member.server.conf import tls_files
from pgregent.member.server.datadir.dynamic_copy import DUE_FILE
from pgregent.member.server.saved import incidents, slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import ownership, workspace
from pgregent.operations.backups.restore.cut_over import (
    old_data_dir,
    record_cut_over,
    set_aside,
    undo_warnings,
)
from tests.operations.backups.restore.files import link, prepared_in, read, restore_of, write
from tests.rigs.postgresql.configs import config_with
from tests.rigs.refusals import refused

RESTORE = restore_of()
OLD = {"rows": "old"}
ARCHIVING = {"archive_mode": "on", "ARCHIVE_COMMAND": "push"}
DYNAMIC = {
    "ttl": 20,
    "postgresql": {
        "parameters": {"work_mem": "8MB", **ARCHIVING},
        "recovery_conf": {"restore_command": "fetch"},
    },
}


def test_the_restored_data_takes_the_place_of_the_old(config: ServerConfig) -> None:
    write(config.data_dir, OLD)
    prepared_in(config)
    aside = set_aside(config, RESTORE, install=True)
    assert aside == config.data_dir.with_name("data.before-restore-20270115T080000Z")
    assert (read(aside), read(config.data_dir)["rows"]) == (OLD, "restored")
    history = (config.data_dir / "pg_wal/0000000E.history").read_bytes()
    assert takeover_time(history, 14) == datetime.fromtimestamp(RESTORE.at, UTC)
    assert (workspace.prepared(config), load_admission(config.state_dir)) == (None, None)


def test_the_renames_survive_a_power_failure(
    config: ServerConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    write(config.data_dir, OLD)
    prepared_in(config)
    synced: list[list[str]] = []

    def note_names(descriptor: int) -> None:
        if os.path.samestat(os.fstat(descriptor), config.data_dir.parent.stat()):
            synced.append(sorted(os.listdir(descriptor)))

    monkeypatch.setattr(os, "fsync", note_names)
    set_aside(config, RESTORE, install=True)
    assert synced[-1:] == [sorted(os.listdir(config.data_dir.parent))]


@pytest.mark.parametrize(("install", "timeline"), [(False, 14), (True, 13), (True, 15)])
def test_the_data_of_another_attempt_is_not_installed(
    config: ServerConfig, install: bool, timeline: int
) -> None:
    write(config.data_dir, OLD)
    other = prepared_in(config, timeline=timeline)
    before = read(other.path)
    assert set_aside(config, RESTORE, install) == old_data_dir(config, RESTORE)
    assert (config.data_dir.exists(), read(other.path)) == (False, before)


def test_the_old_data_is_set_aside_although_the_restored_data_is_gone(config: ServerConfig) -> None:
    write(config.data_dir, OLD)
    assert set_aside(config, RESTORE, install=True) == old_data_dir(config, RESTORE)
    with refused("", config.name):
        record_cut_over(config, RESTORE.at)


@pytest.mark.parametrize("exists", [False, True])
def test_a_member_without_data_sets_nothing_aside(config: ServerConfig, exists: bool) -> None:
    if exists:
        config.data_dir.mkdir()
    prepared_in(config)
    assert set_aside(config, RESTORE, install=True) is None
    assert read(config.data_dir)["rows"] == "restored"


def test_old_data_never_replaces_older_data(config: ServerConfig) -> None:
    places = [set_aside_rows(config, rows) for rows in "abc"]
    assert [read(place)["rows"] for place in places] == ["a", "b", "c"]


def set_aside_rows(config: ServerConfig, rows: str) -> Path:
    write(config.data_dir, {"rows": rows})
    aside = set_aside(config, RESTORE, install=False)
    assert aside is not None
    return aside


def test_a_linked_data_directory_stays_on_its_disk(config: ServerConfig, tmp_path: Path) -> None:
    link(config.data_dir, write(tmp_path / "disk/real", OLD))
    prepared_in(config)
    aside = set_aside(config, RESTORE, install=True)
    assert aside is not None and aside.parent == tmp_path / "disk"
    assert config.data_dir.is_symlink() and read(config.data_dir)["rows"] == "restored"


def test_a_standby_keeps_its_tls_key_for_the_clone(config: ServerConfig) -> None:
    write(config.data_dir, {"server.key": "own"})
    set_aside(config, RESTORE, install=False)
    write(config.data_dir, {"server.key": "the primary's"})
    tls_files.restore(config)
    assert read(config.data_dir) == {"server.key": "own"}


@pytest.mark.parametrize("install", [False, True])
def test_only_the_new_primary_remembers_the_old_logical_slots(
    config: ServerConfig, install: bool
) -> None:
    names = (saved_state.FILE, incidents.FILE, slot_files.PROMOTION_FILE, slot_files.TRACKED_FILE)
    write(config.state_dir, dict.fromkeys(names, "{}"))
    set_aside(config, RESTORE, install)
    assert set(read(config.state_dir)) == {incidents.FILE, *[slot_files.TRACKED_FILE] * install}


def test_a_member_that_never_ran_gets_the_bootstrap_lines_of_pg_hba(
    config: ServerConfig, tmp_path: Path
) -> None:
    folder = write(tmp_path / "etc", {"pg_hba.conf": "local all all peer\n"})
    config = config_with(config, config_dir=folder, added_hba=("host all all all md5",))
    prepared_in(config)
    set_aside(config, RESTORE, install=True)
    assert "host all all all md5" in read(folder)["pg_hba.conf"]


def test_a_copy_gets_its_own_archive_settings(config: ServerConfig) -> None:
    new = prepared_in(config, own_archive_lines={"postgresql.base.conf": "archive_mode = off\n"})
    write(new.path, {"postgresql.auto.conf": "archive_command = 'original'\n"})
    set_aside(config, RESTORE, install=True)
    files = read(config.data_dir)
    assert "archive_mode = off" in files["postgresql.base.conf"]
    assert "original" not in files["postgresql.auto.conf"]


@pytest.mark.parametrize("is_gone", [False, True])
@pytest.mark.parametrize("is_other", [False, True])
def test_the_archive_is_inherited_only_if_the_original_is_gone(
    config: ServerConfig, is_other: bool, is_gone: bool
) -> None:
    """The other settings of the backup are inherited only from another cluster."""
    system_id = "2" if is_other else RESTORE.old_system_id
    dynamic = json.dumps(DYNAMIC)
    prepared_in(config, system_id=system_id, original_is_gone=is_gone, dynamic_config=dynamic)
    set_aside(config, RESTORE, install=True)
    due = read(config.data_dir).get(DUE_FILE, "")
    assert bool(due) == (is_other or is_gone)
    assert [value in due for value in ("archive_mode", "push", "fetch")] == [is_gone] * 3
    assert [value in due for value in ("ttl", "8MB")] == [is_other] * 2
    assert load_admission(config.state_dir) == (
        Admission(original_is_gone=True) if is_gone else None
    )


def test_a_backup_without_a_dynamic_configuration_changes_none(config: ServerConfig) -> None:
    prepared_in(config, system_id="2")
    set_aside(config, RESTORE, install=True)
    assert DUE_FILE not in read(config.data_dir)
    assert ownership.inherited("damaged", archive=True, others=True) == "{}"


@pytest.mark.parametrize(
    ("files", "loses_rows"),
    [
        ({"base/5/1_init": "", "base/5/1": "rows"}, True),
        ({"pg_tblspc/9/PG_18/5/1_init": "", "pg_tblspc/9/PG_18/5/1": "rows"}, True),
        ({"base/5/1_init": "", "base/5/1": "", "base/5/2_init": "", "base/5/2": "rows"}, True),
        ({"base/5/1_init": "", "base/5/1": ""}, False),
        ({"base/5/1_init": ""}, False),
        ({"base/5/1_init": "an index's page", "base/5/1": "keys"}, False),
        ({"base/5/1": "logged rows"}, False),
    ],
)
def test_an_undo_warns_if_it_would_empty_an_unlogged_table(
    tmp_path: Path, files: dict[str, str], loses_rows: bool
) -> None:
    assert bool(undo_warnings(write(tmp_path, files))) == loses_rows
