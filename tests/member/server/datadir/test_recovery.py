"""A real single-user server recovers a backup, along the timeline that an archive leads to."""

import asyncio
import json
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.common.utilities.atomic_files import make_dir, write_file
from pgregent.common.utilities.timeline_history import (
    STUB,
    history_name,
    takeover_time,
    with_takeover,
)
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import clone, dynamic_copy, from_backup, recovery
from pgregent.member.server.datadir.recovery import Recovered, Recovery
from pgregent.member.server.datadir.replacement import Replacement
from pgregent.member.server.saved import incidents
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage.markers import LIST_FILE
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from pgregent.postgres.wal.timelines import history_files
from tests.member.server.storage.layout import write
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import same_programs
from tests.rigs.postgresql.configs import config_with
from tests.rigs.refusals import refused

pytestmark = pytest.mark.postgresql(15)

SECOND = b"1\t0/5000000\tfailover\n"
NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
FIFTH = with_takeover(SECOND + b"2\t0/6000000\trestore\n", 5, NOON)


@pytest.fixture(autouse=True)
def short_search(monkeypatch: pytest.MonkeyPatch) -> None:
    """No archive here has the gap in its timelines that a restore leaves. The search beyond such a
    gap runs the restore_command once for each number."""
    monkeypatch.setattr(from_backup, "AFTER_RESTORE_ELSEWHERE", 0)


@pytest.fixture
def config(servers: pg.Servers) -> ServerConfig:
    """A member without data, next to an empty archive."""
    config = ServerConfig(
        name="n1",
        data_dir=servers.root / "data",
        bin_dir=servers.bin_dir,
        log_file=servers.root / "log",
        listen_host="127.0.0.1",
        port=1,
        superuser=pg.ADMIN,
        replication=sql.Credentials(user="replicator", password="r"),
        owner=servers.owner,
        user=None,
        parameters={"fsync": "off"},
    )
    for folder in (config.state_dir, servers.root / "archive"):
        make_dir(folder, servers.owner)
    return config


@pytest.fixture
def backup(servers: pg.Servers) -> Path:
    pg.copy_tree(servers.template, servers.root / "backup")
    return servers.root / "backup"


def archived(config: ServerConfig, histories: dict[int, bytes]) -> str:
    """Return the restore_command of the archive, which now has these history files."""
    archive = config.data_dir.with_name("archive")
    for timeline, content in histories.items():
        (archive / history_name(timeline)).write_bytes(content)
    return f"cp {archive}/%f %p"


async def plan_new_cluster(
    config: ServerConfig, backup: Path, settings: dict[str, str]
) -> Recovery:
    return await from_backup.plan_recovery(config, backup, settings, cluster_timeline=0)


async def create(config: ServerConfig) -> str:
    """Create a new cluster's data directory, and return its system identifier."""
    return await Replacement(asyncio.to_thread, lambda *_: None, same_programs).create(config)


async def test_the_target_chooses_among_the_archives_timelines(
    config: ServerConfig, backup: Path
) -> None:
    fetch = archived(config, {2: SECOND, 5: FIFTH, 9: STUB})

    async def plan(**target: str) -> Recovery:
        settings = {f"recovery_target_{name}": value for name, value in target.items()}
        return await plan_new_cluster(config, backup, {"restore_command": fetch, **settings})

    latest = await plan(name="")
    assert (latest.timeline, latest.above) == (5, 9 + 56)
    assert "recovery_target_name" not in latest.settings
    for target, timeline in (
        ({"time": "2026-01-01 11:00 UTC"}, 2),
        ({"time": "2026-01-01 11:00"}, 5),
        ({"timeline": "current"}, 1),
        ({"timeline": "0x2"}, 2),
    ):
        assert (await plan(**target)).timeline == timeline
    for absent in ("3", "9", "soon"):
        with refused("", "the archive has no timeline"):
            await plan(timeline=absent)
    write(backup / "backup_label", f"START WAL LOCATION: 0/5000028 (file 00000002{5:016X})")
    assert (await plan(timeline="current")).timeline == 2
    assert not list(backup.glob("pg_wal/RECOVERY*"))


