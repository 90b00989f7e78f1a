"""Each call of the real pgBackRest, on a server without an agent."""

import shutil
from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.utilities.atomic_files import make_dir
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.backups.repositories.repository import DamagedBackup
from pgregent.operations.backups.repositories.stanza_backups import StanzaBackups
from pgregent.postgres.pgbackrest import completeness
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.completeness import Files, RepeatedChecks, check_files
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, Stanza
from pgregent.postgres.pgbackrest.stanza import read_own_stanza, read_stanza, require_call
from tests.postgres.pgbackrest.sites import Site
from tests.rigs.postgresql.members import Members, run
from tests.rigs.refusals import refused

pytestmark = pytest.mark.needs("pgbackrest")
LIMIT_S = 60.0


class Repository:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.config = site.n1.config
        self.call: Call = require_call(self.config)
        self.backups = site.root / "repository/backup/main"

    def configure(self, lines: str) -> None:
        file = self.site.root / "pgbackrest.conf"
        file.write_text(f"{file.read_text()}{lines}\n")

    async def stanza(self) -> Stanza:
        return await read_stanza(self.config)

    async def back_up(self, kind: str) -> ListedBackup:
        await self.call.backup(1, kind, lambda _: None, may_resume=False)
        return (await self.stanza()).listed[-1]


@pytest.fixture
async def repository(members: Members) -> Repository:
    site = Site(members)
    await site.start()
    return Repository(site)


async def test_missing_files_are_found_and_spoil_the_backups_that_need_them(
    repository: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    call = repository.call
    full = await repository.back_up("full")
    diff = await repository.back_up("diff")
    assert diff.references == (full.stored.label,)
    source = StanzaBackups(repository.config, repository.site.root, call)
    first, second = await source.backups()
    assert not await source.tablespaces(second)

    stanza = await repository.stanza()

    async def files_of(backup: ListedBackup, check: Any = check_files) -> Files:
        return (await check(call, stanza, [backup]))[backup.stored.label]

    regular, slow = RepeatedChecks(), RepeatedChecks()
    monkeypatch.setattr(completeness, "_CHEAP_S", LIMIT_S)
    assert await files_of(diff, regular.check) is Files.COMPLETE
    with monkeypatch.context() as patch:
        patch.setattr(completeness, "_CHEAP_S", 0.0)
        patch.setattr(completeness, "_PAUSE_FACTOR", 10**6)
        assert await files_of(diff, slow.check) is Files.COMPLETE
    next(repository.backups.glob(f"{diff.stored.label}/pg_data/backup_label*")).unlink()
    assert await files_of(diff, regular.check) is Files.INCOMPLETE
    assert await files_of(diff, slow.check) is Files.COMPLETE
    assert not slow.was_incomplete(diff) and not slow.was_incomplete(full)
    with monkeypatch.context() as patch:
        patch.setattr(completeness, "_FEW", 0)
        at_once = await check_files(call, stanza, [full, diff])
    assert at_once == {full.stored.label: Files.COMPLETE, diff.stored.label: Files.INCOMPLETE}
    for kept, is_known in ((diff, True), (full, False)):
        regular.keep_only([kept])
        assert regular.was_incomplete(diff) is is_known
    assert not await source.tablespaces(first)

    (repository.backups / full.stored.label / "bundle/1").unlink()
    assert await files_of(full) is Files.INCOMPLETE
    with pytest.raises(DamagedBackup, match=f"files of {full.stored.label} "):
        await source.tablespaces(second)
    shutil.rmtree(repository.backups / full.stored.label)
    assert await files_of(full) is Files.GONE


async def test_a_backup_reports_its_progress_and_retention_and_expires_nothing(
    repository: Repository, caplog: pytest.LogCaptureFixture
) -> None:
    call = repository.call
    warn_once.cache_clear()
    percentages: list[int] = []
    assert "full" not in await call.backup(1, "full", percentages.append, may_resume=True)
    assert percentages == sorted(percentages) and percentages[-1] == 100
    assert "repo1-retention-full" in caplog.text

    repository.configure("[main:backup]\nrepo1-retention-full=1")
    repository.configure("[main:expire]\nrepo1-retention-full=9")
    retention = await call.backup(1, "full", lambda _: None, may_resume=False)
    assert retention["full"] == "1" and len((await repository.stanza()).listed) == 2
    await call.expire(1, {})
    assert len((await repository.stanza()).listed) == 2
    await call.expire(1, retention)
    assert len((await repository.stanza()).listed) == 1

    assert await call.expires_automatically()
    repository.configure("[global:backup]\nexpire-auto=n")
    assert not await call.expires_automatically()
    await repository.site.n1.stop(False)
    with pytest.raises(Unavailable, match="unable to find primary") as failure:
        await repository.back_up("full")
    assert "INFO" not in failure.value.reason


async def test_the_archive_and_a_backup_are_read_despite_a_warning(repository: Repository) -> None:
    site, call, config = repository.site, repository.call, repository.config
    link = await site.add_tablespace("cold")
    await run(site.n1, "ALTER TABLE public.t SET TABLESPACE cold")
    backup = await repository.back_up("full")
    repository.configure("process_max=2")
    stanza = await repository.stanza()
    assert [True for warning in stanza.warnings if "process_max" in warning] == [True]
    assert stanza.clusters[0].first_timeline == 1 and backup.wal is not None
    with refused("", "another cluster"):
        await read_own_stanza(config, "1")

    segment = backup.wal.start_segment
    assert segment in await call.archived("main", stanza.clusters)
    assert segment in await call.archived_in(1, [f"archive/main/15-1/{segment[:16]}"])
    assert await call.entries(1, "archive/main/15-1", timeout=LIMIT_S) == [segment[:16]]
    assert await call.option("repo-path") == str(site.root / "repository")
    assert await call.read_file(1, "absent", timeout=LIMIT_S) is None
    with pytest.raises(Refused):
        await call.read_file(2, "absent", timeout=LIMIT_S)
    assert await call.annotate_owner(1, backup.stored.label, '{"a": 1}', timeout=LIMIT_S)
    assert (await repository.stanza()).listed[0].owner == '{"a": 1}'
    with pytest.raises(Refused):
        await call.annotate_owner(1, "20000101-000000F", "{}", timeout=LIMIT_S)

    scratch, place, cold = (site.root / name for name in ("scratch", "restored", "restored-cold"))
    for folder in (scratch, place, cold):
        make_dir(folder, config.owner)
    source = StanzaBackups(replace(config, data_dir=site.root / "empty"), scratch, call)
    [listed] = await source.backups()
    [space] = await source.tablespaces(listed)
    assert (f"pg_tblspc/{space.oid}", space.location) == (link, str(site.root / "cold"))
    assert space.size >= 8192 and segment in await source.archived(listed)
    await source.fetch(listed, segment, scratch / segment)
    assert (scratch / segment).stat().st_size == listed.segment_size
    await source.copy(listed, 1, place, {space.oid: cold})
    assert (place / link).resolve() == cold and any(cold.glob("PG_15_*/*/*"))
    assert "recovery_target_timeline = 'current'" in (place / "postgresql.auto.conf").read_text()

    (history := site.root / "00000002.history").write_text("1\tF/0\tno recovery target\n")
    await site.pgbackrest("archive-push", str(history))
    for folder in (place, cold):
        shutil.rmtree(folder)
        make_dir(folder, config.owner)
    await source.copy(listed, 2, place, {space.oid: cold})
    assert "recovery_target_timeline = '2'" in (place / "postgresql.auto.conf").read_text()
