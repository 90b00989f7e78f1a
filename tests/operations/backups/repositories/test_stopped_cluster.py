"""The real pgBackRest works on a stopped cluster that has only its control file."""

import fcntl
import os
import shutil
import struct
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import Owner, make_dir, set_owner
from pgregent.common.utilities.failure_log import warn_once
from pgregent.member.server.archive.admission import Admission, save_admission
from pgregent.member.server.archive.stanza_upgrade import upgrade_stanza
from pgregent.operations.backups.decisions.ownership import OwnerRecord
from pgregent.operations.backups.repositories import owner_records
from pgregent.operations.backups.repositories.stanza_backups import StanzaBackups, _with_system_id
from pgregent.postgres.pgbackrest import calls as pgbackrest
from pgregent.postgres.pgbackrest import mounts
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, Stanza
from pgregent.postgres.pgbackrest.programs import run
from pgregent.postgres.pgbackrest.stanza import read_stanza, require_call
from pgregent.postgres.wal.control_file import read_system_id
from pgregent.postgres.wal.intact_records import crc32c
from tests.operations.backups.restore.files import member_in, write
from tests.postgres.pgbackrest.programs_helpers import BACKUP
from tests.rigs.postgresql import pg
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.needs("pgbackrest")
HISTORY = "00000002.history"


class Site:
    """A member, and a repository that only the stanza's section names."""

    def __init__(self, root: Path, owner: Owner | None = None) -> None:
        self.root = root
        self.repository = root / "repository"
        self.command = f"pgbackrest --config={root}/conf --stanza=main archive-push %p"
        self.config = member_in(root, owner=owner, parameters={"archive_command": self.command})
        self.call = require_call(self.config)
        self.configure()
        warn_once.cache_clear()

    def configure(self, lines: str = "") -> None:
        (self.root / "conf").write_text(
            f"[global]\nlock-path={self.root}/lock\nlog-level-file=off\n{lines}\n"
            f"[main]\nrepo1-path={self.repository}\npg1-path={self.config.data_dir}\n"
        )

    def become_another_cluster(self) -> None:
        control = self.config.data_dir / "global/pg_control"
        control.write_bytes(_with_system_id(control.read_bytes(), BACKUP.system_id) or b"")

    async def run(self, *words: str | Path) -> None:
        await run(self.config, ["env", *self.call.words, *words], "pgBackRest failed")

    async def back_up(self, *, may_resume: bool = False) -> ListedBackup:
        offline = Call(self.config, [*self.call.words, "--no-online"])
        await offline.backup(1, "full", lambda _: None, may_resume=may_resume)
        return (await read_stanza(self.config)).listed[-1]


@pytest.fixture
def site(bin_dir: Path) -> Iterator[Site]:
    programs, template, owner = pg.template_of(bin_dir)
    with pg.folder(owner) as root:
        made = Site(root, owner)
        made.config = replace(made.config, bin_dir=programs)
        for folder in ("global", "pg_wal", "pg_tblspc"):
            (made.config.data_dir / folder).mkdir(parents=True)
        for name in ("PG_VERSION", "global/pg_control"):
            shutil.copy(template / name, made.config.data_dir / name)
        write(root, {HISTORY: "1\t0/3000000\tno recovery target\n"})
        for path in root.rglob("*"):
            set_owner(path, owner)
        yield made


@pytest.fixture
async def created(site: Site) -> Site:
    await Call(site.config, [*site.call.words, "--no-online"]).create_stanza()
    return site


async def test_a_stanza_is_not_created_again_where_one_was_seen(tmp_path: Path) -> None:
    site, stanza = Site(tmp_path), Stanza(name="main", repositories=())
    await mounts.require_new(site.config, stanza)
    await mounts.remember_directory(site.config, stanza)
    [file] = site.config.state_dir.iterdir()
    inode = file.stat().st_ino
    mounts.add_directories(site.config, ["", f"{site.repository}/backup/main"])
    assert file.stat().st_ino == inode
    mounts.add_directories(site.config, ["/of/a/peer"])
    assert "/of/a/peer" in mounts.seen_directories(site.config)
    with refused("", site.repository):
        await mounts.require_new(site.config, stanza)
    await mounts.require_new(site.config, replace(stanza, name="other"))
    file.write_text("[")
    with refused("", file):
        await mounts.require_new(site.config, replace(stanza, name="other"))


