"""Which indexes depend on a collation, and which version another server gives it."""

from typing import LiteralString

import pytest
from psycopg.sql import SQL, Literal

from pgregent.core.errors import Refused
from pgregent.postgres.collations import in_use, stale, trial
from pgregent.postgres.collations.model import BUILTIN, ICU, LIBC, Definition
from pgregent.postgres.connections import sql
from tests.rigs.postgresql.pg import ADMIN, Servers

SCHEMA = """
CREATE COLLATION blind (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE DOMAIN word AS text COLLATE "sv-x-icu";
CREATE TYPE span AS RANGE (subtype = text, collation = "fr-x-icu");
CREATE TYPE pair AS (n int, words word[]);
CREATE TABLE t (n int, plain text, en text COLLATE "en-x-icu", word word, span span, pair pair,
                spans span_multirange, doc jsonb, blind text COLLATE blind,
                unindexed text COLLATE "da-x-icu");
CREATE INDEX "By default" ON t (plain);
CREATE INDEX by_column ON t (n, en);
CREATE INDEX by_expression ON t (length(upper(plain COLLATE "tr-x-icu")));
CREATE INDEX by_predicate ON t (n) WHERE plain COLLATE "de-x-icu" > 'm';
CREATE INDEX by_rows ON t (n) WHERE (n, plain COLLATE "de-x-icu") > (1, 'm');
CREATE INDEX by_domain ON t (word);
CREATE INDEX by_range ON t USING gist (span);
CREATE INDEX by_ranges ON t USING gist (spans);
CREATE INDEX by_composite ON t (pair);
CREATE INDEX by_json ON t (doc);
CREATE INDEX by_blind_hash ON t USING hash (blind);
CREATE INDEX not_included ON t (n) INCLUDE (en, span);
CREATE INDEX not_hash ON t USING hash (en);
CREATE INDEX not_pattern ON t (en text_pattern_ops);
CREATE INDEX not_json ON t USING gin (doc);
CREATE TABLE ranged (name text COLLATE "en-x-icu" PRIMARY KEY) PARTITION BY RANGE (name);
CREATE TABLE part PARTITION OF ranged DEFAULT;
CREATE TABLE listed (name text COLLATE "en-x-icu") PARTITION BY LIST (name);
"""


@pytest.mark.postgresql(15, 17)
async def test_each_collation_has_the_indexes_and_partition_keys_that_its_order_decides(
    servers: Servers,
) -> None:
    pg = await servers.primary("a")
    await pg.execute(SCHEMA)
    async with pg.session() as conn:
        found = {one.name: one for one in await in_use.collations_in_use(conn)}
        tried = await trial.try_definitions(conn, (one.definition for one in found.values()))
        assert {one.name: one for one in await in_use.collations_in_use(conn)} == found
    assert {name: one.indexes.names for name, one in found.items()} == {
        "": ('public."By default"', "public.by_json"),
        'pg_catalog."da-x-icu"': (),
        'pg_catalog."de-x-icu"': ("public.by_predicate", "public.by_rows"),
        'pg_catalog."en-x-icu"': ("public.by_column", "public.part_pkey"),
        'pg_catalog."fr-x-icu"': ("public.by_range", "public.by_ranges"),
        'pg_catalog."sv-x-icu"': ("public.by_composite", "public.by_domain"),
        'pg_catalog."tr-x-icu"': ("public.by_expression",),
        "public.blind": ("public.by_blind_hash",),
    }
    english = found['pg_catalog."en-x-icu"']
    assert english.partitioned.names == ("public.ranged",)
    assert english.recorded == english.actual != ""
    assert all(tried[one.definition].version == one.actual for one in found.values())


@pytest.mark.postgresql(16)
async def test_a_server_says_which_definitions_it_cannot_use(servers: Servers) -> None:
    usable = Definition(provider=LIBC, locale="C", ctype="C.UTF-8")
    unusable = {
        Definition(provider=ICU, locale="en"),  # The embedded build has no ICU.
        Definition(provider=BUILTIN, locale="C"),
        Definition(provider=LIBC, locale="xx_XX.UTF-8", ctype="C"),
        Definition(provider=LIBC, locale="C", ctype="xx_XX.UTF-8"),
    }
    async with (await servers.primary("a")).session() as conn:
        tried = await trial.try_definitions(conn, (usable, *unusable))
    assert {definition for definition, one in tried.items() if one.error} == unusable


