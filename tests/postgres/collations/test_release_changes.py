"""Which indexes and columns another version of PostgreSQL reads differently. The first test
compares the table of such changes with real servers, and takes a new major version from MAJORS."""

import asyncio
from itertools import pairwise
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.common.utilities.postgresql_versions import MAJORS, Since
from pgregent.postgres.collations import computed, stale
from pgregent.postgres.collations.model import Affected
from pgregent.postgres.connections import sql
from pgregent.postgres.programs.installation import Version, postgres_version
from tests.rigs import conda
from tests.rigs.postgresql.pg import ADMIN, Pg, Servers, servers_of, template_of
from tests.rigs.postgresql.versions import bin_dir_of

WITH_EXTENSIONS = {
    "16": ("postgresql=16.14",),
    "18.0": ("postgresql=18.0", "icu=75"),
    "18": ("postgresql=18.6",),
}
"""The embedded builds have no extensions."""
BUILTIN = "LOCALE_PROVIDER builtin BUILTIN_LOCALE"
DATABASES = {
    "c": (14, "LOCALE 'C'"),
    "libc": (14, "LOCALE 'C.utf8'"),
    "icu": (17, "LOCALE 'C.utf8' LOCALE_PROVIDER icu ICU_LOCALE 'en'"),
    "icu_c": (17, "LOCALE 'C' LOCALE_PROVIDER icu ICU_LOCALE 'en'"),
    "turkish_c": (17, "LOCALE 'C' LOCALE_PROVIDER icu ICU_LOCALE 'tr'"),
    "bytes": (17, f"LOCALE 'C.utf8' {BUILTIN} 'C'"),
    "bytes_c": (17, f"LOCALE 'C' {BUILTIN} 'C'"),
    "unicode": (17, f"LOCALE 'C.utf8' {BUILTIN} 'C.UTF-8'"),
    "unicode_c": (17, f"LOCALE 'C' {BUILTIN} 'C.UTF-8'"),
    "fast": (18, f"LOCALE 'C.utf8' {BUILTIN} 'PG_UNICODE_FAST'"),
}
"""The first version in which each is tried, and its options."""
WORDS = (
    "IRMAK İzmir ΟΔΟΣ a.Σ ʰΣ Äpfel ЖУК straße soft\u00adhyphen a«b aⅠ a\u05b0b a\u0363b \u0363b "
    "aſ added emergency abwickeln abgebildet ίσα αδιικό divano absenţa avlöste aftaget aalmoezen "
    "bijoux brokeriai tvers constitucion"
)
"""These include a word that each new stemmer has changed."""
LABELS = ("top", "IRMAK", "Äpfel", "straße")
# The text search parser also changes with each new combining mark, which the table leaves out.
CHARACTERS = """
SELECT 'a' || chr(n) || chr(803) FROM generate_series(33, 131000) n
WHERE n NOT BETWEEN 13312 AND 40959 AND n NOT BETWEEN 44032 AND 63743
"""
SCHEMA = f"""
CREATE EXTENSION citext; CREATE EXTENSION fuzzystrmatch; CREATE EXTENSION ltree;
CREATE EXTENSION pageinspect; CREATE EXTENSION pg_trgm; CREATE EXTENSION unaccent;
CREATE FUNCTION plain(text) RETURNS text IMMUTABLE RETURN unaccent($1);
CREATE TABLE t (w text);
CREATE VIEW words (w) AS SELECT string_to_table('{WORDS}', ' ');
CREATE VIEW characters (w) AS {CHARACTERS} UNION ALL TABLE words;
CREATE TABLE paths (p ltree[]); CREATE INDEX labels ON paths USING gist (p);
"""


def programs(name: str) -> Path:
    packages = WITH_EXTENSIONS.get(name)
    return conda.bin_dir(packages) if packages else bin_dir_of(int(name))


def connect(pg: Pg, database: str) -> psycopg.Connection[Any]:
    login = {"user": ADMIN.user, "password": ADMIN.password, "dbname": database}
    conninfo = psycopg.conninfo.make_conninfo(host=pg.server.host, port=pg.port, **login)
    return psycopg.connect(conninfo, autocommit=True)


def indexes_to_try(database: str, languages: list[str]) -> dict[str, tuple[str, str, str]]:
    """Return each index's definition, an expression for its entries, and the view of samples."""
    expressions = {"simple": ("to_tsvector('simple', w)", "words")}
    if database == "libc":
        expressions |= {name: (f"to_tsvector('{name}', w)", "words") for name in languages}
        expressions |= {
            "unaccented": ("plain(w)", "characters"),
            "normalized": ("normalize(w, NFKD)", "characters"),
            "hashed": ("hashtextextended(w, 1)", "characters"),
            "sounds": ("dmetaphone(w)", "words"),
        }
    # Other versions of the C library and of ICU know other characters.
    samples = "characters" if BUILTIN in DATABASES[database][1] else "words"
    expressions["lowered"] = ("lower(w)", samples)
    return {name: (f"(({one}))", one, view) for name, (one, view) in expressions.items()} | {
        "trigrams": ("USING gin (w gin_trgm_ops)", "show_trgm(w)", "words"),
        "blind": ("((w::citext))", "citext_hash(w::citext)", samples),
    }


