"""Promotes a standby, and keeps it from making a checkpoint on its new timeline."""

import os
import signal

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.postgres.connections import sql
from pgregent.postgres.queries.promotion import promote
from tests.rigs.waiting import LIMIT_S

_CHECKPOINTER = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"


async def promote_and_freeze_checkpointer(conn: sql.Connection) -> int:
    """Return the checkpointer's pid. If a promotion waits for all processes, the checkpointer is
    frozen afterwards, while it spreads its writes."""
    checkpointer = await sql.value(conn, _CHECKPOINTER)
    if sql.major_of(conn) < Since.DECODING_ON_DEMAND:
        os.kill(checkpointer, signal.SIGSTOP)
    assert await promote(conn, timeout=LIMIT_S) == 2
    os.kill(checkpointer, signal.SIGSTOP)
    return checkpointer
