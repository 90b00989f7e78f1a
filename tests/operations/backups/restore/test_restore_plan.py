"""The plan of a restore names the backup, the timeline and the LSN that give the commits which were
asked for, or is refused. The archives are written by hand."""

import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.route import Backup
from pgregent.operations.backups.decisions.target import LsnTarget, format_time
from pgregent.operations.backups.repositories.base_backups import BaseBackups
from pgregent.operations.backups.repositories.repository import DamagedBackup
from pgregent.operations.backups.restore import prepare
from pgregent.operations.backups.restore.messages import RestorePlan
from pgregent.operations.backups.restore.plan import plan
from pgregent.operations.backups.restore.request import RestoreRequest
from tests.operations.backups.decisions.facts import minute
from tests.operations.backups.restore.files import link, write
from tests.operations.backups.restore.written_wal import MAJOR, SIZE, Wal
from tests.rigs.refusals import refused

pytestmark = pytest.mark.postgresql(MAJOR)


def time(at: float) -> str:
    return format_time(minute(at))


async def planned(config: ServerConfig, copy_dir: Path | None = None, **given: Any) -> RestorePlan:
    root = config.data_dir.parent
    request = RestoreRequest(backups=(f"{root}/backups",), archive=f"{root}/archive", **given)
    made = await plan(config, request, copy_dir=copy_dir)
    # The embedded pg_verifybackup does not work.
    return replace(made, warnings=tuple(w for w in made.warnings if "pg_verifybackup" not in w))


def archiving(config: ServerConfig) -> ServerConfig:
    """Return the member with a command that may write to the archive that is restored."""
    return replace(config, parameters={"archive_mode": "on", "archive_command": "my-script %p"})


def route(made: RestorePlan) -> tuple[str, int, Any]:
    return Path(made.backup).name, made.timeline, made.target


def before(lsn: int) -> dict[str, str]:
    return LsnTarget(lsn).parameters()


def including(lsn: int) -> dict[str, str]:
    return LsnTarget(lsn, inclusive=True).parameters()


def assert_warns(made: RestorePlan, *named: object) -> None:
    """The plan has one warning for each of `named`."""
    assert len(made.warnings) == len(named), made.warnings
    assert all(any(str(one) in text for text in made.warnings) for one in named), made.warnings