async def test_a_history_in_the_backup_counts_unless_the_archive_has_a_real_one(
    config: ServerConfig, backup: Path
) -> None:
    (backup / "pg_wal" / history_name(2)).write_bytes(SECOND)
    (backup / "pg_wal" / history_name(5)).write_bytes(STUB)
    assert (await plan_new_cluster(config, backup, {})).timeline == 2
    settings = {"restore_command": archived(config, {2: STUB, 5: FIFTH})}
    planned = await plan_new_cluster(config, backup, settings)
    assert planned.histories == {2: SECOND, 5: FIFTH}


async def test_a_broken_restore_command_is_not_taken_for_an_empty_archive(
    config: ServerConfig, backup: Path
) -> None:
    async def plan(command: str) -> Recovery:
        return await plan_new_cluster(config, backup, {"restore_command": command})

    assert 125 in (await plan("exit 125")).missing
    assert (await plan("true")).above == 1 + 56
    for broken in (
        "exit 126",
        "exit 9 # archive-get",
        "test %f = FFFFFFFF.history || exit 9; false",
    ):
        with pytest.raises(tools.CommandFailed):
            await plan(broken)


async def test_a_timeline_in_the_members_own_archive_is_not_used_again(
    config: ServerConfig, backup: Path
) -> None:
    archived(config, {2: SECOND, 5: FIFTH, 13: STUB})
    pg.copy_tree(backup, config.data_dir)
    archive = config.data_dir.with_name("archive")
    write(archive / str(config.control_data(backup).system_identifier) / f"00000015{1:016X}")
    for command, known, newest in (
        (f"cp %p {archive}/%f", 1, 13),
        (f"cp %p {archive}/%f", 2, 13),
        (f"cp %p {archive}/%f", 20, 30),
        (f"pgregent wal-archive push --archive {archive} %p", 1, 21),
        (f"pgregent wal-archive push --archive {archive} %p", 20, 30),
    ):
        archiving = replace(config, parameters={"archive_command": command})
        last = await from_backup.last_used_timeline(
            archiving, backup, of_cluster=known, in_archive=1
        )
        assert last == newest


@pytest.mark.parametrize("keeps", [False, True])
def test_the_commands_own_recovery_settings_count_only_if_that_is_asked_for(
    tmp_path: Path, keeps: bool
) -> None:
    left = r"restore_command = 'it\'s\tleft\\'"
    write(tmp_path / "postgresql.auto.conf", f"{left}\nprimary_conninfo = 'x'\n")
    method = BackupBootstrap(ReplicaMethod(name="mine"), {"restore_command": "given"}, keeps)
    found = from_backup.recovery_settings(method, tmp_path)
    assert found == {"restore_command": "it's\tleft\\" if keeps else "given"}


def test_a_malformed_target_of_the_command_is_refused(tmp_path: Path) -> None:
    """Without its target, the recovery would replay what the operator wants to undo."""
    write(tmp_path / "postgresql.auto.conf", "recovery_target_name = before the drop\n")
    method = BackupBootstrap(ReplicaMethod(name="mine"), {"recovery_target_name": "given"}, True)
    with pytest.raises(Refused, match="recovery_target_name"):
        from_backup.recovery_settings(method, tmp_path)


