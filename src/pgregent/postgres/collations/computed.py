"""Finds the indexes, partition keys and columns that hold results of functions which another
version of PostgreSQL computes differently. It reads only catalogs, so a standby can answer too."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from string.templatelib import Template
from typing import Any, LiteralString

from pgregent.postgres.collations import in_use, release_changes
from pgregent.postgres.collations.dependents import DEPENDENTS
from pgregent.postgres.collations.model import BUILTIN, Affected
from pgregent.postgres.collations.release_changes import Locale, ReleaseChange
from pgregent.postgres.connections import sql
from pgregent.postgres.programs.installation import Version

# An object is a relation and a column's number, which is 0 for an index or a partition key.
_OBJECTS = t"""
containers (type, part) AS MATERIALIZED (
    SELECT oid, greatest(typbasetype, typelem) FROM pg_type
    UNION ALL SELECT reltype, atttypid FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
              WHERE attrelid >= 16384 AND attnum > 0 AND reltype <> 0
), parsed_types (type) AS (
    VALUES ('tsvector'::regtype::oid), ('tsquery'::regtype::oid)
    UNION SELECT c.type FROM containers c JOIN parsed_types p ON p.type = c.part
), columns AS (
    SELECT attrelid AS object, attnum::int, atttypid, attgenerated
    FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
    WHERE attrelid >= 16384 AND attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'm', 'p')
      AND relpersistence <> 't' AND NOT relispartition
      AND (attgenerated = 's' OR atttypid IN (TABLE parsed_types))
), expressions (object, attnum, trees, class, id) AS (
    SELECT object, 0, trees, 'pg_class'::regclass, object FROM objects WHERE trees <> ''
    UNION ALL SELECT object, attnum, adbin::text, 'pg_attrdef'::regclass, d.oid
              FROM columns JOIN pg_attrdef d ON (adrelid, adnum) = (object, attnum)
              WHERE attgenerated = 's'
), filled AS (
    -- A trigger, an application or a view's query may have used any configuration.
    SELECT object, attnum FROM columns WHERE attgenerated = ''
)"""
# The body of a function is text, so every function that it seems to call counts.
_CALLS = rt"""
classes (object, class) AS (
    SELECT object, unnest(classes::oid[]) FROM objects
    -- An array or a row is compared with the default operator classes of its parts.
    UNION SELECT object, o.oid FROM keys JOIN parts USING (type)
          JOIN pg_opclass o ON opcintype = part AND opcdefault JOIN pg_am a ON a.oid = opcmethod
          WHERE part <> type AND amname = 'btree'
), calls (object, attnum, root, coll) AS (
    SELECT object, attnum, found[1]::oid, found[2]::oid
    FROM expressions, regexp_matches(trees, 'funcid (\d+) [^{{}}]*:inputcollid (\d+)', 'g') found
    UNION SELECT object, 0, amproc::oid, 0 FROM classes JOIN pg_opclass o ON o.oid = class
          JOIN pg_amproc ON amprocfamily = opcfamily WHERE class >= 16384
    UNION SELECT object, attnum, 'to_tsvector(regconfig, text)'::regprocedure, 0 FROM filled
), bodies AS NOT MATERIALIZED (
    SELECT oid AS function, concat(prosrc, pg_get_function_sqlbody(oid)) COLLATE "C" AS body
    FROM pg_proc WHERE oid >= 16384 AND prolang NOT IN (12, 13)
), reached (root, function) AS (
    SELECT DISTINCT root, root FROM calls
    -- OFFSET keeps other functions from being deparsed, which would lock the tables that they read.
    UNION SELECT root, p.oid FROM reached r
          CROSS JOIN LATERAL (SELECT body FROM bodies WHERE function = r.function OFFSET 0) own
          CROSS JOIN regexp_matches(body, '((?:[^[:space:][:punct:]]|_)+)"?\s*\(', 'g') found
          JOIN pg_proc p ON proname IN (found[1]::name, lower(found[1])::name)
), called_bodies AS (
    SELECT object, attnum, body FROM calls JOIN reached USING (root) JOIN bodies USING (function)
)"""
_DICTIONARIES = rt"""
configurations (object, attnum, configuration) AS (
    SELECT object, attnum, refobjid FROM expressions JOIN pg_depend
        ON (classid, objid, objsubid) = (class, id, 0) WHERE refclassid = 'pg_ts_config'::regclass
    -- PostgreSQL 14 records the dependency of a generated column for the column itself.
    UNION SELECT object, attnum, refobjid FROM expressions JOIN pg_depend
        ON (classid, objid, objsubid) = ('pg_class'::regclass, object, attnum)
        WHERE refclassid = 'pg_ts_config'::regclass
    UNION SELECT object, attnum, c.oid FROM called_bodies
          CROSS JOIN regexp_matches(body, '[''."]([^''."]+)"?(?='')', 'g') found
          JOIN pg_ts_config c ON cfgname IN (found[1]::name, lower(found[1])::name)
    UNION SELECT object, attnum, c.oid FROM pg_ts_config c, (
        TABLE filled
        UNION SELECT object, attnum FROM expressions WHERE trees ~ ':(?!const)\w*type 3734 '
        UNION SELECT object, attnum FROM called_bodies
              WHERE body ~* 'to_ts(vector|query)"?\s*\((?!\s*''[^'']+''\s*(::[\w. ]+)?,)'
    ) any_configuration
), dictionaries AS (
    SELECT DISTINCT mapcfg AS configuration, concat_ws(
        ' ', prosrc, substring(lower(dictinitoption) FROM 'language = ''?(\w+)')) AS function
    FROM pg_ts_config_map JOIN pg_ts_dict d ON d.oid = mapdict
    JOIN pg_ts_template t ON t.oid = dicttemplate JOIN pg_proc p ON p.oid = tmpllexize
)"""
_DATABASE: LiteralString = """
SELECT datctype AS ctype, pg_encoding_to_char(encoding) AS encoding,
       pg_encoding_max_length(encoding) > 1 AS is_multibyte
