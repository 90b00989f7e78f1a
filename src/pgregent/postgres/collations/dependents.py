"""The query for the indexes and partition keys that depend on each collation.

pg_depend does not suffice. It leaves out pinned collations, such as the default and `unicode`, and
those within a key's type. The query reads only catalogs, and locks no table of a user.
"""

DEPENDENTS = rt"""
WITH RECURSIVE objects AS (
    SELECT indexrelid AS object, indrelid AS owner, indkey AS columns, indcollation AS collations,
           indclass AS classes, indnkeyatts AS width, true AS is_ordered,
           concat(indexprs, indpred) AS trees
    FROM pg_index JOIN pg_class c ON c.oid = indexrelid
    WHERE indexrelid >= 16384 AND relkind = 'i' AND relpersistence <> 't'
  UNION ALL
    SELECT partrelid, partrelid, partattrs, partcollation, partclass, partnatts, partstrat = 'r',
           concat(partexprs)
    FROM pg_partitioned_table JOIN pg_class c ON c.oid = partrelid WHERE relpersistence <> 't'
), keys AS (
    SELECT object, collations[n] AS coll, amname = 'btree' AS is_btree,
           is_ordered AND amname <> 'hash' AND opcname !~ '_pattern_ops$' AS is_ordered,
           (SELECT atttypid FROM pg_attribute
            WHERE attrelid = CASE columns[n] WHEN 0 THEN nullif(object, owner) ELSE owner END
              AND attnum = CASE columns[n] WHEN 0 THEN n + 1 ELSE columns[n] END) AS type
    FROM objects CROSS JOIN generate_series(0, width - 1) n
    JOIN pg_opclass o ON o.oid = classes[n] JOIN pg_am a ON a.oid = opcmethod
), parts (type, part, coll) AS (
    SELECT DISTINCT type, type, 0::oid FROM keys
  UNION
    SELECT type, inside.* FROM parts JOIN pg_type t ON t.oid = part, LATERAL (
        SELECT greatest(typbasetype, typelem), 0::oid
        UNION ALL SELECT atttypid, attcollation FROM pg_attribute
                  WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped
        UNION ALL SELECT rngsubtype, rngcollation FROM pg_range
                  WHERE t.oid IN (rngtypid, rngmultitypid)) inside
), dependents (object, coll) AS (
    -- Equality and hashes depend on the library only if the collation is not deterministic.
    SELECT object, coll FROM (
        SELECT object, coll, is_ordered FROM keys
        UNION ALL SELECT object, parts.coll, is_ordered FROM keys JOIN parts USING (type)
        -- jsonb compares its strings with the default collation.
        UNION ALL SELECT object, 100, is_ordered FROM keys JOIN parts USING (type)
                  WHERE is_btree AND part = 'jsonb'::regtype
    ) direct JOIN pg_collation c ON c.oid = coll WHERE is_ordered OR NOT collisdeterministic
  UNION
    SELECT object, unnest(string_to_array(found[1], ' '))::oid
    FROM objects, regexp_matches(trees, ':inputcollids? (?:\(o )?(\d+(?: \d+)*)', 'g') found
    WHERE trees <> ''
)
"""
"""The beginning of a statement. It defines `dependents`, with the OIDs of an index or a partitioned
table (`object`), and of a collation (`coll`)."""
