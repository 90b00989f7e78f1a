"""`pgregent doctor` finds faults that would show only at the next restart, login or promotion.

The tests share one real cluster. The probes take seconds, so each test causes several faults.
"""

import asyncio
import json
import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import psycopg
import pytest
import yaml

from pgregent.entry.pgbouncer_console import Console
from pgregent.member.health.findings import Finding
from pgregent.operations.client.cluster_dir import REPLICATION_USER
from pgregent.operations.client.target import find_target
from pgregent.operations.doctor.examine import examine
from tests.operations.doctor import conditions
from tests.operations.doctor.conditions import altered, configure, edited, run
from tests.rigs import conda
from tests.rigs.certificates import Authority
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("root", "openssl", "pgbouncer", "micromamba")

PROGRAMS = ("postgresql=18.6",)
"""A release that has output_plugin_libraries."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(conda.bin_dir(PROGRAMS), nodes=2, arguments=["--pooler"]) as found:
        yield found


def expect(cluster: Cluster, *wanted: tuple[str, str | None, str]) -> list[str]:
    """Return the severities of these findings."""
    return [one.severity for one in conditions.expect(cluster, *wanted, probe=True)]


def expect_health(cluster: Cluster) -> None:
    target, seen = find_target(str(cluster.dir), None), list[Finding]()

    def is_healthy() -> bool:
        found, _ = asyncio.run(examine(target.agents, target.key(), None))
        seen[:] = [one for one in found if one.severity != "note" and one.kind != "disk_space"]
        return not seen

    try:
        until("no finding", is_healthy)
    except AssertionError:
        raise AssertionError(seen) from None


def pair(cluster: Cluster) -> tuple[str, str]:
    return cluster.wait_healthy(), cluster.standbys()[0]


@contextmanager
def moved_away(path: Path) -> Iterator[None]:
    aside = path.rename(path.with_name(f"{path.name}.away"))
    yield
    aside.rename(path)


@contextmanager
def rewritten(file: Path, text: str) -> Iterator[None]:
    before = file.read_text()
    file.write_text(text)
    yield
    file.write_text(before)


def console(cluster: Cluster, command: str) -> None:
    async def send() -> None:
        (socket,) = (cluster.dir / "pooler").rglob(".s.PGSQL.*[0-9]")
        with closing(await Console.open(socket)) as session:
            await session.run(command)

    asyncio.run(send())


def test_a_server_that_would_not_start_is_not_restarted(cluster: Cluster) -> None:
    primary, standby = pair(cluster)
    certificate, key = Authority(cluster.base).issue("server", days=90)
    os.chown(key, cluster.members[standby].data_dir.stat().st_uid, -1)
    files = {"ssl_cert_file": str(certificate), "ssl_key_file": str(key), "ssl": "on"}
    (sockets := cluster.base / "sockets").mkdir(mode=0o777)
    sockets.chmod(0o777)

    def add_socket(document: Any) -> None:
        document["postgresql"]["parameters"]["unix_socket_directories"] = str(sockets)

    postmaster = cluster.postmaster(standby)
    with altered(cluster, standby, **files), edited(cluster, primary, add_socket), moved_away(key):
        sockets.chmod(0o755)
        with rewritten(
            cluster.members[primary].data_dir / "postgresql.auto.conf", "work_mem = x\n"
        ):
            assert expect(
                cluster,
                ("start_would_fail", standby, str(key)),
                ("start_would_fail", primary, str(sockets)),
                ("invalid_line", primary, "line 1 of"),
            ) == ["critical", "critical", "warning"]
        done = cluster.cli("restart", standby, "--force")
        assert (done.code, str(key) in done.message) == (2, True), done.message
        sockets.chmod(0o777)
    assert cluster.postmaster(standby) == postmaster
    assert not list(cluster.dir.glob("nodes/*/.*trial*"))


def test_files_that_have_changed_since_they_were_read(cluster: Cluster) -> None:
    primary, standby = pair(cluster)
    files = {name: cluster.dir / "nodes" / name / "agent.yml" for name in (primary, standby)}
    documents = {name: yaml.safe_load(file.read_text()) for name, file in files.items()}
    certificate, _ = Authority(cluster.base, "rest").issue("agent", days=90)
    documents[primary]["restapi"]["certfile"] = str(certificate)  # It has no key.
    documents[standby]["postgresql"]["authentication"]["superuser"]["password"] = "mistyped"
    documents[standby]["postgresql"]["parameters"]["shared_preload_libraries"] = "absent"
    data = cluster.members[primary].data_dir
    ident = data / "pg_ident.conf"
    (link := data / "pg_tblspc" / "99999").symlink_to(unmounted := cluster.base / "unmounted")
    unmounted.mkdir()
    target = find_target(str(cluster.dir), None)
    with (
        rewritten(files[primary], yaml.safe_dump(documents[primary])),
        rewritten(files[standby], yaml.safe_dump(documents[standby])),
        rewritten(ident, "incomplete\n"),
    ):
        # PostgreSQL reports a file's time in whole seconds.
        os.utime(ident, (ident.stat().st_mtime + 1,) * 2)
        conditions.expect(
            cluster,
            ("config_invalid", primary, "restapi.certfile"),
            ("config_invalid", standby, '"absent"'),
            ("login_failed", standby, f"to {primary} with the changed credentials"),
            ("invalid_line", primary, "pg_ident.conf"),
            ("reload_needed", primary, "pg_ident.conf"),
            ("tablespace_missing", primary, str(unmounted)),
            probe=True,
            target=target,
        )
    link.unlink()
    run(cluster, primary, "SELECT pg_reload_conf()")


def test_roles_that_could_not_log_in_again(cluster: Cluster) -> None:
    primary, standby = pair(cluster)
    role, soon = REPLICATION_USER, datetime.now(UTC) + timedelta(days=10)
    run(cluster, primary, f"ALTER ROLE {role} VALID UNTIL '2020-01-01'")
    run(cluster, primary, f"ALTER ROLE postgres VALID UNTIL '{soon}'")
    assert expect(
        cluster,
        ("role_expiry", None, f'"{role}" expired'),
        ("role_expiry", None, '"postgres" expires in 10 days'),
        ("login_failed", standby, f'"{role}" cannot log in to {primary}'),
    ) == ["critical", "warning", "critical"]
    run(cluster, primary, f"ALTER ROLE {role} VALID UNTIL 'infinity' NOREPLICATION")
    run(cluster, primary, "ALTER ROLE postgres VALID UNTIL 'infinity'")
    run(cluster, primary, "CREATE ROLE rewinder LOGIN PASSWORD 'secret'")
    file = cluster.dir / "nodes" / standby / "agent.yml"

    def reject_replication(document: Any) -> None:
        document["postgresql"]["pg_hba"].insert(0, "host replication all 127.0.0.1/32 reject")

    with edited(cluster, standby, reject_replication):
        document = yaml.safe_load(file.read_text())
        rewinder = {"username": "rewinder", "password": "secret"}
        document["postgresql"]["authentication"]["rewind"] = rewinder
        file.write_text(yaml.safe_dump(document))
        expect(
            cluster,
            ("login_failed", standby, "WAL sender"),
            ("login_failed", primary, f"to {standby}: pg_hba.conf rejects"),
            ("login_failed", standby, "pg_rewind needs EXECUTE"),
        )
    run(cluster, primary, f"ALTER ROLE {role} REPLICATION", "DROP ROLE rewinder")


def test_databases(cluster: Cluster) -> None:
    primary, standby = pair(cluster)
    library = cluster.base / "extension.so"
    shutil.copy(next(cluster.bin_dir.parent.glob("lib/**/fuzzystrmatch.so")), library)
    # A library, but not one for this PostgreSQL.
    foreign = shutil.copy(cluster.bin_dir.parent / "lib" / "libpq.so", cluster.base / "foreign.so")
    run(
        cluster,
        primary,
        "CREATE DATABASE shop TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en' "
        "COLLATION_VERSION '1.0'",
        "CREATE DATABASE foreign_locale",
        # As if another host had created them, which has this locale.
        "UPDATE pg_database SET datctype = 'xx_XX' WHERE datname = 'foreign_locale'",
        "CREATE ROLE audited",
        f"ALTER ROLE audited SET session_preload_libraries = 'absent_audit', '{foreign}'",
    )
    with psycopg.connect(cluster.superuser(primary), dbname="shop", autocommit=True) as shop:
        statements = f"""
            CREATE COLLATION older (provider = icu, locale = 'de', version = '1.0');
            CREATE COLLATION elsewhere (locale = 'C.UTF-8');
            CREATE TABLE names (a text COLLATE older, b text COLLATE elsewhere);
            UPDATE pg_collation SET collcollate = 'xx_XX' WHERE collname = 'elsewhere';
            CREATE FUNCTION sound(text) RETURNS text LANGUAGE c AS '{library}', 'soundex';
            CREATE TABLE damaged AS SELECT generate_series(1, 1000) AS i"""
        shop.execute(statements.encode())
        # This writes the pages past shared_buffers, so that the next query reads the file.
        shop.execute("VACUUM FULL damaged")
        (path,) = shop.execute("SELECT pg_relation_filepath('damaged')").fetchall()[0]
        with (cluster.members[primary].data_dir / path).open("r+b") as file:
            os.pwrite(file.fileno(), b"damage", 8000)
        with pytest.raises(psycopg.errors.DataCorrupted):
            shop.execute("SELECT count(*) FROM damaged")
    library.unlink()
    expect(
        cluster,
        ("checksum_failure", primary, '1 in database "shop"'),
        ("collation_mismatch", standby, 'database "shop" (version 1.0'),
        ("collation_mismatch", standby, 'collation "older"'),
        ("locale_missing", standby, '"elsewhere"'),
        ("database_unusable", standby, '"foreign_locale"'),
        ("library_missing", standby, str(library)),
        ("library_missing", standby, "absent_audit"),
        ("library_missing", standby, f'incompatible library "{foreign}"'),
    )
    drops = ("DROP DATABASE shop", "DROP DATABASE foreign_locale", "DROP ROLE audited")
    run(cluster, primary, *drops)


def test_read_only_defaults_and_paused_poolers(cluster: Cluster) -> None:
    primary, standby = pair(cluster)
    setting = "default_transaction_read_only"
    run(cluster, primary, "CREATE DATABASE frozen", f"ALTER DATABASE frozen SET {setting} = on")
    run(cluster, primary, "CREATE ROLE reports", f"ALTER ROLE reports SET {setting} = true")
    console(cluster, "PAUSE")
    with altered(cluster, primary, **{setting: "on"}), altered(cluster, standby, **{setting: "on"}):
        assert expect(
            cluster,
            ("read_only", primary, "cannot write"),
            ("read_only", standby, "after a promotion"),
            ("read_only", primary, 'database "frozen"'),
            ("read_only", primary, 'role "reports"'),
            ("pooler_blocked", None, "it is paused"),
        ) == ["critical", "warning", "warning", "note", "critical"]
    console(cluster, "RESUME")
    # PgBouncer lists a database of its `*` entry only while that has a pool.
    with psycopg.connect(cluster.dsn) as client:
        database = client.info.dbname
        console(cluster, f"DISABLE {database}")
        expect(cluster, ("pooler_blocked", None, f'"{database}" is disabled'))
        console(cluster, f"ENABLE {database}")
    writable = f"SET {setting} = off"
    run(cluster, primary, writable, "DROP DATABASE frozen", "DROP ROLE reports")


def test_what_a_standby_lacks_as_a_primary(cluster: Cluster) -> None:
    primary, standby = pair(cluster)
    configure(cluster, "--pg", "wal_level=logical", "--pg", "archive_mode=on")
    archiver = cluster.base / "archive"
    shutil.copy("/bin/true", archiver)
    run(cluster, primary, f"ALTER SYSTEM SET archive_command = 'test -f %p && {archiver} %p'")
    done = cluster.cli("restart", "--pending", "--no-trial", "--force", timeout=120)
    assert done.code == 0, done.message
    assert cluster.wait_healthy() == primary
    run(cluster, primary, "SELECT pg_create_logical_replication_slot('feed', 'test_decoding')")
    cluster.wait_slot_copies("feed")
    slot = {"type": "logical", "database": "postgres", "plugin": "absent"}
    configure(cluster, "--set", f"slots={json.dumps({'planned': slot})}")

    def add_callback(document: Any) -> None:
        document["postgresql"]["callbacks"] = {"on_role_change": "/absent/move-address --quiet"}

    with (
        edited(cluster, standby, add_callback),
        altered(cluster, standby, output_plugin_libraries="pgoutput"),
        moved_away(archiver),
    ):
        expect(
            cluster,
            ("slot_plugin_refused", standby, '"feed" is not in output_plugin_libraries'),
            ("slot_plugin_refused", primary, '"planned" is not installed'),
            ("program_missing", primary, f"archive_command needs {archiver},"),
            ("program_missing", standby, "/absent/move-address"),
            ("archive_discarded", standby, "archive_command is empty"),
            ("command_differs", standby, f"archive_command is set on {primary}, but not"),
        )
    configure(cluster, "--set", "slots=null")
    run(cluster, standby, f"ALTER SYSTEM SET archive_command = 'test -f %p && {archiver} %p'")
    run(cluster, standby, "SELECT pg_reload_conf()")
    run(cluster, primary, "CREATE EXTENSION fuzzystrmatch")
    expect_health(cluster)
