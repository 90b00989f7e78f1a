"""Tests inspecting and cleanly stopping a real server that no guard started, and restoring its
files."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.timeline_history import STUB, history_name
from pgregent.core.types.observation import PgState
from pgregent.member.server.conf import access_files
from pgregent.member.server.control import unmanaged
from pgregent.member.server.control.unmanaged import foreign_postmaster
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import AccessSettings
from pgregent.postgres.conf import agent_files
from pgregent.postgres.formats import conf_format
from pgregent.postgres.wal.control_file import controldata
from pgregent.setup.adoption import inspection, patroni_files
from pgregent.setup.adoption.decisions.adoption import DataDir, EndedTimeline
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.members import NOBODY
from tests.rigs.postgresql.trio import end
from tests.rigs.waiting import LIMIT_S


def configured(server: pg.Pg) -> ServerConfig:
    """Return the configuration that the member's own agent would have."""
    config = ServerConfig(
        name=server.name,
        data_dir=server.data_dir,
        bin_dir=server.bin_dir,
        log_file=server.log.with_suffix(".own.log"),
        listen_host="127.0.0.1",
        port=server.port,
        superuser=pg.ADMIN,
        replication=pg.ADMIN,
        owner=server.owner,
        user=None if server.owner is None else "postgres",
        parameters={"fsync": "off"},
        access=AccessSettings(pg_hba=("host all all 127.0.0.1/32 scram-sha-256",)),
    )
    config.state_dir.mkdir(mode=0o711)
    return config


async def test_a_running_primary_and_its_standbys_slots(servers: pg.Servers) -> None:
    primary = await servers.primary("a")
    standby = await servers.standby("b", primary)
    await primary.execute("SELECT pg_create_physical_replication_slot('b', true)")
    standby.set_role(agent_files.Role(upstream=standby.upstream(primary), slot="b"))
    await standby.execute("SELECT pg_reload_conf()")

    async def uses_it() -> bool:
        found = (await inspection.inspect(config)).standbys
        assert found in ((), ("b",))
        return found == ("b",)

    config = configured(primary)
    await pg.eventually("it streams through its slot", uses_it)
    status = await primary.status()
    data = (await inspection.inspect(config)).data
    identifier = str(status.system_identifier)
    assert data == DataDir(
        system_id=identifier, timeline=1, is_standby=False, wal_end=data.wal_end, followed=True
    )
    assert data.wal_end >= status.flush_lsn
    theirs = (await inspection.inspect(configured(standby))).data
    assert (theirs.system_id, theirs.is_standby) == (identifier, True)
    primary.stop()
    stopped = (await inspection.inspect(config)).data
    assert not stopped.is_standby and stopped.wal_end >= data.wal_end
    standby.stop()
    assert (await inspection.inspect(configured_again(standby))).data.is_standby


def configured_again(server: pg.Pg) -> ServerConfig:
    shutil.rmtree(server.data_dir.with_name(f"{server.name}.pgregent"))
    return configured(server)


async def test_inspection_reports_the_timeline_history(servers: pg.Servers) -> None:
    primary = await servers.primary("a")
    standby = await servers.standby("b", primary)
    primary.stop()
    await standby.execute("SELECT pg_promote()")
    data = (await inspection.inspect(configured(standby))).data
    ((parent, end_lsn),) = [(e.timeline, e.at_lsn) for e in data.lineage]
    assert (data.timeline, parent) == (2, 1) and 0 < end_lsn <= data.wal_end
    assert data.lineage == (EndedTimeline(timeline=1, at_lsn=end_lsn),)


async def test_server_reachable_only_by_unix_socket(servers: pg.Servers) -> None:
    primary = await servers.primary("a")
    primary.stop()
    primary.configure(unix_socket_directories=str(servers.root))
    hba = "local all all scram-sha-256\nhost all all 127.0.0.1/32 reject\n"
    write_file(primary.data_dir / conf_format.HBA_CONF, hba, primary.owner)
    primary.spawn()
    config = replace(configured(primary), use_unix_socket=True)

    async def seen() -> bool:
        runs = foreign_postmaster(config.data_dir, config.state_dir) is not None
        return runs and (await inspection.inspect(config)).data.wal_end > 0

    await pg.eventually("the server is inspected", seen)


