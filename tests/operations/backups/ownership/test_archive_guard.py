"""A copy neither archives nor backs up in its original's archive, and the original always does.
These tests need no server."""

import json
from pathlib import Path

import pytest

from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.problem_kinds import FOREIGN_ARCHIVE
from pgregent.member.server.archive.admission import Admission, save_admission
from pgregent.member.server.archive.stanza_upgrade import upgrade_stanza
from pgregent.operations.backups.ownership import guard
from tests.operations.backups.ownership.archive_guard_helpers import (
    directory,
    frequent_checks,
    original,
    stanza,
)
from tests.operations.backups.ownership.members import (
    SYSTEM_ID,
    Directory,
    Member,
    Stanza,
    standby_leader,
)
from tests.rigs.api.members import primary, standby
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.refusals import refused
from tests.rigs.waiting import eventually

__all__ = ["directory", "frequent_checks", "original", "stanza"]


async def test_a_new_primary_records_its_cluster_as_the_owner_by_itself(
    original: Member, tmp_path: Path
) -> None:
    directory = Directory(tmp_path / "archive")
    await original.start(directory.command)
    async with original.checking():
        await eventually("the owner is recorded", directory.record.exists)
    assert (original.archives, original.findings) == (True, [])


async def test_a_copy_takes_no_backup_in_its_originals_stanza(
    original: Member, stanza: Stanza
) -> None:
    record = stanza.record.read_bytes()
    copy = original.restored_copy()
    await copy.start(stanza.command)
    with refused("foreign_archive"):
        await copy.begin_backup()
    assert (copy.archives, copy.findings) == (False, [FOREIGN_ARCHIVE])
    assert stanza.record.read_bytes() == record


async def test_a_stanza_stays_protected_after_a_major_upgrade(
    original: Member, tmp_path: Path
) -> None:
    stanza = Stanza(tmp_path / "repository", SYSTEM_ID - 1, SYSTEM_ID)
    await original.start(stanza.command)
    await original.begin_backup()
    copy = original.restored_copy()
    await copy.start(stanza.command)
    assert (original.archives, copy.archives) == (True, False), "the copy archives"


async def test_a_copy_without_its_dcs_takes_no_backup(original: Member, stanza: Stanza) -> None:
    copy = original.restored_copy()
    copy.dcs.set_unavailable()
    await copy.start(stanza.command)
    with pytest.raises(Unavailable):
        await copy.begin_backup()
    assert not copy.archives


async def test_an_outage_of_the_owners_dcs_does_not_open_the_archive_to_a_copy(
    original: Member, stanza: Stanza
) -> None:
    original.dcs.set_unavailable()
    for role in (primary(), standby_leader()):
        await original.start(stanza.command, role)
        await original.begin_backup()
    copy = original.restored_copy()
    copy.dcs.set_unavailable()
    await copy.start(stanza.command)
    assert (original.archives, copy.archives) == (True, False), "the copy archives"


async def test_a_changed_archive_command_is_checked_before_postgresql_gets_it(
    original: Member, directory: Directory, tmp_path: Path
) -> None:
    own = Directory(tmp_path / "own")
    copy = original.restored_copy()
    await copy.start(own.command)
    await copy.guard.claim()
    assert copy.archives
    await copy.reload(directory.command)
    assert (copy.archives, copy.findings) == (False, [FOREIGN_ARCHIVE]), "the copy archives"
    await copy.reload(own.command)
    assert (copy.archives, copy.findings) == (True, [])


@pytest.mark.parametrize("record", [None, b"{"], ids=["intact", "damaged"])
async def test_a_cloned_machine_keeps_its_wal(
    original: Member, directory: Directory, record: bytes | None
) -> None:
    if record is not None:
        directory.record.write_bytes(record)
    clone = original.cloned_machine()
    await clone.start(directory.command)
    assert (clone.archives, clone.findings) == (False, [FOREIGN_ARCHIVE])


async def test_a_copy_keeps_its_wal_while_the_record_is_unreadable(
    original: Member, directory: Directory
) -> None:
    directory.record.unlink()
    directory.record.mkdir()  # Not even root can read this.
    copy = original.restored_copy()
    for member in (original, copy):
        await member.start(directory.command)
    assert (original.archives, copy.archives) == (True, False)


