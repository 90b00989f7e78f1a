"""A clone and a repair restore the newest usable backup of the real pgBackRest, or none."""

import json
import shutil
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.atomic_files import make_dir
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import backup_check, replica_backup
from pgregent.member.server.datadir.repair import delta_restore
from pgregent.member.server.datadir.replica_backup import NO_PRIMARY, NoUsableBackup
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.pgbackrest.command_line import is_restore
from tests.member.server.archive.restore_command_helpers import recycle_wal
from tests.member.server.datadir.diverging import follows
from tests.member.server.storage import layout
from tests.postgres.pgbackrest.sites import BASEBACKUP, Site, with_stopped_standby
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY, Members, run, shown, upstream
from tests.rigs.refusals import refused

real = pytest.mark.needs("pgbackrest")


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    return layout.member(tmp_path)


@pytest.fixture
async def site(members: Members) -> Site:
    return await with_stopped_standby(members)


async def chosen(site: Site, *options: str, source: LocalServer | None = None) -> tuple[int, str]:
    """Return the repository and the label of the backup that a method with these options gets."""
    config, method = site.n2.config, site.restore(*options)
    stanza = await replica_backup.read_stanza(config, method)
    backup = await replica_backup.choose(config, method, stanza, upstream(source or site.n1))
    return backup.repository, backup.stored.label


async def repair(site: Site) -> None:
    await site.n2.begin_repair(upstream(site.n1))
    await site.n2.clone(upstream(site.n1))


async def clone(site: Site) -> None:
    shutil.rmtree(site.n2.config.data_dir)
    await site.n2.clone(upstream(site.n1))


@real
@pytest.mark.parametrize("rebuild", [repair, clone])
async def test_a_backup_with_a_damaged_page_is_not_restored(site: Site, rebuild) -> None:
    n1, n2 = site.n1, site.n2
    await run(n1, "CREATE TABLE public.rotting AS SELECT generate_series(1, 100)")
    await run(n1, "VACUUM FREEZE public.rotting")
    await site.back_up()
    ((name,),) = await shown(n1, "SELECT pg_relation_filepath('public.rotting')")
    with (n1.config.data_dir / str(name)).open("r+b") as table:
        table.seek(8000)
        table.write(b"rot")
    damaged = await site.back_up("--type=full")

    with refused("", damaged, "checksum"):
        await chosen(site, f"--set={damaged}")
    site.use(site.restore())
    await rebuild(site)
    assert site.restored_by_pgbackrest()
    await follows(site.members, n2, n1)
    assert await shown(n2, "SELECT count(*) FROM public.rotting") == [(100,)]


@real
async def test_a_gap_counts_once_the_primary_has_removed_that_wal_too(site: Site) -> None:
    n1, n2 = site.n1, site.n2
    await run(n1, "SELECT pg_create_physical_replication_slot('holds', true)")
    await site.back_up()
    await run(n1, "INSERT INTO public.t VALUES (0)")
    ((name,),) = await shown(n1, "SELECT pg_walfile_name(pg_switch_wal())")
    done = n1.config.data_dir / f"pg_wal/archive_status/{name}.done"
    await pg.eventually("the segment is archived", done.exists)
    [archived] = site.root.glob(f"repository/archive/main/*/*/{name}-*")
    archived.unlink()
    site.use(site.restore())
    await repair(site)
    assert site.restored_by_pgbackrest()
    await follows(site.members, n2, n1)

    await run(n1, "SELECT pg_drop_replication_slot('holds')")
    await recycle_wal(n1)
    await n2.stop(False)
    with refused("", "gap"):
        await backup_check.choose_backup(n2.config, site.restore(), upstream(n1), site.root)
    for rebuild in (repair, clone):
        await rebuild(site)
        assert not site.restored_by_pgbackrest()
        await follows(site.members, n2, n1)
        await n2.stop(False)


