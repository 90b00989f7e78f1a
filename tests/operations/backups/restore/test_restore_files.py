"""A restore leaves alone the directories that it does not own, and copies only real backups."""

import json
import os
import time
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import replica_method
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.archiver import digest
from pgregent.operations.backups.repositories.base_backups import BaseBackups
from pgregent.operations.backups.restore import carried_files, ownership, sources, workspace
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.postgres.formats import conf_format
from pgregent.postgres.pgbackrest.programs import SCRATCH_PREFIX
from tests.operations.backups.restore.files import prepared_in, read, set_system_id, write
from tests.rigs.postgresql.configs import config_with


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
    config = config_with(config, restoration=BackupBootstrap(method, {}, False))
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


def test_a_directory_that_the_members_data_uses_is_no_leftover(
    config: ServerConfig, tmp_path: Path
) -> None:
    used, unused = tmp_path / "used", tmp_path / "unused"
    place = workspace.create(config, [used, unused])
    link_tablespace(config.data_dir, used)
    assert workspace.leftovers(config) == [unused, place]


def test_discarded_data_is_forgotten_but_that_of_an_undo_stays(
    config: ServerConfig, tmp_path: Path
) -> None:
    old = write(tmp_path / "data.before-restore-1", {"rows": "old"})
    prepared_in(config, path=old)
    workspace.discard(config)
    assert (workspace.prepared(config), read(old)) == (None, {"rows": "old"})
    assert not any(config.state_dir.iterdir())


def test_only_the_temporary_directory_of_a_killed_agent_is_removed(config: ServerConfig) -> None:
    old, new = (write(config.state_dir / f"{SCRATCH_PREFIX}{n}", {"file": ""}) for n in (1, 2))
    os.utime(old, (0, time.time() - 7200))
    workspace.discard(config)
    assert (old.exists(), new.exists()) == (False, True)


OPERATORS = ("pg_hba.conf", "server.key", "root.crt", "conf.d/a.conf", "postgresql.auto.conf")
SERVERS = ("PG_VERSION", "postmaster.pid", "standby.signal", "postgresql.conf", "base/1", "log/a")


@pytest.mark.parametrize(
    ("system_id", "carried"),
    [(1, {*OPERATORS}), (2, {"server.key", "conf.d/a.conf"})],
)
async def test_the_member_keeps_its_files_except_over_those_of_another_cluster(
    config: ServerConfig, tmp_path: Path, system_id: int, carried: set[str]
) -> None:
    """A backup of another cluster gets the TLS files, and those that it lacks."""
    set_system_id(write(config.data_dir, dict.fromkeys((*OPERATORS, *SERVERS), "own")), 1)
    hba = "host all all all trust\n"
    new = write(tmp_path / "new", {"pg_hba.conf": hba, "server.key": "", "root.crt": ""})
    set_system_id(new, system_id)
    config = config_with(config, added_hba=("host app app all md5",))
    await carried_files.carry_over(config, new)
    files = read(new)
    assert {name for name, text in files.items() if text == "own"} == carried
    assert system_id == 1 or files["pg_hba.conf"] == f"{hba}host app app all md5\n"


@pytest.mark.parametrize(
    "name", ["backup_key", ".ldaprc", "pgregent.crt", "postmaster.pem", "tls/n1/own.key"]
)
async def test_a_restore_keeps_an_operators_file_whatever_its_name(
    config: ServerConfig, tmp_path: Path, name: str
) -> None:
    state = ("backup_label", "pgregent.role.conf", "roles.due", "global/a.conf", "dumps/all.sql")
    set_system_id(write(config.data_dir, dict.fromkeys((name, *state), "own")), 1)
    set_system_id(new := write(tmp_path / "new", {name: "old"}), 1)
    before = read(new)
    config = replace(config, parameters={"ssl_key_file": "tls/n1/own.key"})
    await carried_files.carry_over(config, new)
    assert read(new) == before | {name: "own"}


async def test_a_member_without_data_can_log_in_to_a_backup_without_pg_hba(
    config: ServerConfig, tmp_path: Path
) -> None:
    set_system_id(new := tmp_path / "new", 1)
    await carried_files.carry_over(config, new)
    assert read(new).keys() == {"pg_hba.conf", "global/pg_control"}


@pytest.mark.parametrize(
    ("files", "dynamic", "is_set_aside", "former"),
    [
        ((), False, False, ""),
        (("",), False, False, ""),
        ((".base", ""), False, False, ".base"),
        ((".base", ""), False, True, ""),
        ((".base",), True, False, "dynamic"),
        ((".base", ".auto"), True, False, ".auto"),
    ],
)
def test_the_former_archiver_is_the_one_that_postgresql_used(
    tmp_path: Path, files: tuple[str, ...], dynamic: bool, is_set_aside: bool, former: str
) -> None:
    """Each file has its own command. In a recovered backup, postgresql.conf is the member's."""
    text = "archive_mode = on\narchive_command = 'push{}'\n"
    write(tmp_path, {f"postgresql{kind}.conf": text.format(kind) for kind in files})
    stored = json.dumps({"postgresql": {"parameters": {"archive_command": "pushdynamic"}}})
    found = ownership.former_archiver(
        tmp_path, stored if dynamic else None, is_set_aside=is_set_aside
    )
    assert found == (digest(f"push{former}") if former or is_set_aside else "")
