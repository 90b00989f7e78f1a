"""A cluster does not write to the archive of another cluster. These tests need no server."""

import pytest

from pgregent.backups.decisions import archive_owner
from pgregent.core.errors import Refused
from tests.backups.decisions.facts import stanza_of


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