@real
async def test_the_first_repository_with_a_whole_backup_is_used(site: Site) -> None:
    full = await site.back_up()
    diff = await site.back_up("--type=diff")
    make_dir(site.root / "second", site.members.owner)
    with (site.root / "pgbackrest.conf").open("a") as file:
        file.write(f"repo2-path={site.root}/second\nrepo2-bundle=y\n")
    await site.pgbackrest("stanza-create")
    second = await site.back_up("--repo=2")
    assert await chosen(site) == await chosen(site, "--set=latest") == (1, diff)
    assert await chosen(site, "--set", full) == (1, full)
    assert await chosen(site, "--repo", "2") == await chosen(site, f"--set={second}") == (2, second)
    with pytest.raises(NoUsableBackup):
        await chosen(site, "--set=20000101-000000F")
    (site.root / "second").chmod(0)
    assert await chosen(site) == (1, diff)
    (site.root / "second").chmod(0o700)

    backups = site.root / "repository/backup/main"
    next(backups.glob(f"{diff}/pg_data/backup_label*")).unlink()
    assert await chosen(site) == (1, full)
    with pytest.raises(NoUsableBackup):
        await chosen(site, "--set", diff)
    (backups / full / "bundle/1").unlink()
    assert await chosen(site) == (2, second)
    site.use(site.restore("--set", "latest"))
    await repair(site)
    assert site.restored_by_pgbackrest()


@real
async def test_a_backup_must_be_in_the_history_of_the_primary(site: Site) -> None:
    n1, n2 = site.n1, site.n2
    before = await site.back_up()
    await follows(site.members, n2, n1)
    await n2.seal(1, NOBODY)
    await n2.promote(2, "")
    after = await site.back_up()
    assert await chosen(site) == (1, after)
    assert await chosen(site, source=n2) == (1, before)
    with refused("", "history"):
        await chosen(site, "--set", after, source=n2)


@real
async def test_without_a_primary_a_backup_must_lead_to_the_newest_one(site: Site) -> None:
    async def alone(*options: str) -> str:
        method = await backup_check.choose_backup(
            site.n2.config, site.restore(*options), NO_PRIMARY, site.root
        )
        return replica_backup.named_label(method)

    n1, n2 = site.n1, site.n2
    first = await site.back_up()
    assert await alone() == first
    await follows(site.members, n2, n1)
    await n2.seal(1, NOBODY)
    await n2.promote(2, "")
    await n2.admit()
    abandoned = await site.back_up("--type=diff")
    await n1.stop(False)
    file = site.root / "pgbackrest.conf"
    moved = file.read_text().replace(str(n1.config.data_dir), str(n2.config.data_dir))
    file.write_text(moved.replace(f"port={n1.config.port}", f"port={n2.config.port}"))
    newest = await site.back_up("--type=full")
    assert await alone() == newest
    with refused("", "history"):
        await alone("--set", abandoned)

    (site.root / f"repository/backup/main/{newest}/bundle/1").unlink()
    assert await alone() == first
    [history] = site.root.glob("repository/archive/main/*/00000002.history")
    history.unlink()
    with pytest.raises(NoUsableBackup):
        await alone()


@real
async def test_the_backup_of_a_stopped_server_is_passed_over(site: Site) -> None:
    online = await site.back_up()
    assert await site.back_up("--type=full", "--no-online", "--force") != online
    assert await chosen(site) == (1, online)


