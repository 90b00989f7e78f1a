"""Asks pgBackRest whether its newest backup is worth restoring for a clone.

Such a clone holds all WAL since the backup before it starts, and one of another cluster's backup is
useless. Both would otherwise show only after the whole backup has been downloaded.
"""

import asyncio
import json
import re
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.process.environment import script_environment
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.postgres import ReplicaMethod, Upstream
from pgregent.ports.time_limits import time_limit
from pgregent.utilities.wal_names import parse_lsn

INFO_TIMEOUT_S = 60.0
_OPTION_OF_INFO = re.compile(r"--(no-)?(stanza|config|repo)[\w-]*(=.*)?")
_CHOOSES_BACKUP = re.compile(r"--(set|target)(=.*)?")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Backup:
    label: str
    system_id: int
    start_lsn: int
    size: int


async def check(config: ServerConfig, method: ReplicaMethod, source: Upstream, place: Path) -> None:
    """Raise Refused if `method` is a call of `pgbackrest restore` that should not fill `place` for
    a clone of `source`. Raises Unavailable if `source` does not answer."""
    if (backup := await _newest_backup(config, method.command)) is None:
        return
    async with config.remote_session(source) as conn:
        status = await status_queries.observe(conn)
    if backup.system_id != status.system_identifier:
        raise Refused(
            f"the backup {backup.label} is from another cluster: it has system identifier "
            f"{backup.system_id}, expected {status.system_identifier}",
            "other_cluster",
        )
    if all(other.command for other in config.replica_methods):
        return  # The operator does not want pg_basebackup.
    wal = status.flush_lsn - backup.start_lsn
    free = (await asyncio.to_thread(shutil.disk_usage, place)).free
    if wal > min(backup.size, free - backup.size):
        raise Refused(
            f"the backup {backup.label} has {backup.size >> 20} MB, and would need {wal >> 20} MB "
            f"of WAL, with {free >> 20} MB free: pg_basebackup needs less room"
        )


async def _newest_backup(config: ServerConfig, command: Sequence[str]) -> _Backup | None:
    """Return the backup that `command` would restore; None if that is not known."""
    program, *arguments = command
    if Path(program).name != "pgbackrest" or "restore" not in arguments:
        return None
    if any(map(_CHOOSES_BACKUP.fullmatch, arguments)):
        return None
    # An option whose value is a separate word makes `info` fail.
    options = filter(_OPTION_OF_INFO.fullmatch, arguments)
    quiet = ("--log-level-console=off", "--log-level-stderr=off")
    argv = [program, *options, *quiet, "--output=json", "info"]
    try:
        ended = await tools.run(
            argv,
            owner=config.owner,
            timeout=time_limit(INFO_TIMEOUT_S),
            env=script_environment(config.owner),
        )
        return _parse("".join(ended.lines))
    except (Refused, Unavailable, ValueError, LookupError, TypeError):
        return None  # The command itself will say what is wrong.


def _parse(info: str) -> _Backup:
    """pgBackRest restores the newest backup of the first repository that has one."""
    [stanza] = json.loads(info)
    backup = min(reversed(stanza["backup"]), key=lambda found: found["database"]["repo-key"])
    [cluster] = (db for db in stanza["db"] if backup["database"].items() <= db.items())
    return _Backup(
        label=backup["label"],
        system_id=cluster["system-id"],
        start_lsn=parse_lsn(backup["lsn"]["start"]),
        size=backup["info"]["size"],
    )
