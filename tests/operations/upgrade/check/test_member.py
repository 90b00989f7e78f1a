"""Tests one member's whole check on real servers without agents."""

import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.member.server.slots.member_copies import COPY_PREFIX
from pgregent.operations.doctor.probes.databases import visit_databases
from pgregent.operations.doctor.probes.rotation import Rotation
from pgregent.operations.upgrade.check import obstacles
from pgregent.operations.upgrade.check.member import check
from pgregent.operations.upgrade.check.report import Report
from tests.operations.upgrade.check.examples import assert_names, config_of, run
from tests.rigs.cluster.plain import PlainCluster, PlainServer
from tests.rigs.cluster.servers import copy_programs
from tests.rigs.cluster.upgrades import THIRD_PARTY
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.versions import bin_dir_of
from tests.rigs.suites.postgresql import reachable
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("micromamba")

BACKUP = "earlier backups"
PARAMETERS = {"wal_level": "logical", "fsync": "off", "max_prepared_transactions": "2"}


@pytest.fixture
def primary() -> Iterator[PlainServer]:
    with PlainCluster(bin_dir_of(17), 1, PARAMETERS, segment_mb=1) as cluster:
        yield cluster.servers[0]


async def checked(config: ServerConfig, bin_dir: Path) -> Report:
    steps: list[str] = []
    report = await check(config, bin_dir, ["plain1", "plain2"], steps.append)
    assert steps and not list(config.state_dir.glob("upgrade*"))
    return report


async def test_the_programs_decide_between_an_update_an_upgrade_and_a_refusal(
    primary: PlainServer,
) -> None:
    config = config_of(primary)
    run(primary, "CREATE DATABASE attic ALLOW_CONNECTIONS false")
    same = await checked(config, primary.bin_dir)
    assert same.running == same.version == "17.10" and same.checksums
    assert not (same.is_major or same.moves or same.uses_tls or same.blockers or same.notes)
    assert not same.seconds

    older = await checked(config, bin_dir_of(15))
    assert older.moves
    assert_names(older.blockers, "pg_dump")
    assert_names((await checked(config, Path("/nowhere"))).blockers, "/nowhere")