async def test_a_recovery_reports_what_it_has_found_and_leaves_a_plain_primary(
    config: ServerConfig, servers: pg.Servers
) -> None:
    source = await servers.primary("source", fsync="off")
    await source.execute("CREATE DATABASE damaged")
    await source.execute("CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = false)")
    await source.execute("UPDATE pg_subscription SET subenabled = true")
    ((oid,),) = await source.execute("SELECT oid FROM pg_database WHERE datname = 'damaged'")
    source.stop()
    place, said = source.data_dir, config.state_dir / "said"
    # As a standby's files have them.
    write(place / "postmaster.pid", "1\n")
    write(place / "standby.signal")
    write(place / "postgresql.auto.conf", "recovery_target_name = 'nowhere'\n").chmod(0o666)
    reports: list[str] = []
    wanted = Recovery(timeline=1, histories={2: SECOND}, above=3, settings={})
    done = await recovery.recover(config, place, wanted, reports.append, said)
    assert (done.timeline, done.stop, done.subscriptions) == (4, "", ("s",))
    assert done.missed == done.end_lsn >> 24
    assert [history_files(place)[number] for number in (2, 3)] == [SECOND, STUB]
    assert reports[0] == "replaying WAL" and "timeline 4" in reports[-1]
    assert not [*place.glob("*.signal"), *place.glob("pgregent.[fm]*ed")]

    (place / f"base/{oid}/PG_VERSION").unlink()
    reports.clear()
    errors = await recovery.unusable_databases(config, place, done, reports.append, said)
    assert list(errors) == ["damaged"] and "FATAL" in errors["damaged"]
    assert "FATAL" in said.read_text() and reports == ["connecting to each database: 0 of 2"]
    waiting = {status.stem for status in place.glob("pg_wal/archive_status/*.ready")}
    current = f"00000004{config.control_data(place).redo_lsn >> 24:016X}"
    assert waiting >= {
        file.name for file in place.glob("pg_wal/00000004000*") if file.name < current
    }
    assert current not in waiting

    with refused("", "could not set up"):
        reserved = replace(config, replication=sql.Credentials(user="pg_reserved", password="r"))
        await recovery.set_passwords(reserved, place, said)
    without = replace(config, replication=sql.Credentials(user="replicator", password=""))
    await recovery.set_passwords(without, place, said)
    source.configure(max_logical_replication_workers=0)
    await source.start()
    await sql.close(await sql.connect(source.server, config.replication, timeout=5))
    assert await source.execute("SELECT subenabled FROM pg_subscription") == [(False,)]


@pytest.mark.postgresql(15)
@pytest.mark.needs("pglogical")
async def test_a_recovery_disables_the_subscriptions_of_pglogical(
    config: ServerConfig, servers: pg.Servers
) -> None:
    source = await servers.primary(
        "source", fsync="off", shared_preload_libraries="pglogical", max_worker_processes=0
    )
    for statement in (
        "CREATE EXTENSION pglogical",
        "INSERT INTO pglogical.node VALUES (1, 'node')",
        "INSERT INTO pglogical.node_interface VALUES (1, 'node', 1, '')",
        "INSERT INTO pglogical.subscription VALUES (1, 'moving', 1, 1, 1, 1, true, 'pgl_moving')",
        "INSERT INTO pglogical.subscription VALUES (2, 'paused', 1, 1, 1, 1, false, 'pgl_paused')",
        "SELECT pg_replication_origin_create(unnest('{pgl_moving, pgl_paused, loader}'::text[]))",
    ):
        await source.execute(statement)
    source.stop()
    wanted = Recovery(timeline=1, histories={}, above=1, settings={})
    said = config.state_dir / "said"
    done = await recovery.recover(config, source.data_dir, wanted, lambda _: None, said)
    disabled, unknown = recovery.subscription_notes(done)
    assert "moving" in disabled and "loader" in unknown
    source.configure(max_worker_processes=0)
    await source.start()
    enabled = await source.execute("SELECT sub_enabled FROM pglogical.subscription")
    assert enabled == [(False,), (False,)]


async def test_a_new_cluster_notes_when_it_took_over_from_its_backup(
    config: ServerConfig, servers: pg.Servers
) -> None:
    def restoring(text: str) -> ServerConfig:
        command = ("sh", "-c", f'cp -aT {servers.template} "$PGDATA"; {text}')
        method = ReplicaMethod(name="mine", command=command, gets_parameters=False)
        return config_with(config, restoration=BackupBootstrap(method, {}, False))

    with refused("", "bootstrap.mine", "99"):
        await create(restoring('echo 99 > "$PGDATA"/PG_VERSION'))
    before = datetime.now(UTC).replace(microsecond=0)
    await create(restoring("true"))
    assert not clone.new_data_dir(config).exists()
    assert [file.name for file in config.data_dir.glob("*.due")] == ["roles.due"]
    noted = takeover_time(history_files(config.data_dir)[58], 58)
    assert noted is not None and noted >= before