@real
async def test_a_clone_takes_a_backup_unless_it_is_known_to_need_more_wal_than_data(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def is_chosen(method: ReplicaMethod, *others: ReplicaMethod) -> bool:
        site.use(method, *others)
        source = upstream(site.n1)
        return await backup_check.choose_backup(site.n2.config, method, source, site.root) != method

    rows = "SELECT generate_series(1, 2560), repeat('x', 900)"
    await run(site.n1, f"CREATE TABLE public.of_20_mb WITH (fillfactor=10) AS {rows}")
    label = await site.back_up()
    assert await is_chosen(site.restore(), BASEBACKUP)
    with monkeypatch.context() as patch, refused("", "pg_basebackup needs less room"):
        full_disk = shutil.disk_usage(site.root)._replace(free=0)
        patch.setattr(shutil, "disk_usage", lambda _: full_disk)
        await is_chosen(site.restore(), BASEBACKUP)
    for _ in range(3):
        await run(site.n1, "INSERT INTO public.t VALUES (0)", "SELECT pg_switch_wal()")
    with refused("", "pg_basebackup needs less room"):
        await is_chosen(site.restore(), BASEBACKUP)
    assert await is_chosen(site.restore())
    assert await is_chosen(site.restore(f"--set={label}"), BASEBACKUP)
    assert not await is_chosen(site.restore("--target=monday"), BASEBACKUP)
    assert not await is_chosen(ReplicaMethod(name="o", command=(*site.call, "info")), BASEBACKUP)
    (site.root / "repository").chmod(0)
    assert not await is_chosen(site.restore(), BASEBACKUP)


def scripted(place: Path, text: str) -> ReplicaMethod:
    program = layout.write(place / "pgbackrest", f"#!/bin/sh\n{text}\n")
    program.chmod(0o755)
    return ReplicaMethod(name="r", command=("env", str(program), "restore"))


@pytest.mark.slow
@pytest.mark.parametrize("text", ["exit 31", "echo '[{}]'", "echo '[]'", "exec sleep 600"])
async def test_an_answer_of_pgbackrest_that_is_missing_or_unknown_is_no_absence_of_backups(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    monkeypatch.setattr(replica_backup, "TIMEOUT_S", 0.05 if "sleep" in text else 60)
    with pytest.raises(Refused) as raised:
        await replica_backup.read_stanza(config, scripted(tmp_path, text))
    assert not isinstance(raised.value, NoUsableBackup)


@pytest.mark.slow
async def test_a_clone_leaves_the_choice_to_a_version_that_lists_no_lsns(
    config: ServerConfig, tmp_path: Path
) -> None:
    cluster = {"id": 1, "repo-key": 1, "system-id": 7, "version": "15"}
    backup = {
        "label": "F",
        "type": "full",
        "database": cluster,
        "archive": {"stop": f"{1:08X}{1:016X}"},
        "timestamp": {"start": 1, "stop": 2},
        "info": {"size": 3, "repository": {"delta": 1}},
    }
    status = {"status": {"code": 0, "message": "ok"}}
    stanza = {"name": "main", "db": [cluster], "archive": [], "backup": [backup], **status}
    answer = json.dumps([{**stanza, "repo": [{"key": 1, **status}]}])
    method = scripted(tmp_path, f"echo 'P00   WARN: misspelt'; echo '{answer}'")
    assert (await replica_backup.read_stanza(config, method)).listed
    source = Upstream(name="n1", host="127.0.0.1", port=1)
    assert await backup_check.choose_backup(config, method, source, tmp_path) == method


def test_an_update_overrides_only_the_options_for_places_databases_and_comparisons(
    tmp_path: Path,
) -> None:
    theirs = (
        "--link-all",
        "--link-map",
        "pg_wal=/theirs",
        "--no-delta",
        "--force",
        "--db-exclude=a",
    )
    given = ReplicaMethod(name="r", command=("pgbackrest", *theirs, "--process-max", "4"))
    command = delta_restore.with_delta(given, [], tmp_path).command
    assert command[:3] == ("pgbackrest", "--process-max", "4")
    assert not set(theirs) & set(command)
    assert {"--delta", "--reset-tablespace-map"} <= set(command)


def test_only_a_restore_command_of_pgbackrest_leads_to_an_update() -> None:
    assert delta_restore.method_of("cp /archive/%f %p") is None
    method = delta_restore.method_of("pgbackrest --stanza=main archive-get %f %p")
    assert method is not None and not method.gets_parameters
    assert is_restore(method.command) and "--stanza=main" in method.command
    assert not is_restore(("pgbackrest", "--stanza=main", "info"))
    assert not is_restore(("wal-g", "restore"))
