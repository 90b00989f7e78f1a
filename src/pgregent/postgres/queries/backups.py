"""Finds a running backup.

No view shows that a session has called pg_backup_start(). So such a session is recognised by its
last statement, by its application_name (pgBackRest's is "pgBackRest [backup]"), or by WAL-G's
advisory lock. Only roles that may call the function count. The flag XLP_BKP_REMOVABLE in the WAL is
no alternative: it lags by up to wal_buffers, and says nothing about a standby.
"""

from pgregent.core.errors import Refused
from pgregent.postgres.connections.sql import APPLICATION_NAME, Connection, fetch, value

_TIMEOUT_S = 2.0
_WITHOUT_EXCLUSIVE_BACKUPS = 150000

BACKUP_SESSIONS = rt"""
    SELECT pid, may_start,
           may_start AND (state = 'disabled' OR query = '<insufficient privilege>') AS hidden,
           pid IN (SELECT pid FROM pg_stat_get_progress_info('BASEBACKUP'))
           OR application_name = 'pg_dump' AND NOT pg_is_in_recovery()
           OR may_start AND (
               application_name ~* 'backup|^barman$'
               OR query ~* 'pg_(backup_start|start_backup)"?\s*\('
               OR query ~* 'pg_(backup_stop|stop_backup)"?\s*\(' AND state = 'active'
               OR pid IN (SELECT pid FROM pg_lock_status()
                          WHERE locktype = 'advisory' AND objid = hashtext('pg_backup')::oid)
           ) AS is_backup
    FROM pg_stat_get_activity(NULL), LATERAL (
        SELECT datid IS NOT NULL AND pid NOT IN (SELECT pid FROM pg_stat_get_wal_senders())
               AND has_function_privilege(
                   usesysid, coalesce(to_regproc('pg_backup_start'), to_regproc('pg_start_backup')),
                   'EXECUTE') AS may_start) p
    WHERE application_name <> {APPLICATION_NAME}
"""
"""The sessions of others than pgregent, and whether each takes a backup."""
_SESSIONS = t"""
SELECT pid, is_backup FROM ({BACKUP_SESSIONS:q}) s
WHERE is_backup OR hidden ORDER BY is_backup IS NOT TRUE, pid LIMIT 1
"""


async def find_backup(conn: Connection) -> str:
    """Describe a backup that this primary's shutdown, or this standby's promotion, would break;
    empty if there is none. Raises Unavailable, or Refused if a session cannot be judged."""
    if conn.info.server_version < _WITHOUT_EXCLUSIVE_BACKUPS and await value(
        conn, "SELECT pg_is_in_backup() AND NOT pg_is_in_recovery()", timeout=_TIMEOUT_S
    ):
        return "exclusive, until pg_stop_backup()"
    for row in await fetch(conn, _SESSIONS, timeout=_TIMEOUT_S):
        if not row["is_backup"]:
            raise Refused(
                f"the statement of process {row['pid']} is not visible: turn track_activities on, "
                f'and grant pg_read_all_stats to "{conn.info.user}"'
            )
        return f"process {row['pid']}"
    return ""