async def test_the_owner_survives_a_new_address_and_then_the_loss_of_its_dcs(
    original: Member, stanza: Stanza
) -> None:
    original.address = "elsewhere"
    await original.start(stanza.command)
    await original.begin_backup()
    original.dcs = MemoryDcs()
    await original.start(stanza.command)
    await original.begin_backup()
    assert (original.archives, original.findings) == (True, [])


async def test_a_claim_moves_the_backups_but_never_stops_the_former_owners_archiving(
    original: Member, stanza: Stanza
) -> None:
    copy = original.restored_copy()
    await copy.start(stanza.command)
    await copy.guard.claim()
    assert (copy.archives, copy.findings) == (True, [])
    with refused("foreign_archive"):
        await original.begin_backup()
    assert (original.archives, original.findings) == (True, [FOREIGN_ARCHIVE])


async def test_a_claim_fails_without_the_dcs(original: Member, directory: Directory) -> None:
    copy = original.restored_copy()
    await copy.start(directory.command)
    copy.dcs.set_unavailable()
    with pytest.raises(Unavailable):
        await copy.guard.claim()
    assert not copy.archives


async def test_a_standby_records_no_owner(original: Member, tmp_path: Path) -> None:
    directory = Directory(tmp_path / "archive")
    await original.start(directory.command, standby())
    await original.guard.claim()
    assert not directory.record.exists()


async def test_a_claim_of_no_archive_is_refused(original: Member, tmp_path: Path) -> None:
    directory = Directory(tmp_path / "archive")
    missing = directory.command.replace(str(directory.path), str(tmp_path / "missing"))
    for command, mode in (("cp %p /archive", "on"), (missing, "on"), (directory.command, "off")):
        await original.start(command, archive_mode=mode)
        with pytest.raises(Refused):
            await original.guard.claim()
    assert not directory.record.exists()


async def test_a_claim_of_an_unreadable_archive_fails(original: Member, stanza: Stanza) -> None:
    copy = original.restored_copy()
    stanza.record.write_text('"')
    await copy.start(stanza.command)
    with pytest.raises(Unavailable):
        await copy.guard.claim()
    assert not copy.archives


@pytest.mark.parametrize("code", ["50", "72"], ids=["during a backup", "repository host"])
async def test_a_claim_serves_all_members_while_it_cannot_be_written_to_the_archive(
    original: Member, stanza: Stanza, code: str
) -> None:
    stanza.refusal.write_text(code)
    copy = original.restored_copy()
    await copy.start(stanza.command)
    await copy.guard.claim()
    (copy.config.state_dir / "archive-admission.json").write_text("as on a new member")
    await copy.start(stanza.command, standby())
    assert (copy.archives, copy.findings) == (True, [])


async def test_a_displaced_owner_can_claim_its_archive_again(
    original: Member, stanza: Stanza
) -> None:
    copy = original.restored_copy()
    await copy.start(stanza.command)
    for owner, other in ((copy, original), (original, copy), (copy, original)):
        await owner.guard.claim()
        await owner.begin_backup()
        with refused("foreign_archive"):
            await other.begin_backup()


async def test_a_displaced_owner_does_not_upgrade_the_stanza(
    original: Member, stanza: Stanza
) -> None:
    copy = original.restored_copy()
    await copy.start(stanza.command)
    await copy.guard.claim()
    with refused("foreign_archive"):
        await original.begin_backup()
    with refused("foreign_archive"):
        await upgrade_stanza(original.config, stanza.command)


async def test_a_restore_displaces_the_original_once(original: Member, stanza: Stanza) -> None:
    copy = original.restored_copy()
    save_admission(copy.place / "data.pgregent", Admission(original_is_gone=True))
    copy.dcs.set_unavailable()
    await copy.start(stanza.command)
    with pytest.raises(Unavailable):
        await copy.begin_backup()
    copy.dcs = MemoryDcs()
    await copy.start(stanza.command)
    await copy.begin_backup()
    assert (copy.archives, copy.findings) == (True, [])
    await original.guard.claim()
    with refused("foreign_archive"):
        await copy.begin_backup()


