"""Reads the tables' catalog rows and visibility maps, without locking any table."""

import os
from collections import ChainMap
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import LiteralString

from pgregent.adapters.postgres import sql
from pgregent.warmup.autovacuum.decisions import Pages, Table

TIMEOUT_S = 30.0
_PAGE_HEADER = 24
_VISIBLE_BITS = bytes(byte & 0b01010101 for byte in range(256))
"""Each page of a table has two bits in the map: all-visible, and all-frozen."""

_SETTINGS: LiteralString = """
SELECT json_object_agg(name, reset_val) FROM pg_settings
WHERE name ~ '^((auto)?vacuum_|maintenance_work_mem|block_size)'
"""
# A TOAST table takes the storage parameters that it lacks from its main table.
_TABLES: LiteralString = """
SELECT c.oid::int8, coalesce(pg_relation_filepath(c.oid), '') AS path, reltuples, relpages, options,
       convert_to(format('%%s.%%I', relnamespace::regnamespace, relname), getdatabaseencoding())
           AS name,
       relkind <> 't' AND c.oid <> 'pg_statistic'::regclass AS can_analyze,
       (SELECT 1 FROM pg_statistic WHERE starelid = c.oid LIMIT 1) IS NOT NULL AS has_statistics,
       greatest(pg_stat_get_last_analyze_time(c.oid), pg_stat_get_last_autoanalyze_time(c.oid),
                '-infinity') >= to_timestamp(%s) AS was_analyzed,
       greatest(pg_stat_get_last_vacuum_time(c.oid), pg_stat_get_last_autovacuum_time(c.oid),
                '-infinity') >= to_timestamp(%s) AS was_vacuumed,
       pg_stat_get_dead_tuples(c.oid) AS dead_rows
FROM pg_class c, LATERAL (
    SELECT json_object_agg(option_name, option_value) AS options FROM pg_options_to_table((
        SELECT m.reloptions FROM pg_depend JOIN pg_class m ON m.oid = refobjid
        WHERE c.relkind = 't' AND classid = c.tableoid AND objid = c.oid AND m.reltoastrelid = c.oid
    ) || c.reloptions)) AS merged
WHERE c.oid > %s::int8::oid AND relkind IN ('r', 'm', 't') AND relpersistence = 'p'
  AND coalesce((options ->> 'autovacuum_enabled')::bool, true)
ORDER BY c.oid LIMIT %s
"""


async def read_settings(conn: sql.Connection) -> dict[str, str]:
    return await sql.value(conn, _SETTINGS, timeout=TIMEOUT_S)


async def read_tables(
    conn: sql.Connection, settings: dict[str, str], lost_at: float, *, after: int, most: int
) -> list[Table]:
    """Return the tables that autovacuum would process, in the order of their OIDs."""
    rows = await sql.fetch(conn, _TABLES, (lost_at, lost_at, after, most), timeout=TIMEOUT_S)
    for row in rows:
        row["options"] = ChainMap(row["options"] or {}, settings)
    return [Table(**row) for row in rows]


def read_pages(data_dir: Path, path: str, block_size: int) -> Pages:
    """The files are those of the last checkpoint, or newer. Raises OSError."""
    file = f"{data_dir}/{path}"
    total = 0
    with suppress(FileNotFoundError):
        for segment in count() if path else ():
            total += os.stat(f"{file}.{segment}" if segment else file).st_size // block_size
    visible = 0
    visible_end = 0
    with suppress(FileNotFoundError), open(f"{file}_vm", "rb") as visibility_map:
        for first in range(0, total, 4 * (block_size - _PAGE_HEADER)):
            content = visibility_map.read(block_size)[_PAGE_HEADER:]
            if bits := int.from_bytes(content.translate(_VISIBLE_BITS), "little"):
                visible += bits.bit_count()
                visible_end = first + (bits.bit_length() + 1) // 2
    return Pages(total=total, changed=total - visible, appended=total - visible_end)