def entries(pg: Pg, database: str, languages: list[str]) -> dict[str, object]:
    """Create the database, and return what this server would store in each of its indexes."""
    with connect(pg, "postgres") as conn:
        options = f"TEMPLATE template0 ENCODING UTF8 {DATABASES[database][1]}"
        conn.execute(f"CREATE DATABASE {database} {options}".encode())
    found: dict[str, object] = {}
    with connect(pg, database) as conn:
        conn.execute(SCHEMA.encode())
        for name, (definition, entry, view) in indexes_to_try(database, languages).items():
            conn.execute(f"CREATE INDEX {name} ON t {definition}".encode())
            query = f"SELECT md5(string_agg(({entry})::text, ' ')) FROM {view}"
            found[name] = conn.execute(query.encode()).fetchall()
        for label in LABELS[: 2 if "LOCALE 'C' " in f"{options} " else None]:
            conn.execute("INSERT INTO paths VALUES (ARRAY[%s::ltree])", (label,))
        page = "SELECT key_data FROM gist_page_items_bytea(get_raw_page('labels', 0))"
        found["labels"] = conn.execute(page).fetchall()
    return found


async def affected(pg: Pg, database: str, old: Version, new: Version) -> Affected | None:
    async with sql.session(pg.server, ADMIN, timeout=5, dbname=database) as conn:
        return await computed.affected(conn, old=old, new=new)


@pytest.mark.needs("micromamba", "prerelease")
@pytest.mark.parametrize(
    ("first", "second"), [*pairwise(map(str, MAJORS)), ("18.0", "18"), ("17", str(max(MAJORS)))]
)
async def test_exactly_the_indexes_whose_entries_change_are_found(first: str, second: str) -> None:
    old, new = (postgres_version(programs(name)) for name in (first, second))
    wrong: dict[str, object] = {}
    for name in (first, second):
        await asyncio.to_thread(template_of, programs(name))
    with servers_of(programs(first)) as earlier, servers_of(programs(second)) as later:
        before, after = await earlier.primary("a"), await later.primary("b")
        query = "SELECT cfgname FROM pg_ts_config WHERE cfgname <> 'simple'"
        languages = [str(name) for (name,) in await before.execute(query)]
        for database, (since, _) in DATABASES.items():
            if since > old.major:
                continue
            stored, expected = (entries(pg, database, languages) for pg in (before, after))
            changed = {f"public.{name}" for name in stored if stored[name] != expected[name]}
            for pg in (before, after):  # The check asks the old server, and the record the new one.
                found = await affected(pg, database, old, new)
                named = set(found.indexes.values() if found else ())
                if named != changed:
                    wrong[database] = {"missed": changed - named, "needless": named - changed}
    assert not wrong


