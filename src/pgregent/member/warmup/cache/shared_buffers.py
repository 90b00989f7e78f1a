"""Finds the blocks in shared_buffers. PostgreSQL does not read its hottest blocks again, so the
kernel drops its copies of them."""

import struct
from string.templatelib import Template
from typing import LiteralString

from pgregent.member.warmup.cache.block_map import pack
from pgregent.member.warmup.cache.page_cache import BLOCK
from pgregent.member.warmup.pace import Pace
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance

_SEGMENT = (1 << 30) // BLOCK
_LISTING_S = 120.0
_QUERY_S = 10.0

# The owner of the schema could put code of its own in the place of the view.
_EXTENSION: LiteralString = """
SELECT nspname AS schema, rolsuper AS is_trusted
FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace, pg_database, pg_roles r
WHERE extname = 'pg_buffercache' AND datname = current_database()
  AND r.oid = CASE nspowner WHEN 'pg_database_owner'::regrole THEN datdba ELSE nspowner END
"""
_IS_INSTALLED: LiteralString = """
SELECT EXISTS (SELECT FROM pg_available_extensions() WHERE name = 'pg_buffercache')
"""
_CREATE = "run `CREATE EXTENSION pg_buffercache` in the database postgres"


async def find_extension(conn: sql.Connection) -> tuple[str, str]:
    """Return the schema of pg_buffercache, or else what the operator has to do to provide it.
    Raises Refused, Unavailable."""
    for row in await sql.fetch(conn, _EXTENSION, timeout=_QUERY_S):
        if row["is_trusted"]:
            return row["schema"], ""
        return "", "move pg_buffercache in the database postgres to a schema that a superuser owns"
    if await sql.value(conn, _IS_INSTALLED, timeout=_QUERY_S):
        return "", _CREATE
    return "", f"install PostgreSQL's contrib modules, and {_CREATE}"


def _cursor_query(schema: str, major: int) -> Template:
    return t"""
        DECLARE buffers CURSOR WITH HOLD FOR
        SELECT CASE reltablespace WHEN 1663 THEN 'base'
                   ELSE format('pg_tblspc/%s/PG_%s_%s', reltablespace, {major:l},
                               (SELECT catalog_version_no FROM pg_control_system())) END
               || format('/%s/%s', reldatabase, relfilenode)
               || (ARRAY['', '_fsm', '_vm'])[relforknumber + 1] AS path,
               block / {_SEGMENT:l} AS segment,
               string_agg(int4send((block % {_SEGMENT:l})::int), '') AS blocks
        FROM (SELECT *, relblocknumber * (SELECT current_setting('block_size')::int) / {BLOCK:l}
                            AS block
              FROM {schema:i}.pg_buffercache
              WHERE usagecount > 1 AND reldatabase <> 0 AND relforknumber < 3) AS hot
        GROUP BY reltablespace, reldatabase, relfilenode, relforknumber, segment
    """


async def list_blocks(instance: Instance, schema: str, pace: Pace) -> dict[str, bytes]:
    """Return each file's packed blocks. Blocks its event loop. Raises Refused, Unavailable,
    Interrupted."""
    found: dict[str, bytes] = {}
    async with instance.local_session() as conn:
        query = _cursor_query(schema, sql.major_of(conn))
        await sql.fetch(conn, query, timeout=_LISTING_S)
        while rows := await sql.fetch(conn, "FETCH 10 FROM buffers", timeout=_LISTING_S):
            for row in rows:
                found[_file(row["path"], row["segment"])] = _pack_numbers(row["blocks"])
                pace.rest()
    return found


def _pack_numbers(numbers: bytes) -> bytes:
    bitmap = bytearray(_SEGMENT // 8)
    for (block,) in struct.iter_unpack("!i", numbers):
        bitmap[block // 8] |= 1 << block % 8
    return pack(int.from_bytes(bitmap, "little"))


def _file(path: str, segment: int) -> str:
    return f"{path}.{segment}" if segment else path