@pytest.mark.parametrize("password", ["", "secret"])
async def test_initdb_leaves_no_password_behind(config: ServerConfig, password: str) -> None:
    superuser = sql.Credentials(user="admin", password=password)
    config = config_with(
        config, superuser=superuser, initdb=("--no-sync",), post_bootstrap=("true",)
    )
    assert int(await create(config)) == config.control_data().system_identifier
    assert not list(config.state_dir.glob("*.pw"))
    assert len(list(config.data_dir.glob("*.due"))) == 2


@pytest.fixture
async def segments(config: ServerConfig, servers: pg.Servers) -> list[Path]:
    """The archive's four segments, which continue the fixture `backup`."""
    source = await servers.primary("source", fsync="off")
    for _ in range(3):
        await source.execute("SELECT pg_logical_emit_message(true, 'test', repeat('x', 30000))")
        await source.execute("SELECT pg_switch_wal()")
    source.stop()
    files = [servers.root / "archive" / f"00000001{number:016X}" for number in range(1, 5)]
    for file in files:
        (source.data_dir / "pg_wal" / file.name).rename(file)
    return files


async def replay(config: ServerConfig, backup: Path, before: str = "") -> Recovered:
    """Recover with a restore_command that first runs the commands `before`."""
    settings = {"restore_command": f"{before}{archived(config, {})}"}
    wanted = await plan_new_cluster(config, backup, settings)
    return await from_backup.recover(config, backup, wanted, lambda _: None)


@pytest.mark.parametrize("fault", ["missing", "damaged"])
async def test_a_gap_is_not_taken_for_the_end_of_the_archive(
    config: ServerConfig, backup: Path, segments: list[Path], fault: str
) -> None:
    if fault == "missing":
        segments[2].unlink()
    else:
        with segments[2].open("r+b") as file:
            file.seek(20000)
            file.write(b"damage")
    with refused("", f"{segments[2].name} is {fault}"):
        await replay(config, backup)


async def test_wal_that_is_archived_after_the_recovery_is_no_gap(
    config: ServerConfig, backup: Path, segments: list[Path]
) -> None:
    write(backup / LIST_FILE, "{}")
    late = f"test %f = {segments[2].name} && test -e recovery.signal && exit 1; "
    done = await replay(config, backup, late)
    assert (done.missed, done.end_lsn) == (3, 3 << 24) and done.last_commit is not None
    assert not (backup / LIST_FILE).exists()


