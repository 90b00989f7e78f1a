"""A cluster does not write to the archive of another cluster. These tests need no server."""

import pytest

from pgregent.backups.decisions import archive_owner
from pgregent.core.errors import Refused
from tests.backups.decisions.facts import stanza_of
from tests.rigs.refusals import refused


def test_a_stanza_must_be_new_or_ours_in_every_repository() -> None:
    archive_owner.check_stanza([stanza_of(["theirs", "ours"], [])], "ours")
    for second in (["theirs"], ["ours", "theirs"], None):
        with pytest.raises(Refused):
            archive_owner.check_stanza([stanza_of(["ours"], second)], "ours")


def test_only_our_stanza_gets_the_restored_system_identifier() -> None:
    def may_upgrade(*ids: str, undo: bool) -> bool:
        return archive_owner.may_upgrade_stanza(
            [stanza_of(ids)], old_id="old", new_id="new", undo=undo
        )

    assert may_upgrade("old", undo=False)
    assert may_upgrade("new", "old", undo=True)
    assert not may_upgrade("old", "theirs", undo=False)
    assert not may_upgrade("old", undo=True)


def test_another_command_must_differ_from_the_originals() -> None:
    original = archive_owner.digest("cp  %p /original")
    archive_owner.check_other_command("cp %p /copy", original, undo=False)
    assert archive_owner.needs_check("cp %p /original", original, undo=False)
    assert not archive_owner.needs_check("cp %p /original", original, undo=True)
    for former in (original, ""):
        with pytest.raises(Refused):
            archive_owner.check_other_command("cp %p /original", former, undo=False)


def test_only_the_newest_cluster_of_a_stanza_backs_up() -> None:
    assert archive_owner.may_back_up(stanza_of([]), "ours")
    assert not archive_owner.may_back_up(stanza_of(["ours", "theirs"]), "ours")
    assert archive_owner.may_back_up(stanza_of(["theirs", "ours"]), "ours")


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"archive_mode": "on", "archive_command": "cp"}, "cp"),
        ({"archive_mode": True, "archive_command": "cp", "archive_library": ""}, "cp"),
        ({"archive_mode": "always", "archive_command": "cp", "archive_library": "lib"}, "lib"),
        ({"archive_mode": "on", "archive_command": None}, ""),
        ({"archive_mode": "OFF", "archive_command": "cp"}, ""),
        ({"archive_mode": False, "archive_command": "cp"}, ""),
        ({"archive_command": "cp"}, ""),
    ],
)
def test_the_archiver_is_what_postgresql_would_use(
    settings: dict[str, object], expected: str
) -> None:
    assert archive_owner.archiver(settings) == expected


def test_a_commands_secret_does_not_leave_the_agent() -> None:
    assert "secret" not in archive_owner.digest("KEY=secret wal-g wal-push %p")
    assert archive_owner.digest("") == "", "no command stands for an unknown one"


def test_a_cluster_that_does_not_archive_needs_no_check() -> None:
    assert not archive_owner.needs_check("", None, undo=False)


def test_an_undo_is_checked_if_the_command_has_changed_since_the_restore() -> None:
    assert archive_owner.needs_check("cp %p /new", archive_owner.digest("cp %p /old"), undo=True)


def test_an_unknown_command_stops_neither_an_undo_nor_a_restore_that_has_yet_to_read_it() -> None:
    archive_owner.check_other_command("cp %p /archive", "", undo=True)
    archive_owner.check_other_command("cp %p /archive", None, undo=False)


def test_a_directory_with_the_originals_wal_is_refused() -> None:
    archive_owner.check_directory("/archive/1", has_files=False)
    with refused("foreign_archive", "/archive/1", "--original-is-gone"):
        archive_owner.check_directory("/archive/1", has_files=True)


def test_a_stanza_is_upgraded_only_if_it_is_ours_in_every_repository() -> None:
    def may_upgrade(*second: str) -> bool:
        stanza = stanza_of(["older", "old"], second)
        return archive_owner.may_upgrade_stanza([stanza], old_id="old", new_id="new", undo=False)

    assert may_upgrade("old")
    assert not may_upgrade("theirs")
