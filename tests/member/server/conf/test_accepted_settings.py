"""Tests that settings with which a real PostgreSQL would not start are rejected in advance."""

import os
import time
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.conf import dry_run
from pgregent.member.server.datadir.preflight import check_configuration
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.programs import installation
from tests.member.server.conf.accepted_settings_helpers import config
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.refusals import refused

__all__ = ["config"]

pytestmark = pytest.mark.postgresql(15, 18)


async def rejection(config: ServerConfig, **changed: object) -> str:
    with pytest.raises(Refused) as refused:
        await check_configuration(config_with(config, **changed))  # pyright: ignore
    return str(refused.value)


async def test_combinations_that_the_parser_lets_through(config: ServerConfig) -> None:
    before = sorted(config.data_dir.parent.iterdir())
    is_wheel = installation.postgres_version(config.bin_dir).major in (16, 18)
    await check_configuration(config)
    for parameters, said in (
        ({"wal_level": "minimal", "max_wal_senders": "0"}, "expected replica or logical"),
        ({"max_wal_senders": "1"}, "expected at least 2"),
        ({"superuser_reserved_connections": "100"}, "must be less than"),
        (
            {"shared_preload_libraries": "no_such_library"},
            'could not access file "no_such_library"',
        ),
        ({"ssl_ca_file": "nowhere", "ssl": "on"}, "SSL" if is_wheel else "server.crt"),
        ({"shared_buffers": "7TB"}, "of shared memory, and this machine has"),
    ):
        assert said in await rejection(config, parameters=parameters), parameters
    assert sorted(config.data_dir.parent.iterdir()) == before


async def test_a_parameter_that_postgresql_does_not_know(config: ServerConfig) -> None:
    """It is ignored at startup, as in Patroni, but rejected in a configuration change."""
    unknown = replace(config, parameters={"stats_temp_dir": "/nowhere", "work_mem": "5MB"})
    await check_configuration(unknown)
    with refused("would_not_start", "stats_temp_dir"):
        await check_configuration(unknown, config)
    await check_configuration(replace(unknown, parameters={"stats_temp_dir": "/x"}), unknown)


async def test_invalid_pg_hba_lines_are_rejected(config: ServerConfig) -> None:
    good = "host all all all scram-sha-256"
    lines = ("host replication all all md5", good, "host all all all scram")
    assert 'invalid authentication method "scram"; entry 3 of pg_hba' in await rejection(
        config, pg_hba=lines
    )
    await check_configuration(
        config_with(config, pg_hba=("host all, replication all all md5", good))
    )


async def test_relative_includes_are_resolved(config: ServerConfig) -> None:
    """Relative paths resolve, and postgresql.conf is read with its includes."""
    data = config.data_dir
    (data / "names").write_text("admin\n")
    (data.parent / "more.conf").write_text("shared_preload_libraries = 'missing_one'\n")
    base = data / "postgresql.conf"
    base.write_text(base.read_text() + "include '../more.conf'\n")
    lines = ("host all @names all md5", "host replication all all md5")
    assert "missing_one" in await rejection(config, pg_hba=lines)
    (data.parent / "more.conf").write_text("work_mem = '5MB'\n")
    await check_configuration(config_with(config, pg_hba=lines))


async def test_dry_run_leaves_external_pid_file_alone(config: ServerConfig) -> None:
    """Debian's postgresql.conf sets external_pid_file."""
    data, kept = config.data_dir, config.data_dir.parent / "main.pid"
    kept.write_text("7\n")
    os.chmod(kept, 0o666)
    base = data / "postgresql.conf"
    base.write_text(base.read_text() + f"external_pid_file = '{kept}'\nhba_file = '/nowhere'\n")
    await check_configuration(config)
    assert kept.read_text() == "7\n"


async def test_a_pg_hba_that_rejects_members(config: ServerConfig) -> None:
    hardened = "host shop shop 10.0.0.0/8 scram-sha-256"
    replication = "host replication admin 10.0.0.0/8 scram-sha-256"
    own = "host all admin 127.0.0.1/32 scram-sha-256"
    said = await rejection(config, pg_hba=(hardened, replication))
    assert f"add the line `{own}`" in said
    assert "`host replication admin ADDRESS" in await rejection(config, pg_hba=(own, hardened))
    await check_configuration(config_with(config, pg_hba=(own, hardened, replication)))


async def test_existing_error_does_not_block_unrelated_change(
    config: ServerConfig,
) -> None:
    wrong = replace(config, parameters={"shared_preload_libraries": "no_such_library"})
    await check_configuration(config_with(wrong, use_slots=False), wrong)
    with pytest.raises(Refused):
        await check_configuration(wrong, config)


async def test_dry_run_that_cannot_run_reports_nothing(config: ServerConfig) -> None:
    assert await dry_run.find_start_error(replace(config, bin_dir=Path("/nowhere"))) == ""
    assert await dry_run.find_start_error(replace(config, data_dir=Path("/nowhere/data"))) == ""
    wrong = {"superuser_reserved_connections": "200"}
    fresh = replace(config, data_dir=config.data_dir.parent / "fresh", parameters=wrong)
    assert await dry_run.find_start_error(fresh), "without a data directory it can be tried, too"


@pytest.mark.needs("root")
@pytest.mark.parametrize("free_mb", [1, 10, 40])
async def test_a_full_disk_refuses_no_setting(config: ServerConfig, free_mb: int) -> None:
    """It may be the setting that helps: archive_command, max_slot_wal_keep_size."""
    with pg.small_disk(config.data_dir.parent / "disk", free_mb) as disk:
        (disk / "data").mkdir()
        full = replace(config, data_dir=disk / "data")
        assert await dry_run.find_start_error(full) == ""
        assert list(disk.iterdir()) == [disk / "data"]


async def test_dry_run_removes_stale_trial_directories(config: ServerConfig) -> None:
    folder = config.data_dir.parent
    killed, runs = folder / ".data.trial-killed", folder / ".data.trial-runs"
    for left in (killed, runs):
        (left / "pg_wal").mkdir(parents=True)
    hour_ago = time.time() - 3600
    os.utime(killed, (hour_ago, hour_ago))
    await dry_run.find_start_error(config)
    assert (killed.exists(), runs.exists()) == (False, True)
