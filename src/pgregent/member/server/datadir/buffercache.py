"""Creates pg_buffercache in a new cluster, so that the warmup can find the hottest blocks.

A marker file in the data directory shows that this is still to be done.
"""

import logging
from pathlib import Path
from typing import LiteralString

from pgregent.common.utilities.atomic_files import Owner, remove_file, write_file
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance

MARK = "pgregent has created this extension, and drops it if a major upgrade lacks it"
"""The comment on the extension, which pg_upgrade keeps."""
_CREATE = t"""
CREATE EXTENSION pg_buffercache SCHEMA public;
COMMENT ON EXTENSION pg_buffercache IS {MARK:l}
"""
_EXISTS: LiteralString = "SELECT count(*) > 0 FROM pg_extension WHERE extname = 'pg_buffercache'"
_DUE = "pg_buffercache.due"

log = logging.getLogger("pgregent")


def request_creation(data_dir: Path, owner: Owner | None) -> None:
    write_file(data_dir / _DUE, "", owner)


async def create_if_requested(instance: Instance) -> None:
    """Try once, in the running server. A cluster works without it, and `doctor` notes its lack."""
    due = instance.data_dir / _DUE
    if not due.exists():
        return
    try:
        async with instance.local_session() as conn:
            await sql.fetch(conn, "SET synchronous_commit = local")  # No standby exists yet.
            if not await sql.value(conn, _EXISTS):  # bootstrap.post_bootstrap may have created it.
                await sql.fetch(conn, _CREATE, timeout=10.0)
    except (Refused, Unavailable, Bug) as error:
        log.info("the new cluster does not get the extension pg_buffercache: %s", error)
    remove_file(due)
