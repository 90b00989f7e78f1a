"""Reloads a server's configuration, and queries the settings in force."""

import asyncio
import json
from collections.abc import Mapping
from typing import LiteralString

from pgregent.common.utilities.asyncio_tasks import POLL_INTERVAL
from pgregent.core.errors import Unavailable
from pgregent.postgres.connections.sql import PREFIX, Connection, fetch, value


async def loaded_at(conn: Connection) -> float:
    """Return the Unix time of the last reload, including pg_hba.conf, as this session sees it."""
    return await value(conn, "SELECT extract(epoch FROM pg_conf_load_time())::float8")


async def synchronous_standby_names(conn: Connection) -> str:
    """Return the setting as this session sees it."""
    return await value(conn, "SELECT current_setting('synchronous_standby_names')")


async def pending_restart(conn: Connection) -> dict[str, tuple[str, str]]:
    """Return (running value, value in the files or "") for each parameter that needs a restart.
    Skip parameters that were added and removed again, which PostgreSQL keeps flagging."""
    query: LiteralString = (
        "SELECT s.name, current_setting(s.name) AS old, coalesce((SELECT f.setting FROM "
        "pg_file_settings f WHERE lower(f.name) = lower(s.name) ORDER BY f.seqno DESC LIMIT 1), "
        "'') AS new FROM pg_settings s WHERE s.pending_restart AND (s.source <> 'default' "
        "OR EXISTS (SELECT FROM pg_file_settings f WHERE lower(f.name) = lower(s.name))) "
        "ORDER BY s.name"
    )
    rows = await fetch(conn, query, timeout=2.0)
    return {str(row["name"]): (str(row["old"]), str(row["new"])) for row in rows}


async def differing(conn: Connection, wanted: Mapping[str, object]) -> list[str]:
    """Return the parameters that have other values on the server. Numbers are in base units."""
    # With archive_mode = off, the server shows no archive_command.
    query = (
        t"SELECT s.name FROM json_each_text({json.dumps(wanted)}::json) w "
        t"JOIN pg_settings s ON s.name = w.key "
        t"WHERE s.setting NOT IN (w.value, '(disabled)') ORDER BY s.name"
    )
    return [row["name"] for row in await fetch(conn, query, timeout=2.0)]


async def has_lower_setting(conn: Connection, needed: Mapping[str, int]) -> bool:
    """True if any of these parameters is lower on the server than in `needed`."""
    query = (
        t"SELECT coalesce(bool_or(current_setting(n.key)::int < n.value::int), false) "
        t"FROM json_each_text({json.dumps(needed)}::json) n"
    )
    return await value(conn, query)


async def wait_for_walsender_reload(
    conn: Connection, *, terminate_after: float = 0.5, timeout: float = 5.0
) -> None:
    """Wait until every member's walsender has read the configuration that `conn` started with.

    A walsender that sends newer WAL has read it, or does so before it handles the next reply. One
    that sends none within `terminate_after` seconds is terminated, and its standby reconnects: it
    could still release commits under an older, weaker synchronous_standby_names. Raises Unavailable
    if one remains after `timeout` seconds.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    until = loop.time() + terminate_after
    stale = {r["pid"]: r["sent"] for r in await fetch(conn, _STREAMING)}
    await fetch(conn, "SET synchronous_commit = local")
    await fetch(conn, _EMIT, timeout=timeout)
    while stale:
        sent = {r["pid"]: r["sent"] for r in await fetch(conn, _STREAMING)}
        stale = {pid: at for pid, at in stale.items() if sent.get(pid) == at}
        if stale and loop.time() >= deadline:
            raise Unavailable("postgres", f"walsenders {sorted(stale)} did not reload in time")
        if stale and loop.time() >= until:
            # Repeat it: a walsender that cannot send survives the first SIGTERM.
            query = t"SELECT pg_terminate_backend(pid) FROM unnest({list(stale)}::int[]) pid"
            await fetch(conn, query)
            until = loop.time() + terminate_after
        await asyncio.sleep(POLL_INTERVAL)


# A walsender in another state releases no commits, nor does one of a member whose application_name
# is not name@id.
_STREAMING: LiteralString = """
SELECT pid, sent_lsn::text AS sent FROM pg_stat_replication
WHERE state IN ('streaming', 'stopping') AND application_name LIKE '%@%'
"""
_EMIT = t"SELECT pg_logical_emit_message(true, {PREFIX}, 'reload')"
