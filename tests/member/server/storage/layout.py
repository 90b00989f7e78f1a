"""A member whose disks are plain directories, with files that stand in for tables and WAL."""

import os
import shutil
from pathlib import Path

from pgregent.member.server.datadir import clone, swap
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage.inspection import Inspection
from pgregent.postgres.connections.sql import Credentials

LINK = "pg_tblspc/16384"
TABLE = "PG_18_1/5/6"
SEGMENT = "1" * 24


def write(path: Path, text: str = "") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def link(path: Path, target: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.symlink_to(target)


def data_dir(path: Path, tablespace: Path, version: int = 18) -> Path:
    write(path / "PG_VERSION", f"{version}\n")
    write(path / "global/pg_control")
    link(path / LINK, tablespace)
    return path


def member(root: Path) -> ServerConfig:
    """Return a member with the directories `wal` and `tables`, which no agent has seen yet."""
    write(root / "tables" / TABLE, "first rows")
    write(root / "wal" / SEGMENT)
    link(data_dir(root / "main", root / "tables") / "pg_wal", root / "wal")
    who = Credentials(user="postgres", password="secret")
    config = ServerConfig(
        name="db1",
        data_dir=root / "main",
        bin_dir=root / "bin",
        log_file=root / "log",
        listen_host="127.0.0.1",
        port=1,
        superuser=who,
        replication=who,
        owner=None,
        user=None,
    )
    config.state_dir.mkdir()
    return config


def has_run(config: ServerConfig) -> Inspection:
    """Let a new agent see the server run with all its disks."""
    inspection = Inspection()
    assert inspection.run(config, running=True, marks=True) is None
    return inspection


def reclone(config: ServerConfig, rows: str) -> Path:
    """Replace the data directory as a clone does, and return the old one."""
    clone.make_new_data_dir(config)
    copy = config.data_dir.with_name("tables") / f"pgregent-copy-{rows}"
    write(copy / TABLE, rows)
    (data_dir(clone.new_data_dir(config), copy) / "pg_wal/archive_status").mkdir(parents=True)
    aside = swap.swap(config)
    assert aside is not None
    return aside


def rows_of(directory: Path) -> str:
    return (directory / LINK / TABLE).read_text()


def move(config: ServerConfig, key: str, name: str = "larger") -> Path:
    """Copy a part with its markers, and point its link at the copy."""
    copy = shutil.copytree(config.data_dir / key, config.data_dir.parent / name)
    link(config.data_dir / key, copy)
    return copy


def lose_markers(location: Path) -> None:
    for file in location.glob("pgsql_tmp*"):
        file.unlink()


def shift_times(directory: Path, seconds: int) -> None:
    for path in directory.rglob("*"):
        time = path.stat().st_mtime + seconds
        os.utime(path, (time, time))
