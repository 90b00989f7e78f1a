"""A restore leaves alone the directories that it does not own, and copies only real backups."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.adapters.postgres import conf_format
from pgregent.adapters.postgres.datadir import replica_method
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.backups.repositories.base_backups import BaseBackups
from pgregent.backups.restore import sources, workspace
from pgregent.backups.restore.request import RestoreRequest
from pgregent.core.errors import Refused
from pgregent.ports.postgres import BackupBootstrap, ReplicaMethod, Upstream
from tests.rigs.postgresql import pg


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    made = ServerConfig(
        name="n1",
        data_dir=tmp_path / "data",
        bin_dir=tmp_path,
        log_file=tmp_path / "log",
        listen_host="127.0.0.1",
        port=1,
        superuser=pg.ADMIN,
        replication=pg.ADMIN,
        owner=None,
        user=None,
        parameters={},
    )
    made.state_dir.mkdir()
    return made


def link_tablespace(data_dir: Path, target: Path) -> None:
    target.mkdir(exist_ok=True)
    (data_dir / "pg_tblspc").mkdir(parents=True)
    (data_dir / "pg_tblspc" / "16384").symlink_to(target)


@pytest.mark.parametrize("installed", [True, False])
def test_only_the_directories_of_an_unused_restore_are_removed(
    config: ServerConfig, tmp_path: Path, installed: bool
) -> None:
    space = tmp_path / "space"
    place = workspace.create(config, [space])
    link_tablespace(place, space)
    if installed:
        place.rename(config.data_dir).rename(tmp_path / "moved-by-the-operator")
    workspace.discard(config)
    assert (space.exists(), place.exists()) == (installed, False)


async def test_no_command_writes_into_the_tablespaces_of_data_that_was_set_aside(
    config: ServerConfig, tmp_path: Path
) -> None:
    link_tablespace(tmp_path / "data.before-restore-20261218T165200Z", tmp_path / "space")
    method = ReplicaMethod(
        name="mine", command=("touch", f"{tmp_path}/space/overwritten"), gets_parameters=False
    )
    config = replace(config, restoration=BackupBootstrap(method, {}, False))
    login, fresh = (
        conf_format.Upstream(
            host="", port=0, user="", passfile=tmp_path, application_name="", options={}
        ),
        tmp_path / "data.new",
    )
    with pytest.raises(Refused):
        await replica_method.create_replica(
            config, method, fresh, Upstream(name="n2", host="", port=0), login
        )
    assert not any((tmp_path / "space").iterdir())
    with pytest.raises(Refused, match="before-restore"):
        sources.method(config, RestoreRequest(method="mine"))


@pytest.mark.parametrize("fault", ["backup_label", "uses", "16384.tar"])
async def test_a_backup_that_would_restore_wrong_data_is_refused(
    config: ServerConfig, tmp_path: Path, fault: str
) -> None:
    """It has been started, or links to the member's own tablespace, or lacks a tablespace."""
    backup, space = tmp_path / "backup", tmp_path / "space"
    link_tablespace(config.data_dir, space)
    link_tablespace(backup, space if fault == "uses" else tmp_path / "copy")
    file = {"Path": "pg_tblspc/16384/1", "Size": 1, "Last-Modified": "2026-12-18 16:52:00 GMT"}
    wal = {"Timeline": 1, "Start-LSN": "0/1000028", "End-LSN": "0/1000100"}
    (backup / "backup_manifest").write_text(f"{json.dumps(file)}\n{json.dumps(wal)}\n")
    if fault != "backup_label":
        (backup / ("backup_label" if fault == "uses" else "base.tar")).touch()
    with pytest.raises(Refused, match=fault):
        await BaseBackups(config, tmp_path, [str(backup)], str(tmp_path)).backups()