async def test_a_primary_names_all_its_obstacles_at_once(
    primary: PlainServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(obstacles, "MANY_LARGE_OBJECTS", 0)
    monkeypatch.setattr(Since, "HALVED_LOCK_TABLE", 18)
    run(
        primary,
        "CREATE DATABASE attic ALLOW_CONNECTIONS false",
        "SELECT pg_create_logical_replication_slot('idle', 'pgoutput')",
        f"SELECT pg_create_physical_replication_slot('{COPY_PREFIX}plain2')",
        "SELECT pg_replication_origin_create('copier'), lo_create(0)",
        "CREATE FUNCTION pg_catalog.forgotten() RETURNS int RETURN 1",
        "BEGIN; PREPARE TRANSACTION 'order 7'",
    )
    (primary.root / "plain1.upgrade-new").mkdir()
    parameters = {"max_locks_per_transaction": 64, "no_such_parameter": 1}
    (primary.data_dir / "postgresql.auto.conf").write_text("removed_setting = 1\n")
    (primary.data_dir / "postgresql.base.conf").touch()

    report = await checked(replace(config_of(primary), parameters=parameters), bin_dir_of(18))

    assert_names(report.blockers, "attic", "idle", "order 7", "upgrade-new", "removed_setting")
    lost = ("copier", "forgotten", "no_such_parameter")
    assert_names(report.notes, *lost, BACKUP, "1 large objects", "max_locks_per_transaction")
    assert report.sort_orders is None, "the new programs were started"


async def test_a_standby_names_its_own_losses_and_does_not_rehearse() -> None:
    with PlainCluster(bin_dir_of(17), 2, PARAMETERS, segment_mb=1) as cluster:
        primary, standby = cluster.servers
        run(primary, "CREATE DATABASE attic ALLOW_CONNECTIONS false")
        for name in ("mine", "copied", "foreign"):
            run(standby, f"SELECT pg_create_physical_replication_slot('{name}')")
        run(standby, "ALTER SYSTEM SET recovery_min_apply_delay = 1", "SELECT pg_reload_conf()")
        until("the delay", lambda: run(standby, "SHOW recovery_min_apply_delay") != [("0",)])
        config = config_of(standby)
        tracked = slot_files.Tracked(
            names=frozenset({"copied", "foreign"}), foreign=frozenset({"foreign"})
        )
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(slot_files, "read_tracked", lambda _: tracked)
            report = await checked(config, bin_dir_of(18))
    assert not report.blockers and not report.seconds
    assert_names(report.notes, "slots foreign, mine cannot", "cloned")


async def test_what_the_new_programs_lack_is_found_before_a_rehearsal(primary: PlainServer) -> None:
    """The embedded PostgreSQL has neither ICU nor these libraries, and `false` fails like a
    pgBackRest that is too old."""
    (primary.root / "pgbackrest").symlink_to("/bin/false")
    command = f"{primary.root}/pgbackrest --stanza=demo archive-push %p"
    run(
        primary,
        "CREATE EXTENSION pg_trgm",
        'CREATE TABLE names (name text COLLATE "en-x-icu")',
        "CREATE ROLE app LOGIN",
        "ALTER ROLE app IN DATABASE template1 SET session_preload_libraries = auto_explain",
        "ALTER ROLE app SET work_mem = '5MB'",
        "ALTER DATABASE postgres SET session_preload_libraries = auto_explain, plpgsql",
        "ALTER SYSTEM SET archive_mode = on",
        f"ALTER SYSTEM SET archive_command = '{command}'",
    )
    primary.run("pg_ctl", "stop", "-D", str(primary.data_dir))
    primary.wait_stopped()
    primary.start()
    slots = {"feed": LogicalSlotConfig(database="postgres", plugin="no_such_plugin")}

    report = await checked(config_with(config_of(primary), logical_slots=slots), reachable(18))

    lacking = ("$libdir/pg_trgm", "extension pg_trgm", "en-x-icu", "no_such_plugin", "pgBackRest")
    assert_names(
        report.blockers,
        *lacking,
        "of role app in database template1",
        "of any role in database postgres",
    )
    assert not report.seconds


async def test_a_minor_update_tries_the_plugins_of_existing_slots(
    primary: PlainServer,
) -> None:
    other = primary.bin_dir
    library = next(primary.bin_dir.parent.glob("lib/**/test_decoding.so"))
    config = config_of(primary)
    # PostgreSQL cuts a plugin's path after 63 bytes, and the tests' directories can be longer.
    with tempfile.NamedTemporaryFile(dir="/tmp", suffix=".so") as file:
        (plugin := Path(file.name)).write_bytes(library.read_bytes())
        plugin.chmod(0o644)
        run(primary, "SELECT pg_create_physical_replication_slot('site')")
        run(primary, f"SELECT pg_create_logical_replication_slot('feed', '{plugin}')")
        assert not (await checked(config, other)).blockers
    assert_names((await checked(config, other)).blockers, "slots feed could")


async def test_the_rehearsal_measures_warns_and_logs_in(primary: PlainServer) -> None:
    run(
        primary,
        "CREATE TABLE names (name text COLLATE pg_c_utf8)",
        "CREATE INDEX names_lower ON names (lower(name))",
        "CREATE COLLATION older (provider = icu, locale = 'de', version = '1.0')",
        "CREATE INDEX names_older ON names (name COLLATE older)",
        "CREATE ROLE app LOGIN",
        "ALTER ROLE app SET work_mem = '5MB'",
    )
    config = config_of(primary)
    report = await checked(config, bin_dir_of(18))
    assert report.sort_orders and report.blockers == [report.sort_orders.question]
    named = [one.indexes for one in report.sort_orders.changed]
    assert named == [["public.names_older"], ["public.names_lower"]]
    assert 0 < report.seconds < 600
    assert_names(report.notes, BACKUP, "names_lower")


@pytest.mark.parametrize(
    ("statements", "cause"),
    [
        (
            (
                "CREATE FUNCTION tidy(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT $1'",
                "CREATE FUNCTION k(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT $1'",
                "CREATE TABLE people (name text); CREATE INDEX ON people (k(name))",
                "CREATE OR REPLACE FUNCTION k(text) RETURNS text IMMUTABLE LANGUAGE sql"
                " AS 'SELECT tidy($1)'",
            ),
            "could not restore the schema: function tidy",
        ),
        (("CREATE TABLE callbacks (name regproc)",), "pg_upgrade failed"),
        (("INSERT INTO pg_db_role_setting VALUES (0, 0, '{removed=1}')",), "not know removed"),
        (
            (
                "CREATE ROLE app LOGIN",
                "ALTER ROLE app SET session_preload_libraries = auto_explain",
                "ALTER ROLE app SET dynamic_library_path = '/nowhere'",
            ),
            "role app could not log in",
        ),
    ],
)
async def test_a_failed_rehearsal_stops_the_upgrade(
    primary: PlainServer, statements: tuple[str, ...], cause: str
) -> None:
    run(primary, *statements)
    (blocker,) = (await checked(config_of(primary), bin_dir_of(18))).blockers
    assert cause in blocker and "minor release" not in blocker


async def test_a_minor_update_is_checked_with_the_settings_of_roles_and_databases() -> None:
    with PlainCluster(bin_dir_of(18), 1, PARAMETERS) as cluster:
        (server,) = cluster.servers
        run(
            server,
            *("CREATE DATABASE shop", "CREATE ROLE reader LOGIN", "CREATE ROLE app LOGIN"),
            f"ALTER DATABASE postgres SET output_plugin_libraries = '{THIRD_PARTY}'",
            f"ALTER ROLE reader IN DATABASE shop SET output_plugin_libraries = '{THIRD_PARTY}'",
            "ALTER ROLE reader SET session_preload_libraries = auto_explain, test_decoding",
            "ALTER ROLE app SET session_preload_libraries = not_installed",
        )
        slots = {
            "by_database": LogicalSlotConfig(database="postgres", plugin=THIRD_PARTY),
            "by_role": LogicalSlotConfig(database="shop", plugin=THIRD_PARTY),
            "by_default": LogicalSlotConfig(database="template1", plugin="pgoutput"),
            "forbidden": LogicalSlotConfig(database="template1", plugin=THIRD_PARTY),
        }
        report = await checked(config_with(config_of(server), logical_slots=slots), bin_dir_of(18))

    slot, library = report.blockers
    assert [name for name in slots if name in slot] == ["forbidden"]
    assert "role app" in library and "not_installed" in library


async def test_a_dump_that_the_target_cannot_load_is_blamed_on_the_minor_release(
    primary: PlainServer,
) -> None:
    """The wrapper gives a column an option that only a later minor release would know."""
    newer = copy_programs(primary.bin_dir, primary.root / "newer")
    (newer / "pg_dumpall").write_text(
        f"""#!/bin/sh
{primary.bin_dir}/pg_dumpall "$@" || exit
for one; do case $one in --file=*) cat >> "${{one#--file=}}" <<END
CREATE TABLE public.marked (mark int);
UPDATE pg_catalog.pg_attribute SET attoptions = '{{pg_attver=1}}' WHERE attname = 'mark';
END
esac; done
"""
    )

    (blocker,) = (
        await checked(replace(config_of(primary), bin_dir=newer), bin_dir_of(18))
    ).blockers

    assert "pg_attver" in blocker and "minor release" in blocker


async def test_a_setting_that_prevents_the_start_is_blamed_on_the_custom_file(
    primary: PlainServer,
) -> None:
    (custom := primary.root / "custom.conf").write_text("removed_setting = 1\n")
    config = replace(config_of(primary), custom_conf=custom.read_bytes(), custom_conf_path=custom)
    (blocker,) = (await checked(config, primary.bin_dir)).blockers
    assert "removed_setting" in blocker and f"{custom} or ALTER SYSTEM" in blocker


@pytest.mark.postgresql(14)
async def test_the_default_collation_of_postgresql_14_is_not_passed_in_silence(
    bin_dir: Path,
) -> None:
    """The C library takes C_XX.utf8 for C.utf8, but PostgreSQL gives it a version."""
    locale = "'C_XX.utf8'"
    with PlainCluster(bin_dir, 1, {"fsync": "off"}, segment_mb=1) as cluster:
        (server,) = cluster.servers
        config = config_of(server)
        run(server, f"CREATE DATABASE shop TEMPLATE template0 LOCALE {locale}")
        async with config.local_session("shop") as conn:
            await conn.execute(b"CREATE TABLE public.names (name text PRIMARY KEY)")
            await conn.execute(b"DELETE FROM pg_collation WHERE collversion <> ''")
            unknown = await checked(config, bin_dir)
            assert (
                await visit_databases(config, [], Rotation(), is_regular=False)
            ).unversioned == ("shop",)
            create = f"CREATE COLLATION pg_catalog.older (locale = {locale}, version = '2.1')"
            await conn.execute(create.encode())
            (changed,) = (
                await visit_databases(config, [], Rotation(), is_regular=False)
            ).changed_collations
            report = await checked(config, bin_dir_of(15))
            await conn.execute(b"ALTER COLLATION older REFRESH VERSION")
        assert not (
            await visit_databases(config, [], Rotation(), is_regular=False)
        ).changed_collations
    assert not unknown.blockers
    assert_names(unknown.notes, "not compared")
    assert "shop" in changed and "older" in changed
    assert report.sort_orders and report.sort_orders.question in report.blockers
    assert ["public.names_pkey"] in [one.indexes for one in report.sort_orders.changed]