async def test_no_directory_is_remembered_for_an_object_store_or_a_broken_file(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    site, stanza = Site(tmp_path), Stanza(name="main", repositories=())
    with refused("", "shows no value"):
        await site.call.option("repo-s3-bucket")
    site.configure("repo1-type=s3")  # `help` reads only the configuration.
    await mounts.remember_directory(site.config, stanza)
    assert not caplog.text
    site.config = replace(site.config, parameters={})
    await mounts.remember_directory(site.config, stanza)
    assert mounts.seen_directories(site.config) == [] and "could not save" in caplog.text


async def test_a_failure_names_what_was_attempted(tmp_path: Path) -> None:
    site = Site(tmp_path)
    site.configure("is no setting")
    with refused("", "`pgbackrest info` failed"):
        await site.call.info()
    with refused("", "could not create the stanza"):
        await site.call.create_stanza()


async def test_the_repository_is_listed_with_the_stanzas_options(tmp_path: Path) -> None:
    """The newest pgBackRest does not document --stanza for repo-ls, but sudo drops variables."""
    site = Site(tmp_path)
    program = shutil.which("pgbackrest")
    script = f'#!/bin/sh\necho "$*" > {tmp_path}/arguments\nexec {program} "$@"\n'
    write(tmp_path, {"repository/folder/file": "", "pgbackrest": script})
    (tmp_path / "pgbackrest").chmod(0o755)
    words = [f"{tmp_path}/pgbackrest", f"--config={tmp_path}/conf", "--stanza=other"]
    words = pgbackrest.with_stanza(words, "main")
    for before in ([], ["env", "-i"]):
        call = Call(site.config, [*before, *words])
        assert await call.entries(1, "folder", timeout=LIMIT_S) == ["file"]
        assert ("--stanza" in (tmp_path / "arguments").read_text()) is bool(before)
    assert "--stanza=main" in Call(site.config, words).restore_command()


async def test_only_an_archive_push_leads_to_further_commands(tmp_path: Path) -> None:
    site = Site(tmp_path)
    assert pgbackrest.is_archive_push(site.command)
    for command in ("cp %p /wal", site.command.replace("push", "get"), f"{site.command} || true"):
        assert not pgbackrest.is_archive_push(command)
        assert not pgbackrest.support_check_argv(command, data_dir=tmp_path, work_dir=tmp_path)
        await upgrade_stanza(site.config, command)


def test_the_support_of_a_cluster_is_checked_outside_its_repository(site: Site) -> None:
    data_dir = site.config.data_dir
    for number, is_supported in enumerate((True, False)):
        (work := site.root / str(number)).mkdir()
        argv = pgbackrest.support_check_argv(
            f"env A=b {site.command}", data_dir=data_dir, work_dir=work
        )
        ended = subprocess.run(argv, check=False, capture_output=True)
        assert (ended.returncode == 0, (work / "repo").exists()) == (is_supported, is_supported)
        (data_dir / "global/pg_control").write_bytes(bytes(8192))
    assert not site.repository.exists()


async def test_only_its_owner_upgrades_a_stanza_and_the_former_wal_stays_apart(
    created: Site,
) -> None:
    config = created.config
    segment = "000000010000000000000003"
    archive = created.repository / f"archive/main/{config.major}-1"
    write(archive, {f"{segment[:16]}/{segment}-{'a' * 40}": ""})
    created.become_another_cluster()
    command = f"{created.command} --pg1-socket-path=%p"

    save_admission(config.state_dir, Admission(foreign_key="seen"))
    with refused("foreign_archive"):
        await upgrade_stanza(config, command)
    assert (await read_stanza(config)).system_id != "22"
    save_admission(config.state_dir, Admission())
    await upgrade_stanza(config, command)
    stanza = await read_stanza(config)
    assert stanza.system_id == "22"
    (config.state_dir / "archive-admission.json").unlink()
    await upgrade_stanza(config, command)

    source = StanzaBackups(config, created.root, created.call)
    former = replace(BACKUP, system_id=int(stanza.clusters[0].system_id))
    await created.back_up()
    await source.backups()
    assert segment not in await source.archived(BACKUP)
    assert segment in await source.archived(former)


@pytest.mark.parametrize("data", ["of another cluster", "of another version"])
async def test_wal_is_fetched_whatever_data_the_member_has(created: Site, data: str) -> None:
    config, root = created.config, created.root
    await created.run("archive-push", root / HISTORY)
    history = await created.call.history(1, f"archive/main/{config.major}-1/{HISTORY}")
    assert history == (root / HISTORY).read_bytes()
    control = config.data_dir / "global/pg_control"
    backup = replace(BACKUP, system_id=read_system_id(control), major=config.major)
    source = StanzaBackups(config, root, created.call)
    if data == "of another version":
        write(config.data_dir, {"PG_VERSION": "13\n"})
        control.write_bytes(bytes(288) + struct.pack("=I", crc32c(bytes(288))))
    else:
        created.become_another_cluster()
        source = StanzaBackups(replace(config, bin_dir=root / "no initdb"), root, created.call)
    umask = os.umask(0o077)
    try:
        for name in ("first", "second"):
            await source.fetch(backup, HISTORY, root / name)
            assert (root / name).read_bytes() == history
    finally:
        os.umask(umask)


async def test_the_owner_is_recorded_unless_a_backup_runs(created: Site) -> None:
    config = created.config
    await created.back_up()
    [archive] = await owner_records.read_archives(config, "")
    record = OwnerRecord(scope="demo", system_id="22", identity="mine", members=())
    with ExitStack() as held:
        for name in ("main-backup.lock", "main-backup-1.lock"):  # It depends on the version.
            lock = held.enter_context((created.root / "lock" / name).open("w"))
            set_owner(Path(lock.name), config.owner)
            fcntl.flock(lock, fcntl.LOCK_EX)
        assert not await owner_records.write_owner(config, archive, record)
    assert await owner_records.write_owner(config, archive, record)
    assert [one.record for one in await owner_records.read_archives(config, "")] == [record]


async def test_an_aborted_backup_is_resumed_only_on_request(created: Site) -> None:
    label = (await created.back_up()).stored.label
    for may_resume in (True, False):
        (created.repository / "backup/main" / label / "backup.manifest").unlink()
        backup = await created.back_up(may_resume=may_resume)
        assert (backup.stored.label == label) is may_resume


async def test_a_restore_ignores_the_members_tablespaces_and_logs_warnings(
    created: Site, caplog: pytest.LogCaptureFixture
) -> None:
    backup = await created.back_up()
    created.configure("tablespace-map=cold=/mnt/cold\nprocess_max=2")
    make_dir(place := created.root / "restored", created.config.owner)
    await created.call.restore(backup, backup.stored.timeline, place, {}, scratch=created.root)
    assert (place / "PG_VERSION").exists() and "process_max" in caplog.text
