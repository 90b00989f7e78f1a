"""Builds a member's directories without a server, and reads them back."""

import sys
from pathlib import Path
from typing import Any

from pgregent.core.types.register import Incarnation, Restore
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import workspace
from pgregent.operations.backups.restore.workspace import Prepared
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with


def member_in(folder: Path, **changes: Any) -> ServerConfig:
    """Return the member n1, which has a state directory but no data yet."""
    given: dict[str, Any] = {
        "name": "n1",
        "data_dir": folder / "data",
        "bin_dir": folder,
        "log_file": folder / "log",
        "listen_host": "127.0.0.1",
        "port": 1,
        "superuser": pg.ADMIN,
        "replication": pg.ADMIN,
        "owner": None,
        "user": None,
    }
    made = config_with(ServerConfig(**given), **changes)
    made.state_dir.mkdir(parents=True)
    return made


def write(place: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (place / name).parent.mkdir(parents=True, exist_ok=True)
        (place / name).write_text(text)
    return place


def read(place: Path) -> dict[str, str]:
    files = (path for path in place.rglob("*") if path.is_file())
    return {str(path.relative_to(place)): path.read_text(errors="replace") for path in files}


def link(path: Path, target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(target)


def set_system_id(data_dir: Path, system_id: int) -> None:
    (data_dir / "global").mkdir(parents=True, exist_ok=True)
    (data_dir / "global/pg_control").write_bytes(system_id.to_bytes(8, sys.byteorder))


def restore_of(**changes: Any) -> Restore:
    """Return the register's record of a restore that n1 has begun on timeline 14."""
    member = Incarnation(name="n1", id="restored")
    given: dict[str, Any] = {
        "id": 8,
        "member": member,
        "term": 14,
        "at": 1_800_000_000.0,
        "old_primary": Incarnation(name="n1", id="old"),
        "old_system_id": "1",
        "old_until": 1_800_000_000.0,
    }
    return Restore(**given | changes)


def prepared_in(config: ServerConfig, **changes: Any) -> Prepared:
    """Leave a prepared directory on timeline 14, as a restore does before its cut-over."""
    files = {"rows": "restored", "pg_wal/0000000E.history": "1\t0/3000000\tno recovery target\n"}
    given: dict[str, Any] = {
        "path": write(workspace.create(config, []), files),
        "system_id": "1",
        "timeline": 14,
        "end_lsn": 0x3000000,
        "last_commit": None,
        "dynamic_config": None,
    }
    made = Prepared(**given | changes)
    workspace.save(config, made)
    return made
