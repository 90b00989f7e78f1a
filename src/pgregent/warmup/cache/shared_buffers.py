"""Finds the blocks in shared_buffers. PostgreSQL does not read its hottest blocks again, so the
kernel drops its copies of them."""

import struct
from contextlib import suppress
from typing import LiteralString

from psycopg.sql import SQL, Identifier

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.warmup.cache.block_map import pack
from pgregent.warmup.cache.page_cache import BLOCK
from pgregent.warmup.pace import Pace

_SEGMENT = (1 << 30) // BLOCK
_LISTING_S = 120.0
_ESTIMATE_S = 3.0
"""DROP DATABASE waits for other sessions for 5 s."""

# The owner of the schema could put code of its own in the place of the view.
_EXTENSION: LiteralString = """
SELECT nspname
FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace, pg_database, pg_roles r
WHERE extname = 'pg_buffercache' AND datname = current_database() AND rolsuper
  AND r.oid = CASE nspowner WHEN 'pg_database_owner'::regrole THEN datdba ELSE nspowner END
"""
_LIST = SQL("""
DECLARE buffers CURSOR WITH HOLD FOR
SELECT CASE reltablespace WHEN 1663 THEN 'base' ELSE format('pg_tblspc/%s/PG_%s_%s', reltablespace,
           {major}, (SELECT catalog_version_no FROM pg_control_system())) END
       || format('/%s/%s', reldatabase, relfilenode)
       || (ARRAY['', '_fsm', '_vm'])[relforknumber + 1] AS path, block / {segment} AS segment,
       string_agg(int4send((block % {segment})::int), '') AS blocks
FROM (SELECT *, relblocknumber * (SELECT current_setting('block_size')::int) / {block} AS block
      FROM {view} WHERE usagecount > 1 AND reldatabase <> 0 AND relforknumber < 3) AS hot
GROUP BY reltablespace, reldatabase, relfilenode, relforknumber, segment
""")
_BUSIEST_DATABASES: LiteralString = """
SELECT datname, pg_size_bytes(current_setting('shared_buffers')) AS room FROM pg_database
WHERE datallowconn AND NOT datistemplate AND datconnlimit <> -2
ORDER BY pg_stat_get_db_blocks_hit(oid) DESC LIMIT 10
"""
_MOST_HIT: LiteralString = """
SELECT pg_relation_filepath(oid) AS path, hits / relpages AS hits_per_page,
       relpages * current_setting('block_size')::int8 AS size
FROM (SELECT oid, relpages, pg_stat_get_blocks_hit(oid) AS hits FROM pg_class
      WHERE relpersistence = 'p' AND relpages > 0 AND NOT relisshared) AS relations
WHERE hits >= 2.0 * relpages ORDER BY hits_per_page DESC LIMIT 2000
"""


async def find_shared_buffers(config: ServerConfig, pace: Pace) -> dict[str, bytes]:
    """Return each file's packed blocks. Blocks its event loop. Raises Refused, Unavailable,
    Interrupted."""
    async with config.local_session() as conn:
        databases = await sql.fetch(conn, _BUSIEST_DATABASES, timeout=_ESTIMATE_S)
        with suppress(Refused, Unavailable):  # For example, temp_file_limit may end the listing.
            if schema := await sql.value(conn, _EXTENSION, timeout=_ESTIMATE_S):
                return await _list(conn, Identifier(schema, "pg_buffercache"), pace)
    room = databases[0]["room"] if databases else 0
    return await _estimate(config, [row["datname"] for row in databases], room)


async def _list(conn: sql.Connection, view: Identifier, pace: Pace) -> dict[str, bytes]:
    found: dict[str, bytes] = {}
    major = sql.major_of(conn)
    query = _LIST.format(view=view, major=major, segment=_SEGMENT, block=BLOCK)
    await sql.fetch(conn, query, timeout=_LISTING_S)
    while rows := await sql.fetch(conn, "FETCH 10 FROM buffers", timeout=_LISTING_S):
        for row in rows:
            bitmap = bytearray(_SEGMENT // 8)
            for (block,) in struct.iter_unpack("!i", row["blocks"]):
                bitmap[block // 8] |= 1 << block % 8
            found[_file(row["path"], row["segment"])] = pack(int.from_bytes(bitmap, "little"))
            pace.rest()
    return found


async def _estimate(config: ServerConfig, databases: list[str], room: int) -> dict[str, bytes]:
    """Take the relations with the most hits per page, as long as they fit into `room` bytes."""
    relations: list[tuple[int, int, str]] = []
    for database in databases:
        # `doctor` reports a database that accepts no session. Its page cache is still listed.
        with suppress(Refused, Unavailable, Bug):
            async with config.local_session(database) as conn:
                rows = await sql.fetch(conn, _MOST_HIT, timeout=_ESTIMATE_S)
            relations += [(r["hits_per_page"], r["size"], r["path"]) for r in rows if r["path"]]
    found: dict[str, bytes] = {}
    for _, size, path in sorted(relations, reverse=True):
        if size <= room:
            room -= size
            for segment, left in enumerate(range(size // BLOCK, 0, -_SEGMENT)):
                found[_file(path, segment)] = pack((1 << min(left, _SEGMENT)) - 1)
    return found


def _file(path: str, segment: int) -> str:
    return f"{path}.{segment}" if segment else path