OBJECTS = """
CREATE EXTENSION ltree; CREATE EXTENSION unaccent;
CREATE TEXT SEARCH CONFIGURATION own (COPY = english);
CREATE TEXT SEARCH CONFIGURATION bare (COPY = simple);
ALTER TEXT SEARCH CONFIGURATION bare ALTER MAPPING FOR word WITH unaccent, simple;
CREATE FUNCTION in_c(regdictionary, text) RETURNS text IMMUTABLE STRICT LANGUAGE c
    AS '$libdir/unaccent', 'unaccent_dict';
CREATE FUNCTION "Inner"(text) RETURNS tsvector IMMUTABLE LANGUAGE plpgsql
    AS $$BEGIN RETURN TO_TSVECTOR ('pg_catalog.german', $1); END$$;
CREATE FUNCTION nested(text) RETURNS tsvector IMMUTABLE LANGUAGE sql AS 'SELECT public."Inner"($1)';
CREATE FUNCTION by_default(text) RETURNS tsvector IMMUTABLE RETURN to_tsvector($1);
CREATE FUNCTION danish(text) RETURNS tsvector IMMUTABLE RETURN to_tsvector('danish', $1);
CREATE FUNCTION unaccent_dict(text) RETURNS text IMMUTABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN unaccent_dict($1); END';
CREATE DOMAIN words AS tsvector;
CREATE TYPE pair AS (n int, words words[]);
CREATE TABLE t (body text, language regconfig, doc jsonb, path ltree, "Filled" tsvector,
    domain words, inside pair, query tsquery, dropped tsvector,
    english tsvector GENERATED ALWAYS AS (to_tsvector('english', body)) STORED,
    danish tsvector GENERATED ALWAYS AS (to_tsvector('danish', body)) STORED,
    bare text GENERATED ALWAYS AS (in_c('unaccent', body)) STORED,
    CONSTRAINT by_exclusion EXCLUDE USING gist (path WITH =));
ALTER TABLE t DROP dropped;
CREATE FUNCTION uncalled() RETURNS bigint RETURN (SELECT count(*) FROM t);
CREATE INDEX "By own" ON t USING gin (to_tsvector('own', body));
CREATE INDEX by_dictionary ON t USING gist (to_tsvector('bare', body));
CREATE INDEX by_column ON t USING gin (to_tsvector(language, body));
CREATE INDEX by_json ON t USING gin (jsonb_to_tsvector('english', doc, '"all"'));
CREATE INDEX by_predicate ON t (body) WHERE danish @@ plainto_tsquery('english', 'added');
CREATE INDEX by_c ON t (in_c('unaccent', body));
CREATE INDEX by_nested ON t USING gin (nested(body));
CREATE INDEX by_setting ON t USING gin (by_default(body));
CREATE INDEX not_simple ON t USING gin (to_tsvector('simple', body));
CREATE INDEX not_danish ON t USING gin (danish(body));
CREATE INDEX not_namesake ON t (unaccent_dict(body));
CREATE INDEX not_stored ON t USING gin ("Filled");
CREATE INDEX not_lower ON t (lower(body));
CREATE INDEX not_btree ON t (path);
CREATE TABLE whole (body text, words tsvector) PARTITION BY HASH (in_c('unaccent', body));
CREATE TABLE part PARTITION OF whole FOR VALUES WITH (MODULUS 1, REMAINDER 0);
CREATE INDEX ON whole USING gin (to_tsvector('english', body));
CREATE VIEW unstored AS SELECT body, english FROM t;
CREATE MATERIALIZED VIEW snapshot AS TABLE unstored;
CREATE INDEX by_snapshot ON snapshot USING gin (to_tsvector('english', body));
"""
V17, V18 = Version(major=17, minor=10), Version(major=18, minor=6)


@pytest.mark.postgresql(14, 17, 19)
async def test_every_kind_of_object_is_found_and_no_other(servers: Servers) -> None:
    pg = await servers.primary("a")
    await pg.execute("CREATE DATABASE shop TEMPLATE template0 ENCODING UTF8 LOCALE 'C.utf8'")
    with connect(pg, "shop") as conn:
        conn.execute(OBJECTS)
        conn.execute("CREATE TEMPORARY TABLE passing (words tsvector)")
        conn.execute("BEGIN; LOCK t, whole")
        found = await affected(pg, "shop", V17, V18)
    assert found
    assert {name.removeprefix("public.") for name in found.indexes.values()} == {
        *('"By own"', "by_dictionary", "by_column", "by_json", "by_predicate", "by_c"),
        *("by_nested", "by_setting", "by_exclusion", "part_to_tsvector_idx", "by_snapshot"),
    }
    assert {name.removeprefix("public.") for name in found.columns} == {
        *('t."Filled"', "t.domain", "t.inside", "t.query", "t.english", "t.bare"),
        *("whole.words", "snapshot.english"),
    }
    assert found.partitioned == ("public.whole",)
    assert await affected(pg, "shop", V18, V18) is None
    assert await affected(pg, "postgres", V17, V18) is None
    back = await affected(pg, "shop", V18, Version(major=18, minor=1))
    assert back and list(back.indexes.values()) == ["public.by_exclusion"]


@pytest.mark.postgresql(19)
async def test_the_record_has_what_a_builtin_collation_computes(servers: Servers) -> None:
    pg = await servers.primary("a")
    options = f"TEMPLATE template0 ENCODING UTF8 LOCALE 'C' {BUILTIN} 'C.UTF-8'"
    await pg.execute(f"CREATE DATABASE shop {options}")
    with connect(pg, "shop") as conn:
        conn.execute("""
            CREATE EXTENSION citext; CREATE TABLE t (name text, names citext[]);
            CREATE INDEX by_array ON t (names);
            CREATE INDEX by_class ON t (name) WHERE name COLLATE pg_c_utf8 ~ '[[:alpha:]]';
            CREATE INDEX not_bytes ON t (lower(name COLLATE ucs_basic));
            CREATE INDEX not_icu ON t (lower(name COLLATE "en-x-icu"));
            CREATE INDEX not_ordered ON t (name)""")
    async with sql.session(pg.server, ADMIN, timeout=5, dbname="shop") as conn:
        await stale.record(conn, [], built_by=Version(major=Since.BUILTIN_COLLATIONS, minor=10))
        assert (await stale.stale_indexes(conn, 5)).names == ("public.by_array", "public.by_class")