async def test_the_record_of_release_5_counts_until_a_backup_has_one(
    original: Member, stanza: Stanza
) -> None:
    stanza.record.write_text("")
    owner = {"scope": "old", "system_id": str(SYSTEM_ID), "identity": "old", "members": []}
    stanza.file_of_release_5.write_text(json.dumps(owner))
    with refused("foreign_archive", "'old'"):
        await original.begin_backup()
    await original.guard.claim()
    stanza.record.write_text("")  # A backup of the operator's has expired the annotated one.
    await original.begin_backup()
    original.dcs = MemoryDcs()
    await original.start(stanza.command)
    await original.begin_backup()


async def test_a_moved_member_of_a_known_cluster_needs_no_record(
    original: Member, stanza: Stanza
) -> None:
    stanza.record.write_text("")
    original.address = "elsewhere"
    await original.start(stanza.command)
    assert (original.archives, original.findings) == (True, [])
    (stanza.record.parent / "info.json").unlink()
    original.address = "further away"
    await original.start(stanza.command)
    assert (original.archives, original.findings) == (True, [])


@pytest.mark.parametrize("case", ["renamed", "with another DCS", "split off", "split off, unheard"])
async def test_another_scope_keeps_the_archive_only_if_the_whole_cluster_was_renamed(
    original: Member, stanza: Stanza, case: str
) -> None:
    if case.startswith("split off"):
        state = primary()
        for peer in state.peers.values():
            peer.record = None if case.endswith("unheard") else peer.record
        await original.start(stanza.command, state)
        await original.begin_backup()
    if case == "with another DCS":
        original.dcs = MemoryDcs()
    original.scope = "renamed"
    await original.start(stanza.command)
    assert original.archives is (case == "renamed")


async def test_an_old_claim_does_not_take_the_archive_from_an_owner_that_has_returned(
    original: Member, stanza: Stanza
) -> None:
    second = original.restored_copy()
    await second.start(stanza.command)
    await second.guard.claim()
    await original.guard.claim()  # `second` does not look until its record is gone again.
    with refused("foreign_archive"):
        await second.begin_backup()
    await original.begin_backup()


async def test_a_displaced_owner_stays_out_after_the_record_has_expired(
    original: Member, stanza: Stanza
) -> None:
    successor = original.restored_copy()
    await successor.start(stanza.command)
    await successor.guard.claim()
    for _ in ("with the record", "without it"):
        with refused("foreign_archive"):
            await original.begin_backup()
        stanza.record.write_text("")
    await successor.begin_backup()


async def test_a_restored_owner_without_a_record_may_change_its_commands_options(
    original: Member, stanza: Stanza
) -> None:
    stanza.record.write_text("")
    stanza.refusal.write_text("72")
    restored = original.restored_copy()
    await restored.start(stanza.command)
    await restored.guard.claim()
    await restored.reload(f"{stanza.command} --log-level-console=info --log-level-file=off")
    assert restored.archives
    await restored.reload(stanza.command.replace("--stanza=main", "--stanza=other"))
    assert not restored.archives


async def test_a_record_is_written_soon_after_the_backup_that_held_the_lock(
    original: Member, stanza: Stanza, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guard, "PAUSES", Backoff(first=0.001, limit=0.001))
    stanza.record.write_text("")
    stanza.refusal.write_text("50")
    await original.start(stanza.command)
    async with original.checking():
        await eventually("the agent has tried", stanza.refusal.with_name("refused").exists)
        stanza.refusal.unlink()
        await eventually("the owner is recorded", stanza.record.read_text)
    assert not original.findings


async def test_the_file_of_release_5_does_not_come_back(original: Member, stanza: Stanza) -> None:
    owner = {"scope": "demo", "system_id": str(SYSTEM_ID), "identity": "lost", "members": []}
    stanza.file_of_release_5.write_text(json.dumps(owner))
    await original.begin_backup()
    stanza.record.write_text("")
    await original.begin_backup()