async def test_replayed_wal_is_removed_but_for_the_last_segments(
    config: ServerConfig, backup: Path, segments: list[Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recovery, "KEPT_SEGMENTS", 1)
    monkeypatch.setattr(recovery, "REPORT_EVERY", 0.05)
    first, second, _, last = (segment.name for segment in segments)
    removed = f"while ls pg_wal/{first} || ls pg_wal/*/{first}.done; do sleep 0.05; done"
    check = f"if test %f = {last}; then {removed}; test -e pg_wal/{second} || exit 7; fi; "
    assert (await replay(config, backup, check)).end_lsn > 4 << 24


@pytest.mark.parametrize(("number", "is_gap"), [(2, True), (5, True), (6, False), (32, True)])
async def test_a_gap_is_found_by_the_next_segments_and_by_a_later_fork(
    config: ServerConfig, backup: Path, number: int, is_gap: bool
) -> None:
    """The archive lacks the backup's own segment, which is the first."""
    timeline = 2 if number == 32 else 1
    archived(config, {2: b"1\t0/20000100\tfailover\n"} if timeline == 2 else {})
    write(config.data_dir.with_name("archive") / f"{timeline:08X}{number:016X}")
    with refused("", f"00000001{1:016X} is missing") if is_gap else nullcontext():
        await replay(config, backup)


async def test_wal_after_the_target_is_no_gap(
    config: ServerConfig, backup: Path, segments: list[Path]
) -> None:
    settings = {"restore_command": archived(config, {}), "recovery_target_lsn": "0/2000028"}
    wanted = await plan_new_cluster(config, backup, settings)
    done = await from_backup.recover(config, backup, wanted, lambda _: None)
    assert "recovery stopping" in done.stop and done.end_lsn >> 24 == 2
    assert "recovery_target" not in (backup / conf_format.ROLE_CONF).read_text().replace(
        "recovery_target_timeline", ""
    )
    assert "pgregent.fetched" not in (backup / conf_format.ROLE_CONF).read_text()


async def test_a_recovery_gets_the_real_history_of_each_timeline_that_has_one(
    config: ServerConfig, backup: Path
) -> None:
    third = b"1\t0/7000000\tabandoned\n"
    for number, content in ((2, STUB), (3, third), (6, STUB)):
        write_file(backup / "pg_wal" / history_name(number), content, config.owner)
    wanted = Recovery(timeline=5, histories={3: STUB, 5: FIFTH}, above=1, settings={})
    done = await recovery.recover(config, backup, wanted, lambda _: None, config.state_dir / "said")
    found = history_files(backup)
    assert done.timeline == 7
    assert [found[number] for number in (2, 3, 4, 5)] == [SECOND, third, STUB, FIFTH]


async def test_a_recovery_that_ends_on_another_timeline_is_refused(
    config: ServerConfig, backup: Path
) -> None:
    appears = f"echo '# taken' > pg_wal/{history_name(2)}; false"
    wanted = Recovery(timeline=1, histories={}, above=1, settings={}, fetch=appears)
    with refused("", "ended on timeline 3, expected 2"):
        await recovery.recover(config, backup, wanted, lambda _: None, config.state_dir / "said")


async def test_a_failed_recovery_names_its_reason_but_not_the_commands_output(
    config: ServerConfig, backup: Path
) -> None:
    said = config.state_dir / "said"
    wanted = Recovery(
        timeline=1, histories={}, above=1, settings={}, fetch="echo secret >&2; exit 9"
    )
    with pytest.raises(Refused, match="FATAL") as failure:
        await recovery.recover(config, backup, wanted, lambda _: None, said)
    assert "secret" not in str(failure.value) and "secret" in said.read_text()


async def test_no_segment_is_removed_that_a_prepared_transaction_may_need(
    config: ServerConfig, servers: pg.Servers
) -> None:
    source = await servers.primary("source", fsync="off", max_prepared_transactions=1)
    source.stop()
    replaying = recovery._Replay(replace(config, data_dir=source.data_dir))
    write(source.data_dir / recovery._FETCHED)
    assert replaying.advance() == ""
    first, last = (f"00000001{number:016X}" for number in (1, 99))
    write(source.data_dir / recovery._FETCHED, f"{first}\n{last}\n")
    assert last in replaying.advance() and (source.data_dir / "pg_wal" / first).exists()


@pytest.mark.parametrize("needs_care", [False, True])
async def test_a_new_cluster_warns_of_its_backups_subscriptions_and_archive(
    config: ServerConfig, servers: pg.Servers, needs_care: bool
) -> None:
    source = await servers.primary("source", fsync="off", max_logical_replication_workers=0)
    await source.execute("CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = false)")
    await source.execute("UPDATE pg_subscription SET subenabled = %s", needs_care)
    source.stop()
    stored = json.dumps({"postgresql": {"parameters": {"archive_mode": needs_care}}})
    dynamic_copy.save(replace(config, data_dir=source.data_dir), stored)
    command = ("sh", "-c", f'cp -aT {source.data_dir} "$PGDATA"')
    method = ReplicaMethod(name="mine", command=command, gets_parameters=False)
    restoring = config_with(config, restoration=BackupBootstrap(method, {}, False))
    await create(restoring)
    reported = {problem.kind for problem in incidents.current(config.state_dir)}
    assert reported == ({"subscription_disabled", "archive_gap"} if needs_care else set())