FROM pg_database WHERE datname = current_database()
"""


def version_of(number: int) -> Version:
    """Convert a value of server_version_num."""
    major, minor = divmod(number, 10000)
    return Version(major=major, minor=minor)


def _uses_query(pattern: str) -> Template:
    return t"""
        {DEPENDENTS:q}, {_OBJECTS:q}, {_CALLS:q}, {_DICTIONARIES:q}, uses AS (
            SELECT object, attnum, prosrc AS function, coll
            FROM calls JOIN reached USING (root) JOIN pg_proc p ON p.oid = function
            WHERE prolang IN (12, 13) AND prosrc ~ {pattern}
            UNION SELECT object, attnum, function, 0 FROM configurations
                  JOIN dictionaries USING (configuration) WHERE function ~ {pattern}
        )
        SELECT object::int8, relkind = 'i' AS is_index, function,
               (SELECT CASE collprovider WHEN 'b' THEN to_jsonb(c) ->> 'colllocale' ELSE '' END
                FROM pg_collation c WHERE c.oid = coll AND collprovider <> 'd') AS builtin,
               format('%I.%I', nspname, relname) AS relation, quote_ident(attname) AS column
        FROM uses JOIN pg_class r ON r.oid = object JOIN pg_namespace n ON n.oid = relnamespace
        LEFT JOIN pg_attribute a ON (attrelid, a.attnum) = (object, uses.attnum)
        ORDER BY relation, attname
    """


async def affected(conn: sql.Connection, *, old: Version, new: Version) -> Affected | None:
    """Return what `new` reads otherwise than `old` has written it, in the session's database. The
    server may be of either version. Raises Refused, Unavailable."""
    changes = release_changes.between(old, new)
    pattern = f"^({'|'.join(one.functions for one in changes)})$"
    if not (uses := await sql.fetch(conn, _uses_query(pattern), timeout=in_use.TIMEOUT_S)):
        return None
    default = await in_use.default_collation(conn)
    (row,) = await sql.fetch(conn, _DATABASE, timeout=in_use.TIMEOUT_S)
    definition = default.definition
    builtin = definition.locale if definition.provider == BUILTIN else ""
    return _judge(
        default.database, Locale(default=definition, builtin=builtin, **row), uses, changes
    )


def _judge(
    name: str,
    default: Locale,
    uses: Sequence[Mapping[str, Any]],
    changes: Sequence[ReleaseChange],
) -> Affected | None:
    """Return the objects of the database `name` that the changes affect, if any. The `builtin` of a
    use is None if it has the database's default collation, or none."""
    by_call: dict[tuple[str, str | None], list[ReleaseChange]] = {}
    for function, builtin in {(use["function"], use["builtin"]) for use in uses}:
        locale = default if builtin is None else replace(default, builtin=builtin)
        by_call[function, builtin] = [one for one in changes if one.concerns(function, locale)]
    if not (found := [use for use in uses if by_call[use["function"], use["builtin"]]]):
        return None
    causes = sorted({(one.since, one.what) for some in by_call.values() for one in some})
    tables = [use for use in found if not use["is_index"]]
    columns = (f"{use['relation']}.{use['column']}" for use in tables if use["column"])
    return Affected(
        database=name,
        causes=tuple(f"{what} ({since})" for since, what in causes),
        indexes={use["object"]: use["relation"] for use in found if use["is_index"]},
        partitioned=tuple(dict.fromkeys(use["relation"] for use in tables if not use["column"])),
        columns=tuple(dict.fromkeys(columns)),
    )
