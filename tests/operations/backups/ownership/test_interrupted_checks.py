"""The guard comes to the right result although a reload, the DCS or the archive fails meanwhile.
These tests need no server."""

import asyncio
from pathlib import Path

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.types.problem_kinds import WORK_FAILING
from pgregent.member.server.archive.admission import Admission, load_admission, save_admission
from pgregent.member.server.archive.stanza_upgrade import upgrade_stanza
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.backups.decisions.ownership import Claim
from pgregent.operations.backups.ownership import guard
from pgregent.operations.backups.ownership.cluster_keys import ClusterKeys
from tests.operations.backups.ownership.archive_guard_helpers import (
    directory,
    frequent_checks,
    original,
    stanza,
)
from tests.operations.backups.ownership.members import Directory, Member, Stanza, standby_leader
from tests.operations.backups.ownership.regular_checks_helpers import LATER_S, SOON_S, Clock, clock
from tests.rigs.api.members import standby
from tests.rigs.refusals import refused
from tests.rigs.waiting import eventually

__all__ = ["clock", "directory", "frequent_checks", "original", "stanza"]


class Reloads:
    """Lists what running servers would have been told: True holds their WAL back."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.done: list[bool] = []
        self.fail = False
        hold_wal = LocalServer.hold_wal

        async def reload(server: LocalServer, holds_wal: bool) -> None:
            await hold_wal(server, holds_wal)
            if self.fail:
                raise Unavailable("PostgreSQL", "could not reload")
            self.done.append(holds_wal)

        monkeypatch.setattr(LocalServer, "hold_wal", reload)


async def claim_of(member: Member) -> Claim:
    return (await ClusterKeys(dcs=member.dcs, namespace="/service", scope=member.scope).fetch())[1]


def make_unreadable(directory: Directory) -> None:
    directory.record.unlink(missing_ok=True)
    directory.record.mkdir()


async def test_a_failed_release_of_the_wal_is_reported_and_repeated_until_it_works(
    original: Member, directory: Directory, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    copy = original.restored_copy()
    await copy.start(directory.command)
    reloads = Reloads(monkeypatch)
    reloads.fail = True
    await copy.guard.claim()
    for _ in range(3):
        await clock.looks(copy, SOON_S)
    assert copy.findings == [WORK_FAILING]
    reloads.fail = False
    for after in (SOON_S, LATER_S):
        await clock.looks(copy, after)
        assert (reloads.done, copy.findings) == ([False], [])


async def test_the_checks_of_a_copy_do_not_reload_its_server(
    original: Member, directory: Directory, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    copy = original.restored_copy()
    await copy.start(directory.command)
    reloads = Reloads(monkeypatch)
    await clock.looks(copy)
    assert (reloads.done, copy.archives) == ([], False)


async def test_the_first_retry_is_quick_also_after_an_earlier_long_outage(
    original: Member, directory: Directory, clock: Clock
) -> None:
    for failures, pause in ((6, SOON_S), (1, guard.PAUSES.first + 0.1)):
        make_unreadable(directory)
        for _ in range(failures):
            await clock.looks(original, LATER_S)
        directory.record.rmdir()
        await clock.looks(original, pause)
        assert directory.record.exists()


async def test_a_new_standby_soon_notices_that_the_unreadable_archive_is_foreign(
    original: Member, directory: Directory, clock: Clock, tmp_path: Path
) -> None:
    record = directory.record.read_bytes()
    make_unreadable(directory)
    copy = Member(tmp_path / "from pg_basebackup").create_data()
    await copy.start(directory.command, standby())
    await clock.looks(copy)
    assert copy.archives
    directory.record.rmdir()
    directory.record.write_bytes(record)
    await clock.looks(copy, SOON_S)
    assert not copy.archives


async def test_a_copy_does_not_become_an_old_member_by_a_restart_of_its_agent(
    original: Member, directory: Directory
) -> None:
    copy = original.restored_copy()
    for _ in range(2):
        await copy.start(directory.command)
        assert not copy.archives


async def test_a_restored_member_does_not_take_its_own_first_wal_for_another_clusters(
    original: Member, tmp_path: Path
) -> None:
    empty = Directory(tmp_path / "new")
    empty.record.parent.rmdir()
    restored = original.restored_copy()
    await restored.start(empty.command)
    empty.record.parent.mkdir()
    await restored.start(empty.command)
    assert restored.archives


async def test_a_restores_statement_waits_for_a_readable_archive_and_for_the_dcs(
    original: Member, directory: Directory, clock: Clock
) -> None:
    record = directory.record.read_bytes()
    make_unreadable(directory)
    copy = original.restored_copy()
    save_admission(copy.place / "data.pgregent", Admission(original_is_gone=True))
    await copy.start(directory.command)
    await clock.looks(copy)
    assert await claim_of(copy) == Claim()

    directory.record.rmdir()
    copy.dcs.set_unavailable()
    await clock.looks(copy, LATER_S)
    directory.record.write_bytes(record)
    copy.dcs.set_unavailable(False)
    await clock.looks(copy, LATER_S)
    assert directory.record.read_bytes() != record and not copy.findings
    admission = load_admission(copy.config.state_dir)
    assert admission is not None and not admission.original_is_gone


async def test_a_demoted_cluster_gives_up_its_claim(
    original: Member, directory: Directory, clock: Clock
) -> None:
    assert await claim_of(original) != Claim()
    await original.start(directory.command, standby_leader())
    await clock.looks(original)
    assert await claim_of(original) == Claim()


async def test_a_claim_names_the_unreachable_dcs(original: Member, directory: Directory) -> None:
    original.dcs.set_unavailable()
    with pytest.raises(Unavailable, match="the DCS is unreachable"):
        await original.guard.claim()


async def test_a_copy_upgrades_no_stanza_while_its_new_archive_is_unreadable(
    original: Member, directory: Directory, clock: Clock, tmp_path: Path
) -> None:
    copy = original.restored_copy()
    await copy.start(directory.command)
    await clock.looks(copy)
    make_unreadable(other := Directory(tmp_path / "other"))
    await copy.reload(other.command)
    await clock.looks(copy)
    with refused("foreign_archive"):
        await upgrade_stanza(copy.config, Stanza(tmp_path / "repository").command)


@pytest.mark.slow
async def test_the_owner_starts_without_reading_its_archive(
    original: Member, stanza: Stanza
) -> None:
    stanza.was_read()
    await original.start(stanza.command)
    assert original.archives and not stanza.was_read()


@pytest.mark.slow
async def test_a_record_waits_only_briefly_for_the_lock_of_a_backup(
    original: Member, clock: Clock, tmp_path: Path
) -> None:
    stanza = Stanza(tmp_path / "repository")
    stanza.refusal.write_text("50")
    await original.start(stanza.command)
    await clock.looks(original)
    stanza.refusal.unlink()
    await clock.looks(original, SOON_S)
    assert stanza.record.read_text()


@pytest.mark.slow
async def test_a_late_verdict_does_not_hold_back_the_wal_of_a_newer_command(
    original: Member, stanza: Stanza, clock: Clock
) -> None:
    copy = original.restored_copy()
    await copy.start(stanza.command)
    (stanza.path / "hangs").touch()
    check = asyncio.create_task(clock.looks(copy))
    try:
        await eventually("pgBackRest runs", (stanza.path / "hanging").exists)
        await copy.reload("cp %p /archive")
    finally:
        (stanza.path / "hangs").unlink()
    await check
    assert copy.archives


async def test_a_single_check_keeps_a_member_from_upgrading_a_foreign_stanza(
    original: Member, directory: Directory, clock: Clock, tmp_path: Path
) -> None:
    """An earlier release has admitted this copy, so its start has checked nothing."""
    clone = original.cloned_machine()
    (clone.place / "data.pgregent/archive-admission.json").unlink()
    await clone.start(directory.command, standby())
    await clock.looks(clone)
    with refused("foreign_archive"):
        await upgrade_stanza(clone.config, Stanza(tmp_path / "repository").command)
