"""Reads the tables' catalog rows and visibility maps, without locking any table."""

import os
from collections import ChainMap
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import LiteralString

from pgregent.postgres.connections import sql
from pgregent.warmup.autovacuum.decisions import Pages, Table

TIMEOUT_S = 30.0
_PAGE_HEADER = 24
_VISIBLE_BITS = bytes(byte & 0b01010101 for byte in range(256))
"""Each page of a table has two bits in the map: all-visible, and all-frozen."""

_SETTINGS: LiteralString = """
SELECT json_object_agg(name, reset_val) FROM pg_settings
WHERE name ~ '^((auto)?vacuum_|block_size)'
"""


async def read_settings(conn: sql.Connection) -> dict[str, str]:
    return await sql.value(conn, _SETTINGS, timeout=TIMEOUT_S)


async def read_tables(
    conn: sql.Connection, settings: dict[str, str], lost_at: float, *, after: int, most: int
) -> list[Table]:
    """Return the tables that autovacuum may analyze, in the order of their OIDs."""
    query = t"""
        SELECT c.oid::int8, coalesce(pg_relation_filepath(c.oid), '') AS path,
               reltuples, relpages, options,
               convert_to(format('%s.%I', relnamespace::regnamespace, relname),
                          getdatabaseencoding()) AS name,
               (SELECT 1 FROM pg_statistic WHERE starelid = c.oid LIMIT 1) IS NOT NULL
                   AS has_statistics,
               greatest(pg_stat_get_last_analyze_time(c.oid),
                        pg_stat_get_last_autoanalyze_time(c.oid),
                        '-infinity') >= to_timestamp({lost_at}) AS was_analyzed
        FROM pg_class c, LATERAL (
            SELECT json_object_agg(option_name, option_value) AS options
            FROM pg_options_to_table(c.reloptions)) AS own
        WHERE c.oid > {after}::int8::oid AND relkind IN ('r', 'm') AND relpersistence = 'p'
          AND c.oid <> 'pg_statistic'::regclass
          AND coalesce((options ->> 'autovacuum_enabled')::bool, true)
        ORDER BY c.oid LIMIT {most}
    """
    rows = await sql.fetch(conn, query, timeout=TIMEOUT_S)
    for row in rows:
        row["options"] = ChainMap(row["options"] or {}, settings)
    return [Table(**row) for row in rows]


def read_pages(data_dir: Path, path: str, block_size: int) -> Pages:
    """Count a table's pages and changed pages in its files, as of the last checkpoint or later. A
    table that was just dropped has no `path`. Raises OSError."""
    file = f"{data_dir}/{path}"
    total = 0
    with suppress(FileNotFoundError):
        for segment in count() if path else ():
            total += os.stat(f"{file}.{segment}" if segment else file).st_size // block_size
    changed = 0
    with suppress(FileNotFoundError), open(f"{file}_vm", "rb") as visibility_map:
        changed = total
        while block := visibility_map.read(block_size):
            changed -= int.from_bytes(block[_PAGE_HEADER:].translate(_VISIBLE_BITS)).bit_count()
    return Pages(total=total, changed=changed)
