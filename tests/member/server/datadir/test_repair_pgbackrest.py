"""The real pgBackRest repairs a member in place, if its backup is of use."""

import os
from dataclasses import replace

import pytest

from pgregent.common.utilities.atomic_files import make_dir
from pgregent.member.server.datadir.repair import delta_restore, directory, steps
from pgregent.member.server.datadir.repair.backup_chooser import BackupChooser
from pgregent.member.server.datadir.replica_backup import NoUsableBackup
from pgregent.postgres.programs import tools
from tests.member.server.datadir.diverging import follows
from tests.postgres.pgbackrest.sites import BASEBACKUP, Site, with_stopped_standby
from tests.rigs.postgresql.members import Members, run, upstream
from tests.rigs.refusals import refused

pytestmark = pytest.mark.needs("pgbackrest")


@pytest.fixture
async def site(members: Members) -> Site:
    return await with_stopped_standby(members)


async def test_the_files_are_updated_where_this_member_has_them(site: Site) -> None:
    n1, n2, data = site.n1, site.n2, site.n2.config.data_dir
    link = await site.add_tablespace("cold")
    await run(n1, "ALTER TABLE public.t SET TABLESPACE cold")
    make_dir(site.root / "own", site.members.owner)
    (data / link).symlink_to(site.root / "own")
    os.lchown(data / link, data.stat().st_uid, data.stat().st_gid)
    await site.back_up()
    (data / "notes").write_text("mine")
    inode = (data / "base/1/1259").stat().st_ino
    elsewhere = ("--tablespace-map-all", f"{site.root}/elsewhere", "--db-include=template1")
    site.use(site.restore(*elsewhere), BASEBACKUP)
    await n2.begin_repair(upstream(n1))
    await n2.clone(upstream(n1))
    assert site.restored_by_pgbackrest()
    assert (data / "base/1/1259").stat().st_ino == inode
    assert (data / link).resolve() == site.root / "own" and not (site.root / "elsewhere").exists()
    assert [path.read_text() for path in data.parent.glob("data.before-repair-*/notes")] == ["mine"]
    await follows(site.members, n2, n1)

    lacking = await delta_restore.choose(n2.config, site.restore(), upstream(n1))
    assert f"={site.root}/cold/pgregent-copy-" in lacking.updating(site.root / "new").command[-1]


async def test_without_a_backup_all_is_copied_but_an_unreadable_repository_is_refused(
    site: Site,
) -> None:
    n1, n2 = site.n1, site.n2
    site.use(site.restore(keep_data=True))
    await n2.begin_repair(upstream(n1))
    assert not directory.read_record(n2.config).can_update
    directory.put_back(n2.config)
    (site.root / "repository").chmod(0)
    with refused("", "could not read its repository", "--from-leader"):
        await n2.begin_repair(upstream(n1))
    (site.root / "repository").chmod(0o700)
    site.use()
    (site.root / "repository/backup").rename(site.root / "not mounted")
    with refused("", "could not read its repository", "--from-leader"):
        await n2.begin_repair(upstream(n1))
    (site.root / "not mounted").rename(site.root / "repository/backup")
    await n2.begin_repair(upstream(n1))
    await site.back_up()
    await n2.clone(upstream(n1))
    assert not site.restored_by_pgbackrest(), "the backup has not been checked"


@pytest.mark.parametrize("is_short", [True, False], ids=["short", "long"])
@pytest.mark.parametrize("lacking", ["repository", "repository/backup/main/*F/bundle"])
async def test_the_old_files_are_kept_only_for_a_short_fault_of_the_repository(
    site: Site, monkeypatch: pytest.MonkeyPatch, lacking: str, is_short: bool
) -> None:
    n1, n2 = site.n1, site.n2
    monkeypatch.setattr(steps, "REPOSITORY_ATTEMPTS", steps.UPDATE_RETRIES)
    await site.back_up()
    (n2.config.data_dir / "base/1/1259").unlink()
    await n2.begin_repair(upstream(n1))
    [unreadable] = site.root.glob(lacking)
    unreadable.chmod(0)
    for _ in range(steps.UPDATE_RETRIES):
        with refused(""):
            await n2.clone(upstream(n1))
    if is_short:
        unreadable.chmod(0o700)
    await n2.clone(upstream(n1))
    assert site.restored_by_pgbackrest() is is_short


async def test_a_restore_that_stalls_counts_as_a_failed_attempt(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    n1, n2 = site.n1, site.n2
    monkeypatch.setattr(steps, "UPDATE_RETRIES", 1)
    await site.back_up()
    make_dir(site.root / "stalling", site.members.owner)
    (program := site.root / "stalling/pgbackrest").write_text(
        '#!/bin/sh\ncase "$*" in *--delta*) exec sleep 600;; esac\nexec pgbackrest "$@"\n'
    )
    program.chmod(0o755)
    method = site.restore()
    site.use(replace(method, command=(str(program), *method.command[1:])), BASEBACKUP)
    repair = steps.Repair(lambda *_: None)
    await repair.begin(n2.config, upstream(n1), basebackup=False, may_be_only_copy=False)
    monkeypatch.setattr(tools, "IDLE_TIMEOUT_S", 0.5)
    with refused("", "does not respond"):
        await repair.resume(n2.config, upstream(n1), basebackup=False)
    assert (directory.path(n2.config) / "base").exists()
    for_clone = await repair.resume(n2.config, upstream(n1), basebackup=False)
    assert for_clone is not None and for_clone.cloning.replica_methods == (BASEBACKUP,)


async def test_only_the_first_attempt_uses_the_backup_that_was_chosen_in_advance(
    site: Site,
) -> None:
    chooser, asked = BackupChooser(), (site.n2.config, site.restore(), upstream(site.n1))
    await site.back_up()
    await chooser.choose_in_advance(*asked)
    (site.root / "repository").chmod(0)
    await chooser.choose(*asked)
    with refused("", "could not read its repository"):
        await chooser.choose(*asked)


async def test_a_backup_needs_all_tablespaces_and_room_for_its_wal(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def prepare() -> None:
        await delta_restore.choose(site.n2.config, site.restore(), upstream(site.n1))

    await site.back_up()
    await site.add_tablespace("later")
    with pytest.raises(NoUsableBackup, match="later is newer"):
        await prepare()
    await site.back_up()
    await prepare()
    monkeypatch.setattr(delta_restore, "_room_for_wal", lambda _: 0)
    with pytest.raises(NoUsableBackup, match="do not fit"):
        await prepare()
