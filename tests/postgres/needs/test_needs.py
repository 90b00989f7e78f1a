"""What another host needs for a copy of the server, and that each lack is found."""

import asyncio
import shutil
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.reasons import code_of
from pgregent.postgres.connections import sql
from pgregent.postgres.needs.lacks import LiveServer, find_lacks
from pgregent.postgres.needs.model import Kind, Need, Needs, Space
from pgregent.postgres.needs.read import read_needs
from pgregent.postgres.needs.settings import for_copy
from pgregent.postgres.needs.this_host import lacks_for_copy
from pgregent.postgres.programs.installation import postgres_version
from pgregent.postgres.queries.databases import Session
from pgregent.setup.conversion.catalog import read_catalog
from pgregent.setup.conversion.plan import mix_warning
from tests.rigs.postgresql import pinned_debian
from tests.rigs.postgresql.pg import ADMIN, Servers


def named(kind: Kind, *names: str) -> tuple[Need, ...]:
    return tuple(Need(kind, name) for name in names)


async def test_what_a_server_needs_is_read_from_all_its_parts(servers: Servers) -> None:
    pg = await servers.primary("a", wal_level="logical", local_preload_libraries="")
    for statement in (
        "ALTER ROLE CURRENT_USER SET local_preload_libraries FROM CURRENT",
        "CREATE DATABASE closed ALLOW_CONNECTIONS false",
        "CREATE DATABASE broken TEMPLATE template0 LOCALE 'C'",
        "UPDATE pg_database SET datctype = 'xx_XX' WHERE datname = 'broken'",
        "CREATE ROLE ann",
        "ALTER ROLE ann SET session_preload_libraries = of_ann",
        "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')",
        "ALTER SYSTEM SET local_preload_libraries = of_all",
        "SELECT pg_reload_conf()",
    ):
        await pg.execute(statement)

    def connect(name: str) -> Session:
        return sql.session(pg.server, ADMIN, timeout=5, dbname=name)

    async with connect("template1") as conn:
        await conn.execute("CREATE EXTENSION autoinc SCHEMA public")
    needs = await read_needs(connect)
    assert needs.names(Kind.LIBRARY) == ("autoinc", "of_ann", "pgoutput", "plugins/of_all")
    assert needs.names(Kind.EXTENSION) == ("autoinc", "plpgsql")
    assert list(needs.skipped) == ["broken"]
    async with connect("") as conn:
        lacks = await find_lacks(needs.items, (await LiveServer.of(conn)).test)
    assert {one.name for one in lacks} == {"of_ann", "$libdir/plugins/of_all", "xx_XX"}


async def test_a_copy_is_checked_in_one_session_at_a_time_whatever_the_names(
    servers: Servers,
) -> None:
    pg = await servers.primary("a")
    for statement in (
        "CREATE DATABASE old TEMPLATE template0 ENCODING SQL_ASCII LOCALE 'C'",
        "CREATE DATABASE broken TEMPLATE template0 LOCALE 'C'",
        "UPDATE pg_database SET datctype = 'xx_XX' WHERE datname = 'broken'",
    ):
        await pg.execute(statement)
    sessions = asyncio.Lock()

    @asynccontextmanager
    async def connect(name: str) -> AsyncGenerator[sql.Connection]:
        assert not sessions.locked()
        async with sessions, sql.session(pg.server, ADMIN, timeout=5, dbname=name) as conn:
            yield conn

    async with connect("old") as conn:
        await conn.execute(
            r"""
            CREATE COLLATION public.own (LOCALE = 'C');
            DO $$ BEGIN
                EXECUTE format('CREATE TABLE public.%I (a text COLLATE public.own, b text UNIQUE)',
                               E'k\344se');
            END $$;
            UPDATE pg_collation SET collctype = 'yy_YY' WHERE collname = 'own'
            """
        )
    catalog = await read_catalog(connect, [])
    assert {"xx_XX", "yy_YY"} <= set(catalog.needs.names(Kind.LOCALE))
    (warning,) = catalog.warnings()
    assert list(catalog.needs.skipped) == ["broken"] and "broken" in warning


