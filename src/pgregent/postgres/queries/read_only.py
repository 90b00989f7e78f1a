"""Reads what the configuration files say about default_transaction_read_only."""

from typing import Any

from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import ROLE_CONF

# The agent's sessions override this parameter, so only the files tell. The agent itself sets it
# for the moments in which a primary hands over.
_READ_ONLY = t"""
SELECT sourcefile, setting AS value FROM pg_file_settings
WHERE lower(name) = 'default_transaction_read_only' AND error IS NULL
      AND right(sourcefile, length({ROLE_CONF})) <> {ROLE_CONF}
ORDER BY seqno DESC LIMIT 1
"""


async def read_only_files(conn: sql.Connection, seconds: float) -> list[dict[str, Any]]:
    """Return the `sourcefile` and the `value` of the entry that counts, if there is one."""
    return await sql.fetch(conn, _READ_ONLY, timeout=seconds)