async def test_an_index_is_stale_until_it_is_rebuilt_or_gone(servers: Servers) -> None:
    pg = await servers.primary("a", allow_in_place_tablespaces=True)
    await pg.execute("CREATE TABLESPACE other LOCATION ''")
    changes: dict[str, LiteralString] = {
        "renamed": "ALTER INDEX renamed_pkey RENAME TO renamed_key",
        "retyped": "ALTER TABLE retyped ALTER name TYPE varchar",
        "moved": "ALTER INDEX moved_pkey SET TABLESPACE other",
        "rebuilt": "REINDEX TABLE rebuilt",
        "replaced": "REINDEX TABLE CONCURRENTLY replaced",
        "rewritten": "VACUUM FULL rewritten",
        "dropped": "DROP TABLE dropped",
    }
    for table in changes:
        await pg.execute(f"CREATE TABLE {table} (name text PRIMARY KEY, n int UNIQUE)")
    async with pg.session() as conn:
        assert not await stale.recorded_databases(conn, 5)
        await stale.record(conn, [""])
        assert (await stale.stale_indexes(conn, 5)).count == len(changes)
        for change in changes.values():
            await pg.execute(change)
        left = ("public.moved_pkey", "public.renamed_key", "public.retyped_pkey")
        assert (await stale.stale_indexes(conn, 5)).names == left
        await stale.record(conn, ["no_such_collation"])
        assert (await stale.stale_indexes(conn, 5)).names == left
        assert await stale.recorded_databases(conn, 5) == ["postgres"]


async def test_the_record_keeps_the_operators_comments(servers: Servers) -> None:
    pg = await servers.primary("a")
    await pg.execute("CREATE TABLE names (name text PRIMARY KEY, n int UNIQUE)")
    entry = "SELECT concat_ws('/', oid, relfilenode, 0) FROM pg_class WHERE relname = 'names_n_key'"
    async with pg.session() as conn:
        text = f"It's 100% mine,\n\nnot 1 or {await sql.value(conn, entry)} \\"
        for target, read in (
            ("TABLESPACE pg_global", "SELECT shobj_description(1664, 'pg_tablespace')"),
            ('COLLATION "default"', "SELECT obj_description(100, 'pg_collation')"),
        ):
            write = SQL("COMMENT ON {} IS {}").format
            await conn.execute(write(SQL(target), Literal(text)))
            await stale.record(conn, [""])
            first = await sql.value(conn, read)
            await conn.execute(write(SQL(target), Literal(f"{first}\nLater")))
            assert await stale.recorded_databases(conn, 5) == ["postgres"]
            assert (await stale.stale_indexes(conn, 5)).names == ("public.names_pkey",)
            await stale.record(conn, [""])
            assert (await sql.value(conn, read)).rpartition("\n")[0] == f"{text}\nLater"


async def test_a_comment_in_another_encoding_is_not_overwritten(servers: Servers) -> None:
    pg = await servers.primary("a")
    await pg.execute("CREATE TABLE names (name text PRIMARY KEY)")
    await pg.execute("CREATE DATABASE old ENCODING LATIN1 LOCALE 'C' TEMPLATE template0")
    async with sql.session(pg.server, ADMIN, timeout=5, dbname="old") as old, pg.session() as conn:
        await old.execute("COMMENT ON TABLESPACE pg_global IS 'Gr\u00fc\u00dfe'")
        with pytest.raises(Refused, match="pg_global"):
            await stale.record(conn, [""])
        assert (await stale.stale_indexes(conn, 5)).count == 1
        read = "SELECT shobj_description(1664, 'pg_tablespace')"
        assert await sql.value(old, read) == "Gr\u00fc\u00dfe"