def test_settings_add_to_the_needs_of_the_databases() -> None:
    stored = (Need(Kind.LIBRARY, "$libdir/postgis"), Need(Kind.LOCALE, "de_DE.UTF-8"))
    found = Needs(major=15, items=stored)
    settings = {
        "shared_preload_libraries": 'pg_cron, "postgis"',
        "lc_numeric": "C",
        "lc_time": "fr_FR.UTF-8",
        "ssl_ca_file": "/ca.crt",
        "ssl_crl_file": "in-data-dir.crl",
        "log_directory": "/logs",
        "krb_server_keyfile": "FILE:/keytab",
    }
    needs = for_copy(found, settings, Path("/data"))
    assert needs.names(Kind.LIBRARY) == ("pg_cron", "postgis")
    assert needs.names(Kind.FILE) == ("/keytab",)
    assert needs.names(Kind.LOCALE) == ("de_DE.UTF-8", "fr_FR.UTF-8")
    in_use = settings | {"ssl": "on", "logging_collector": "on"}
    files = for_copy(found, in_use, Path("/data")).names(Kind.FILE)
    assert files == ("/ca.crt", "/keytab", "/logs")


def test_the_archive_commands_programs_and_directories_are_needed(tmp_path: Path) -> None:
    for name in ("archive", "data", "keys"):
        (tmp_path / name).mkdir()
    script = tmp_path / "archive.sh"
    script.touch(0o755)

    def files(command: str, mode: str = "on") -> set[str]:
        settings = {"archive_mode": mode, "archive_command": command.replace("~", str(tmp_path))}
        found = for_copy(Needs(major=15), settings, tmp_path / "data").names(Kind.FILE)
        return {Path(file).name for file in found}

    assert files("cp %p ~/archive/%f") == files("cp %p '~/archive/wal-%f.gz'") == {"cp", "archive"}
    assert files("~/archive.sh --keys=~/keys --token /a-secret %p") == {"archive.sh", "keys"}
    assert files("cp ~/data/%p backup:~/archive/%f") == {"cp"}
    assert files("mkdir -p ~/archive && cp %p ~/archive/%f") == {"mkdir", "cp"}
    assert files("cp %p ~/archive/%f", mode="off") == set()


def test_each_lack_is_named(bin_dir: Path, tmp_path: Path) -> None:
    (tmp_path / "own.so").touch()
    has = Needs(
        major=postgres_version(bin_dir).major,
        items=(
            *named(Kind.LIBRARY, "plpgsql", "own", str(tmp_path / "own.so")),
            Need(Kind.LOCALE, "C.UTF-8"),
            Need(Kind.FILE, str(tmp_path)),
        ),
        library_path=f"$libdir:{tmp_path}",
        spaces=(Space(directory="", size=1),),
    )

    def lacks(needs: Needs, programs: Path | None = bin_dir) -> list[str]:
        return lacks_for_copy(needs, bin_dir=programs, data_dir=tmp_path / "data")

    assert lacks(has) == []
    most = shutil.disk_usage(tmp_path).free * 2 // 3
    on_one_disk = (Space(directory="", size=most), Space(directory=str(tmp_path), size=most))
    for needs, subject in (
        (replace(has, major=9), "pg_version"),
        (replace(has, items=named(Kind.LIBRARY, "pg_absent")), "pg_absent"),
        (replace(has, items=named(Kind.LOCALE, "xx_XX.UTF-8")), "xx_XX"),
        (replace(has, items=named(Kind.FILE, "/absent.crt")), "/absent.crt"),
        (replace(has, spaces=(Space(directory="/absent", size=1),)), "/absent"),
        (replace(has, spaces=on_one_disk), "add space"),
    ):
        [lack] = lacks(needs)
        assert subject in lack
    assert "9 is not installed" in lacks(replace(has, major=9), None)[0]
    assert str(tmp_path) in lacks(has, tmp_path)[0]


@pytest.mark.slow
@pytest.mark.needs("postgresql-15")
def test_a_mix_of_releases_that_store_data_differently_is_named(tmp_path: Path) -> None:
    assert "15.20" in mix_warning(150018)
    assert not mix_warning(150020) and not mix_warning(0)
    older = pinned_debian.bin_dir()
    [lack] = lacks_for_copy(
        Needs(major=15, version=150020), bin_dir=older, data_dir=tmp_path / "data"
    )
    assert code_of(lack) == "postgres_too_old"
