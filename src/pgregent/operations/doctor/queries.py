"""The queries of `pgregent doctor`. They run in a session of their own, and change nothing."""

from collections.abc import Iterable
from string.templatelib import Template
from typing import LiteralString

from pgregent.member.server.server_config import COPY_PREFIX
from pgregent.operations.doctor.archive_command import discards_wal
from pgregent.operations.doctor.facts import HbaLine, ServerFacts, Slot
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from pgregent.postgres.queries.wraparound import oldest_ids

TIMEOUT = 2.0

# A standby's copy of a member's slot is always inactive. The primary shows the original, and the
# standby's agent reports a copy that does not advance.
_SLOTS = t"""
SELECT slot_name AS name, slot_type = 'logical' AS logical, active,
       coalesce(wal_status, '') AS wal_status, slot_name = {ARCHIVE_SLOT} AS of_archive,
       greatest(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
                     ELSE pg_current_wal_lsn() END - restart_lsn, 0)::int8 AS retained
FROM pg_replication_slots
WHERE NOT (pg_is_in_recovery() AND starts_with(slot_name, {COPY_PREFIX})) ORDER BY 1
"""
_HBA: LiteralString = """
SELECT coalesce(line_number, 0) AS number, coalesce(address, '') AS address,
       coalesce(netmask, '') AS netmask, coalesce(auth_method, '') AS method,
       type IS NULL AS invalid
FROM pg_hba_file_rules WHERE auth_method = 'trust' OR type IS NULL
"""


def _server_query(parameters: list[str]) -> Template:
    return t"""
        SELECT CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END
                   AS replay_paused,
               (SELECT json_object_agg(name, setting) FROM pg_settings
                WHERE name = ANY({parameters})) AS settings,
               (SELECT count(*) FROM pg_stat_replication
                WHERE application_name <> {sql.APPLICATION_NAME}) AS walsenders,
               (SELECT count(*) FROM pg_stat_activity
                WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()) AS connections,
               current_setting('max_connections')::int
                   - current_setting('superuser_reserved_connections')::int
                   - coalesce(current_setting('reserved_connections', true)::int, 0)
                   AS connection_limit,
               count(*) AS unarchived_files,
               coalesce(extract(epoch FROM now() - min(modification)), 0)::float8 AS unarchived_for,
               current_setting('archive_command') AS archive_command,
               extract(epoch FROM now() - pg_conf_load_time())::float8 AS loaded_ago
        FROM pg_ls_archive_statusdir() WHERE name ~ '\\.ready$'
    """


async def server_facts(instance: Instance, parameters: Iterable[str]) -> ServerFacts:
    """Return the facts, with the values of these parameters. Raises Refused, Unavailable."""
    async with instance.local_session() as conn:
        (server,) = await sql.fetch(conn, _server_query(list(parameters)), timeout=TIMEOUT)
        slots = await sql.fetch(conn, _SLOTS, timeout=TIMEOUT)
        hba = await sql.fetch(conn, _HBA, timeout=TIMEOUT)
        oldest = await oldest_ids(conn)
    command = server.pop("archive_command")  # It may contain a secret.
    return ServerFacts(
        **server,
        discards_wal=discards_wal(command),
        warnings={},
        slots=tuple(Slot(**row) for row in slots),
        hba=tuple(HbaLine(**row) for row in hba),
        oldest_ids=oldest,
    )