async def test_without_a_target_the_newest_backup_is_recovered_to_the_end(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("old", 1)
    wal.back_up("new", 2)
    wal.archive_all()
    assert (await planned(installed)).last_archived_commit == ""
    wal.commit(3)
    wal.archive_all()
    made = await planned(installed)
    assert (route(made), made.warnings) == (("new", 1, {}), ())
    assert (made.system_id, made.backup_time, made.last_archived_commit) == ("1", time(2), time(3))
    assert route(await planned(installed, label="old")) == ("old", 1, {})


async def test_a_time_stops_directly_after_the_last_commit_up_to_it(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.commit(0)
    end = wal.back_up("only", 1)
    wal.switch()
    second = wal.commit(2)
    wal.commit(4)
    wal.archive_all()
    assert (await planned(installed, time=time(1.5))).target == before(end)
    made = await planned(installed, time=time(2))
    assert (made.target, made.warnings) == (before(second + 1), ())
    with refused("", time(4)):
        await planned(installed, time=time(4))


async def test_a_time_is_refused_if_the_archive_has_no_commit(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("only", 1)
    wal.archive_all()
    with refused("", "--timeline 1"):
        await planned(installed, time=time(2), timeline=1)


async def test_a_backup_that_contains_a_commit_after_the_time_is_not_used(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("old", 1)
    wanted = wal.commit(2)
    wal.back_up("new", 3, start=wal.commit(5))
    wal.commit(6)
    wal.archive_all()
    assert route(await planned(installed, time=time(4))) == ("old", 1, before(wanted + 1))
    assert route(await planned(installed, time=time(5)))[0] == "new"
    with refused("", "new"):
        await planned(installed, time=time(4), label="new")


async def test_an_lsn_must_be_between_a_backup_and_the_end_of_the_archive(
    installed: ServerConfig, wal: Wal
) -> None:
    end = wal.back_up("only", 1)
    wal.archive_all()
    assert (await planned(installed, lsn=str(end))).target == before(end)
    assert (await planned(installed, lsn=str(wal.end))).target == {}
    for lsn in (end - 1, wal.end + 1):
        with refused(""):
            await planned(installed, lsn=str(lsn))


async def test_a_backup_whose_end_is_not_archived_is_refused(
    installed: ServerConfig, wal: Wal
) -> None:
    start = wal.commit(0)
    wal.archive_all()
    wal.back_up("unfinished", 1, start=start)
    with refused("", "unfinished"):
        await planned(installed)


async def test_a_gap_is_refused_before_the_target_and_a_warning_after_it(
    installed: ServerConfig, wal: Wal
) -> None:
    end = wal.back_up("only", 1)
    for at in (2, 3, 4):
        wal.commit(at)
        wal.archive_all()
    wal.path(2).unlink()
    for target in ({}, {"time": time(3)}, {"lsn": str(3 * SIZE)}):
        with refused("", wal.path(2).name):
            await planned(installed, **target)
    assert_warns(await planned(installed, lsn=str(end)), wal.path(2).name)
    assert_warns(await planned(installed, lsn=str(2 * SIZE)))


async def test_the_backups_of_another_cluster_are_used_only_without_own_ones(
    installed: ServerConfig, wal: Wal
) -> None:
    other = Wal(wal.root, system_id=2)
    wal.back_up("own", 1)
    other.filler()
    other.back_up("other", 2)
    for one in (wal, other):
        one.archive_all()
    assert route(await planned(installed))[0] == "other"
    wal.follow(installed.data_dir)
    made = await planned(installed)
    assert route(made)[0] == "own"
    assert_warns(made, "backups/other")


async def test_a_backup_of_a_major_version_that_is_not_installed_is_refused(
    installed: ServerConfig, place: Path
) -> None:
    wal = Wal(place, major=MAJOR - 1)
    wal.back_up("only", 1)
    wal.archive_all()
    with refused("wrong_major_version"):
        await planned(installed)


# --- damaged backups ---------------------------------------------------------------------------


async def test_an_unreadable_backup_is_passed_over_with_a_warning(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("old", 1)
    wal.back_up("new", 2)
    wal.archive_all()
    new = write(wal.root / "backups/new", {"base.tar": "damaged", "16384.tar": ""})
    made = await planned(installed)
    assert (route(made)[0], list(made.damaged)) == ("old", [str(new)])
    assert_warns(made, new)


async def test_damaged_pages_are_a_warning(
    installed: ServerConfig, wal: Wal, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed = BaseBackups.backups

    async def as_pgbackrest_reports_it(repository: BaseBackups) -> Sequence[Backup]:
        return [replace(backup, has_damaged_pages=True) for backup in await listed(repository)]

    monkeypatch.setattr(BaseBackups, "backups", as_pgbackrest_reports_it)
    wal.back_up("only", 1)
    wal.archive_all()
    assert_warns(await planned(installed), "backups/only")


@pytest.mark.parametrize("has_gap", [False, True])
async def test_if_no_older_backup_helps_the_error_names_each_damaged_one_once(
    installed: ServerConfig, wal: Wal, has_gap: bool
) -> None:
    wal.back_up("old", 1)
    wal.switch()
    wal.switch()
    wal.back_up("new", 2)
    wal.archive_all()
    if has_gap:
        wal.path(2).unlink()
    tried: list[str] = []
    reports: list[str] = []

    async def attempt(made: RestorePlan) -> None:
        assert made.backup not in tried
        tried.append(made.backup)
        raise DamagedBackup(made.backup, "a file is missing")

    first = await planned(installed)
    with pytest.raises(Refused) as caught:
        await prepare.with_intact_backup(installed, first, attempt, reports.append)
    assert (caught.value.code, len(reports)) == ("damaged_backup", 1 if has_gap else 2)
    assert [str(caught.value).count(report) for report in reports] == [1] * len(tried)
    assert (wal.path(2).name in str(caught.value)) == has_gap


async def test_a_backup_that_has_expired_since_the_plan_is_refused(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("old", 1)
    wal.back_up("new", 2)
    wal.archive_all()
    made = await planned(installed, label="old")
    shutil.rmtree(made.backup)
    with refused("", made.backup):
        await prepare.prepare(installed, made, 0, print)


# --- timelines ---------------------------------------------------------------------------------


async def test_a_failover_is_followed_and_its_missing_wal_is_a_warning(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("only", 1)
    wal.switch()
    wal.commit(2)
    new = wal.fork(2)
    wal.archive(partial=True)
    new.archive()
    assert_warns(await planned(installed), "timeline 2")
    new.commit(3)
    new.archive_all()
    made = await planned(installed)
    assert (route(made), made.last_archived_commit, made.warnings) == (("only", 2, {}), time(3), ())


async def test_a_target_on_a_timeline_that_a_restore_has_abandoned_is_reached(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("old", 1)
    early = wal.restore_point("early")
    wal.switch()
    wal.back_up("new", 2)
    restored = wal.fork(12, restored_at=10)
    third = wal.commit(3)
    abandoned = wal.restore_point("abandoned")
    wal.commit(4)
    restored.commit(11)
    for one in (wal, restored):
        one.archive_all()
    restored.follow(installed.data_dir)

    made = await planned(installed, time=time(3))
    assert route(made) == ("new", 1, before(third + 1))
    assert_warns(made, "12")
    made = await planned(installed, time=time(5))
    assert route(made) == ("new", 1, {})
    assert_warns(made, "12", time(4))
    assert route(await planned(installed, name="early")) == ("old", 12, including(early))
    assert route(await planned(installed, name="abandoned")) == ("new", 1, including(abandoned))
    with refused("", "abandoned"):
        await planned(installed, name="abandoned", timeline=12)


@pytest.mark.parametrize("noted", [None, 5])
@pytest.mark.parametrize("went_on", [False, True])
async def test_new_hosts_refuse_to_choose_between_two_timelines_that_were_written_together(
    installed: ServerConfig, wal: Wal, noted: int | None, went_on: bool
) -> None:
    """Without the note of a restore, a timeline is taken to begin with its first commit."""
    wal.back_up("only", 1)
    wal.commit(2)
    other = wal.fork(2, restored_at=noted)
    other.commit(7 if noted else 5)
    wal.commit(6 if went_on else 4)
    for one in (wal, other):
        one.archive_all()
    if went_on:
        with refused("foreign_timeline"):
            await planned(installed)
        assert (await planned(installed, timeline=1)).last_archived_commit == time(6)
        assert_warns(await planned(installed, timeline=2))
    else:
        assert_warns(await planned(installed), "--timeline 1")


async def test_a_promoted_copy_without_commits_does_not_hide_those_of_the_cluster(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("only", 1)
    wal.commit(2)
    other = wal.fork(2)
    wal.commit(3)
    for one in (wal, other):
        one.archive_all()
    with refused("foreign_timeline"):
        await planned(installed)
    other.follow(installed.data_dir)  # So it is no copy: a failover has lost a commit.
    assert_warns(await planned(archiving(installed)))


async def test_a_timeline_that_the_member_has_left_aside_is_judged_as_on_new_hosts(
    installed: ServerConfig, wal: Wal
) -> None:
    wal.back_up("only", 1)
    wal.commit(2)
    other, own = wal.fork(2), wal.fork(3)
    wal.commit(3)
    for one in (wal, other):
        one.archive_all()
    own.follow(installed.data_dir)
    with refused("foreign_timeline"):
        await planned(installed)


# --- disks -------------------------------------------------------------------------------------


async def test_a_later_tablespace_is_not_replayed_over_the_members_files(
    installed: ServerConfig, wal: Wal
) -> None:
    used = write(wal.root / "used", {f"PG_{MAJOR}_1/5/1": "rows"})
    link(installed.data_dir / "pg_tblspc/20000", used)
    wal.create_tablespace(used)
    wal.back_up("old", 1)
    wal.commit(2)
    wal.create_tablespace(wal.root / "empty")
    created = wal.create_tablespace(used)
    wal.back_up("during", 3, start=created)
    wal.commit(4)
    wal.archive_all()
    for options in ({}, {"label": "old", "lsn": str(created + 1)}):
        with refused("tablespace_in_use", used, format_lsn(created)):
            await planned(installed, **options)
    assert await planned(installed, lsn=str(created))
    assert await planned(installed, time=time(2))
    assert await planned(installed, wal.root / "copy")


async def test_the_plan_says_where_a_tablespace_goes_without_searching_for_later_ones(
    installed: ServerConfig, wal: Wal
) -> None:
    """That search reads all WAL. It is needless if the backup has the member's tablespaces."""
    wal.back_up("only", 1)
    wal.switch()
    wal.switch()
    wal.commit(2)
    wal.archive_all()
    wal.path(2).write_bytes(b"")
    link(wal.root / "backups/only/pg_tblspc/16384", wal.root / "in the backup")
    link(installed.data_dir / "pg_tblspc/16384", wal.root / "disk")
    link(installed.data_dir / "pg_wal", wal.root / "wal")
    assert_warns(await planned(installed), wal.root / "disk")


async def test_a_restore_and_a_copy_need_room_on_their_own_disks(
    installed: ServerConfig, wal: Wal, monkeypatch: pytest.MonkeyPatch
) -> None:
    wal.back_up("only", 1)
    wal.archive_all()
    (disk := wal.root / "disk").mkdir()
    full = shutil.disk_usage(disk)._replace(free=0)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: full)
    with refused("no_space", wal.root):
        await planned(installed)
    monkeypatch.setattr("os.path.ismount", lambda _: True)  # A copy renames nothing.
    with refused("no_space", disk):
        await planned(installed, disk / "copy")
