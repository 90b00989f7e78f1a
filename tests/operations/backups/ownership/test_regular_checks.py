"""When an agent looks at its archive's owner by itself. These tests need no server."""

import json
import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import FOREIGN_ARCHIVE, WORK_FAILING
from pgregent.member.api.status import run_id
from pgregent.member.server.archive.admission import Admission, load_admission, save_admission
from pgregent.operations.backups.decisions.ownership import Claim
from pgregent.operations.backups.ownership import endpoints, guard
from pgregent.operations.backups.ownership.cluster_keys import ClusterKeys
from pgregent.operations.backups.ownership.messages import ClaimArchive
from tests.operations.backups.ownership.archive_guard_helpers import (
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
from tests.operations.backups.ownership.regular_checks_helpers import LATER_S, SOON_S, Clock, clock
from tests.rigs.api.members import N1, STANDBY, primary, standby, with_register
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.refusals import refused
from tests.rigs.waiting import eventually

__all__ = ["clock", "frequent_checks", "original", "stanza"]


async def test_the_owner_looks_rarely_and_at_once_after_a_change_of_members(
    original: Member, stanza: Stanza, clock: Clock
) -> None:
    for after, is_due in ((0, True), (SOON_S, False), (LATER_S, True)):
        await clock.looks(original, after)
        assert stanza.was_read() is is_due
    original.state.peers.update(primary().peers)
    await clock.looks(original)
    assert len(json.loads(stanza.record.read_text().replace("\\", ""))["members"]) == 3


async def test_a_standby_of_the_owner_looks_once_and_a_stopped_server_not_at_all(
    original: Member, stanza: Stanza, clock: Clock
) -> None:
    await original.start(stanza.command, standby())
    postgres = original.state.postgres
    original.state.postgres = replace(postgres, state=PgState.STOPPED)
    stanza.was_read()
    await clock.looks(original)
    assert not stanza.was_read()
    original.state.postgres = postgres
    for is_due in (True, False):
        await clock.looks(original, LATER_S)
        assert stanza.was_read() is is_due


async def test_an_unreadable_archive_is_retried_soon_only_by_the_primary(
    original: Member, stanza: Stanza, clock: Clock
) -> None:
    stanza.record.write_text('"')
    for role, is_due in ((primary(), True), (standby(), False)):
        await original.start(stanza.command, role)
        save_admission(
            original.config.state_dir, Admission(key=original.guard._key(original.config))
        )
        await original.start(stanza.command, role)
        await clock.looks(original)
        stanza.was_read()
        await clock.looks(original, SOON_S)
        assert (stanza.was_read(), original.archives) == (is_due, True)


async def test_a_copys_standby_archives_soon_after_the_claim_of_its_primary(
    original: Member, stanza: Stanza, clock: Clock, tmp_path: Path
) -> None:
    copy = original.restored_copy()
    second = Member(tmp_path / "second").create_data()
    second.dcs = copy.dcs
    await copy.start(stanza.command)
    await second.start(stanza.command, standby())
    await clock.looks(second)
    assert (second.archives, second.findings) == (False, [FOREIGN_ARCHIVE])
    await copy.guard.claim()
    await clock.looks(second, SOON_S)
    assert (second.archives, second.findings) == (True, [])


async def test_a_record_that_cannot_be_written_is_reported_until_it_is(
    original: Member, stanza: Stanza, clock: Clock
) -> None:
    stanza.record.write_text("")
    stanza.refusal.write_text("1")
    for findings in ([], [], [WORK_FAILING]):
        await clock.looks(original, SOON_S)
        assert (original.archives, original.findings) == (True, findings)
    stanza.refusal.unlink()
    await clock.looks(original, SOON_S)
    assert stanza.record.read_text() and not original.findings


async def test_a_directory_gets_its_record_soon_after_its_first_wal(
    original: Member, clock: Clock, tmp_path: Path
) -> None:
    directory = Directory(tmp_path / "archive")
    directory.record.parent.rmdir()
    await original.start(directory.command)
    await clock.looks(original)
    (directory.path / str(SYSTEM_ID)).mkdir()
    await clock.looks(original, SOON_S)
    assert directory.record.exists()


async def test_a_demoted_cluster_hands_its_archive_to_its_standby_cluster(
    original: Member, stanza: Stanza, clock: Clock, tmp_path: Path
) -> None:
    second = Member(tmp_path / "second").create_data()
    await second.start(stanza.command, standby_leader())
    await clock.looks(second)
    assert (second.archives, second.findings) == (True, [])
    await second.start(stanza.command)
    with refused("foreign_archive"):
        await second.begin_backup()
    assert second.archives, "a promoted standby cluster keeps archiving"
    await original.start(stanza.command, standby_leader())
    await clock.looks(original)
    await second.begin_backup()
    await original.start(stanza.command)
    with refused("foreign_archive"):
        await original.begin_backup()


async def test_a_standby_does_not_keep_the_verdict_from_before_its_clusters_promotion(
    original: Member, stanza: Stanza, clock: Clock, tmp_path: Path
) -> None:
    second = Member(tmp_path / "second").create_data()
    await second.start(stanza.command, with_register(standby(), is_standby_cluster=True))
    await clock.looks(second)
    await original.start(stanza.command, standby_leader())
    await clock.looks(original)
    with_register(second.state, is_standby_cluster=False)
    await clock.looks(second)
    assert not second.findings


async def test_a_repository_that_hangs_delays_no_start_and_releases_no_copy(
    original: Member, stanza: Stanza, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guard, "START_WAIT_S", 0.001)
    (stanza.path / "hangs").touch()
    copy = original.restored_copy()
    try:
        await copy.start(stanza.command)
        await eventually("pgBackRest runs", (stanza.path / "hanging").exists)
        first = copy.guard._first_check
        await copy.reload(stanza.command)
        assert not copy.archives and copy.guard._first_check is first
    finally:
        (stanza.path / "hangs").unlink()
    assert first is not None and await first


async def test_a_restores_statement_counts_from_the_next_start_of_postgresql(
    original: Member, stanza: Stanza
) -> None:
    copy = original.restored_copy()
    await copy.start(stanza.command)
    for admission, archives in ((Admission(), False), (Admission(original_is_gone=True), True)):
        save_admission(copy.config.state_dir, admission)
        await copy.reload(stanza.command)
        assert copy.archives is archives


async def test_a_reload_does_not_read_the_archive_again_unless_the_data_has_changed(
    original: Member, stanza: Stanza
) -> None:
    copy = original.restored_copy()
    await copy.start(stanza.command)
    stanza.was_read()
    for member in (original, copy):
        await member.reload(stanza.command)
    assert not stanza.was_read()
    (copy.place / "data/global/pg_control").write_bytes(bytes([7]) * 8)
    await copy.reload(stanza.command)
    assert stanza.was_read()


async def test_a_member_of_an_older_release_keeps_archiving(
    original: Member, stanza: Stanza
) -> None:
    original.dcs, original.address = MemoryDcs(), "elsewhere"
    (original.config.state_dir / "archive-admission.json").unlink()
    await original.start(stanza.command)
    assert original.archives


async def test_other_archivers_are_left_alone(original: Member, clock: Clock) -> None:
    copy = original.restored_copy()
    await copy.start("cp %p /archive")
    await clock.looks(copy)
    assert (copy.archives, copy.findings) == (True, [])
    with pytest.raises(Refused):
        await copy.begin_backup()


async def test_without_archive_mode_nothing_is_recorded_or_reported(
    original: Member, stanza: Stanza, clock: Clock
) -> None:
    copy = original.restored_copy()
    await copy.start(stanza.command, archive_mode="off")
    await clock.looks(copy)
    assert (copy.archives, copy.findings) == (False, [])
    stanza.record.write_text("")
    await original.start(stanza.command, archive_mode="off")
    await clock.looks(original)
    assert not stanza.record.read_text()


async def test_the_owner_backs_up_beside_an_unreadable_record_but_a_copy_does_not(
    original: Member, stanza: Stanza
) -> None:
    stanza.record.write_text('"')
    await original.begin_backup()
    copy = original.restored_copy()
    await copy.start(stanza.command)
    with pytest.raises(Unavailable):
        await copy.begin_backup()


async def test_only_the_running_primary_takes_a_claim(
    original: Member, stanza: Stanza, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def claim(member: Member, started_at: str = "") -> None:
        monkeypatch.setattr(endpoints, "signed_route", lambda _, served: served)
        monkeypatch.setattr(endpoints, "Served", lambda _, handler: handler)
        [handler] = endpoints.routes(member.node, b"key", member.guard)
        answer = await handler(ClaimArchive(started_at=started_at or run_id(member.state)))
        assert answer.claimed

    copy = original.restored_copy()
    await copy.start(stanza.command, standby())
    with refused("not_primary"):
        await claim(copy)
    await copy.start(stanza.command)
    with refused("state_changed"):
        await claim(copy, "an earlier run")
    await claim(copy)
    assert copy.archives


async def test_only_a_copy_logs_the_foreign_archive_and_only_once(
    original: Member, stanza: Stanza, clock: Clock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    second = Member(tmp_path / "second").create_data()
    copy = original.restored_copy()
    for member, role, lines in (
        (original, None, 0),
        (second, standby_leader(), 0),
        (copy, None, 1),
    ):
        await member.start(stanza.command, role)
        for _ in range(2):
            await clock.looks(member, LATER_S)
        assert caplog.text.count("claim-archive") == lines


async def test_a_displaced_standby_keeps_looking_until_its_cluster_has_the_archive_again(
    original: Member, stanza: Stanza, clock: Clock
) -> None:
    own = stanza.record.read_text()
    copy = original.restored_copy()
    await copy.start(stanza.command)
    await copy.guard.claim()
    with refused("foreign_archive"):
        await original.begin_backup()
    await original.start(stanza.command, standby(N1))
    await clock.looks(original)
    assert (original.archives, original.findings) == (True, [FOREIGN_ARCHIVE])
    stanza.record.write_text(own)
    await clock.looks(original, SOON_S)
    assert not original.findings


async def test_a_damaged_file_does_not_make_a_running_owner_a_suspect(
    original: Member, stanza: Stanza
) -> None:
    file = original.config.state_dir / "archive-admission.json"
    stanza.was_read()
    for harm in (partial(file.write_text, "damaged"), file.unlink):
        harm()
        await original.reload(stanza.command)
    assert original.archives and not stanza.was_read()


async def test_a_stanza_is_upgraded_unless_it_was_last_seen_to_be_another_clusters(
    original: Member, stanza: Stanza, clock: Clock, tmp_path: Path
) -> None:
    def is_marked(member: Member) -> bool:
        admission = load_admission(member.config.state_dir)
        return admission is not None and bool(admission.foreign_key)

    before_upgrade = Stanza(tmp_path / "before the upgrade", SYSTEM_ID - 1)
    copy = original.restored_copy()
    await copy.start(stanza.command)
    await clock.looks(copy)
    assert is_marked(copy)
    for member in (original, copy):
        await member.start(before_upgrade.command)
        await clock.looks(member)
        assert not is_marked(member)


@pytest.mark.parametrize("is_admitted", [True, False])
async def test_a_new_agent_releases_the_wal_that_its_predecessor_may_have_held(
    original: Member, stanza: Stanza, clock: Clock, is_admitted: bool
) -> None:
    """It has taken a running server over, whose files it has not written."""
    if not is_admitted:
        save_admission(original.config.state_dir, Admission())
    calls: list[bool] = []

    async def hold_wal(holds: bool) -> None:
        calls.append(holds)

    server = SimpleNamespace(config=original.config, hold_wal=hold_wal)
    original.guard = guard.ArchiveGuard(original.node, cast(Any, server), original.guard._keys)
    for _ in range(2):
        await clock.looks(original, LATER_S)
    assert calls == ([] if is_admitted else [False])


async def test_a_former_primary_stops_reporting_the_record_that_it_could_not_write(
    original: Member, stanza: Stanza, clock: Clock
) -> None:
    stanza.record.write_text("")
    stanza.refusal.write_text("1")
    for _ in range(3):
        await clock.looks(original, SOON_S)
    assert original.findings == [WORK_FAILING]
    original.state.postgres = STANDBY
    await clock.looks(original)
    assert not original.findings


@pytest.mark.parametrize("has_own_directory", [False, True])
async def test_a_cloned_machine_does_not_take_its_originals_mount_point_for_a_new_archive(
    original: Member, clock: Clock, tmp_path: Path, has_own_directory: bool
) -> None:
    directories = [Directory(tmp_path / name) for name in ("archive", "own")]
    await original.start(directories[0].command)
    await clock.looks(original)
    for directory in directories:
        shutil.rmtree(directory.record.parent)
    clone = original.cloned_machine()
    await clone.start(directories[has_own_directory].command)
    assert clone.archives is has_own_directory


async def test_a_copy_stays_one_if_the_repository_fails_right_after_its_start(
    original: Member, stanza: Stanza, clock: Clock, tmp_path: Path
) -> None:
    copy = Member(tmp_path / "from pg_basebackup").create_data()
    await copy.start(stanza.command)
    stanza.record.write_text('"')
    for _ in ("this agent", "the next one"):
        await clock.looks(copy)
        assert (copy.archives, copy.findings) == (False, [FOREIGN_ARCHIVE])
        await copy.start(stanza.command)


async def test_a_claim_that_the_dcs_has_not_kept_is_no_success(
    original: Member, stanza: Stanza, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def lose(*_: object) -> None:
        pass

    copy = original.restored_copy()
    await copy.start(stanza.command)
    monkeypatch.setattr(ClusterKeys, "store", lose)
    with pytest.raises(Unavailable):
        await copy.guard.claim()


async def test_a_check_that_finds_nothing_new_writes_nothing(
    original: Member, stanza: Stanza, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def write(*_: object) -> None:
        raise AssertionError("the DCS was written")

    monkeypatch.setattr(original.dcs, "cas", write)
    stanza.refusal.write_text("1")
    file = original.config.state_dir / "archive-admission.json"
    inode = file.stat().st_ino
    stanza.was_read()
    await clock.looks(original)
    assert (stanza.path / "readings").read_text() == "\n"
    assert file.stat().st_ino == inode and not (stanza.path / "refused").exists()


async def test_a_damaged_claim_is_written_again_and_a_lost_race_is_an_error() -> None:
    keys = ClusterKeys(dcs=MemoryDcs(), namespace="/service", scope="demo")
    await keys.dcs.cas("/service/demo/pgregent-archive", 0, b"{")
    identity, claim = await keys.fetch()
    assert identity and claim == Claim()
    await keys.store(Claim(archive="mine"))
    assert await keys.fetch() == (identity, Claim(archive="mine"))
    stale = SimpleNamespace(read=MemoryDcs().read, cas=keys.dcs.cas)
    with pytest.raises(Unavailable):
        await replace(keys, dcs=stale).store(Claim())