async def test_end_of_wal_is_unknown_after_a_crash(servers: pg.Servers) -> None:
    primary = await servers.primary("a")
    primary.signal_all(9)
    primary.stop()
    assert (await inspection.inspect(configured(primary))).data.wal_end == 0


async def test_agent_cleanly_stops_only_an_unguarded_server(
    servers: pg.Servers,
) -> None:
    primary = await servers.primary("a")
    await primary.execute("CREATE TABLE kept AS SELECT 1 AS x")
    assert primary.process is not None
    server = server_alone(configured(primary))
    try:
        await server.open(lambda why, **_: None)
        assert primary.process.wait(LIMIT_S) == 0, "a fast shutdown, and no kill"
        control = controldata(primary.bin_dir, primary.data_dir)
        assert control.state == "shut down"
        await server.start("", "", None, False, None)
        assert (await server.observe()).state is PgState.PRIMARY
        assert await primary.execute("SELECT x FROM kept") == [(1,)]
        ours = server.processes()[1]
        await unmanaged.shut_down(server.config, lambda why, at: None)
        assert server.processes()[1] == ours
        assert (await server.observe()).state is PgState.PRIMARY
        await server.stop(immediate=False)
    finally:
        await end(server)


async def test_patronis_files_are_restored(servers: pg.Servers) -> None:
    """No file of pgregent remains, and the earlier pg_hba.conf applies again."""
    primary = await servers.primary("a")
    primary.stop()
    config = configured(primary)
    hba = "# mine\nhost all all 127.0.0.1/32 md5\n"
    base = f"max_connections = 33\nport = {primary.port}\nunix_socket_directories = ''\n"
    write_file(primary.data_dir / conf_format.HBA_CONF, hba, config.owner)
    write_file(primary.data_dir / conf_format.POSTGRESQL_CONF, "# Patroni's\n", config.owner)
    write_file(primary.data_dir / conf_format.BASE_CONF, base, config.owner)
    (primary.data_dir / conf_format.ROLE_CONF).unlink()
    kept = patroni_files.back_up(config)
    assert (kept / conf_format.HBA_CONF).read_text() == hba
    server = server_alone(config)
    try:
        await server.open(lambda why, **_: None)
        await server.start("a@1", NOBODY, None, False, None)
        patroni_files.back_up(config)
        assert (kept / conf_format.HBA_CONF).read_text() == hba, "not ours over it"
        await server.stop(immediate=False)
    finally:
        await end(server)
    late = primary.data_dir / "pg_wal" / history_name(9)
    write_file(late, STUB, config.owner)
    patroni_files.restore(config, None)
    assert not late.exists()
    assert (primary.data_dir / conf_format.HBA_CONF).read_text() == hba
    assert not any("pgregent" in path.name for path in primary.data_dir.iterdir())
    await primary.start()
    names = "current_setting('synchronous_standby_names') s, current_setting('max_connections') m"
    assert await primary.execute(f"SELECT {names}") == [("", "33")]  # pyright: ignore


async def test_without_a_backup_the_configured_hba_is_written(
    servers: pg.Servers,
) -> None:
    primary = await servers.primary("a")
    primary.stop()
    config = configured(primary)
    access_files.write_hba(config, open_to_clients=False)
    patroni_files.restore(config, Path("/etc/own.conf"))
    assert patroni_files.read_records(primary.data_dir / conf_format.HBA_CONF) == [
        *config.access.pg_hba
    ]
    assert "include '/etc/own.conf'" in (primary.data_dir / conf_format.POSTGRESQL_CONF).read_text()
    assert os.stat(primary.data_dir / conf_format.HBA_CONF).st_mode & 0o777 == 0o600
