"""`adopt --standalone` and `release --standalone` with running plain servers."""

import asyncio
import json
import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from click.testing import CliRunner

from pgregent.cli.main import main
from pgregent.common.utilities.atomic_files import make_dir
from pgregent.core.errors import Refused
from pgregent.postgres.datadir import debian_clusters
from pgregent.postgres.needs.this_host import lacks_for_copy
from pgregent.setup.adoption.decisions.release import _released
from pgregent.setup.adoption.scope import Scope, load_member_config, open_scope
from pgregent.setup.conversion.exchange import NeededNames
from pgregent.setup.conversion.plan import plan_conversion
from pgregent.setup.hosts import systemd
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.plain_server import RULES, PlainServer, plain_servers
from tests.rigs.waiting import until

SHOWN = {"DateStyle": "ISO, DMY", "work_mem": "32MB", "max_connections": "123", "app.jwt": "hush"}


@pytest.fixture
def servers(bin_dir: Path) -> Iterator[pg.Servers]:
    with plain_servers(bin_dir) as made:
        yield made


def tuned(server: PlainServer) -> PlainServer:
    server.append("postgresql.conf", "include 'tuning.conf'\n")
    server.write("tuning.conf", "DateStyle = 'ISO, DMY'\nmax_connections = 123\napp.jwt = hush\n")
    server.append(
        "pg_hba.conf",
        "host all ann 127.0.0.9/32 radius radiusservers=127.0.0.1 radiussecrets=hush\n",
    )
    server.pg_ctl("start")
    server.sql("ALTER SYSTEM SET work_mem = '32MB'")
    server.pg_ctl("restart")
    return server


@pytest.fixture
def server(servers: pg.Servers) -> PlainServer:
    return tuned(PlainServer(servers, "a"))


@pytest.fixture
def debian(servers: pg.Servers, monkeypatch: pytest.MonkeyPatch) -> PlainServer:
    """A server with Debian's layout, which this machine's systemd has nothing to do with."""
    major = (servers.template / "PG_VERSION").read_text().strip()
    folder = servers.root / "etc" / major / "main"
    for one in (folder.parent.parent, folder.parent, folder):
        make_dir(one, servers.owner)
    monkeypatch.setattr(debian_clusters, "ROOT", servers.root / "etc")
    monkeypatch.setattr(systemd, "has_control", lambda: False)
    made = PlainServer(servers, "a", folder)
    made.write("start.conf", "auto\n")
    return tuned(made)


def run(server: PlainServer, command: str, *options: str, code: int = 0) -> str:
    done = CliRunner().invoke(main, (command, "--standalone", *options, str(server.file)))
    assert done.exit_code == code and "hush" not in done.output, (done.output, done.exc_info)
    return done.output


def files(server: PlainServer) -> dict[Path, bytes]:
    found = (*server.conf_dir.glob("*.conf*"), *server.data_dir.glob("*.conf*"))
    return {file: file.read_bytes() for file in found}


def dcs_text(server: PlainServer) -> str:
    with closing(sqlite3.connect(server.data_dir.with_suffix(".sqlite"))) as store:
        tables = store.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall()
        return str([store.execute(f"SELECT * FROM {name}").fetchall() for (name,) in tables])


def dynamic(server: PlainServer) -> dict[str, object]:
    return json.loads((server.data_dir.with_suffix(".pgregent") / "dynamic.json").read_text())


def check_clients(server: PlainServer) -> None:
    assert {name: server.sql(f"SHOW {name}") for name in SHOWN} == SHOWN
    assert "hush" in server.sql("SELECT options::text FROM pg_hba_file_rules WHERE options <> '{}'")


@pytest.mark.usefixtures("servers")
@pytest.mark.parametrize("layout", ["server", "debian"])
def test_clients_get_the_same_from_the_cluster_and_after_its_release(
    layout: str, request: pytest.FixtureRequest
) -> None:
    server: PlainServer = request.getfixturevalue(layout)
    server.sql("SELECT pg_create_physical_replication_slot('barman', true)")
    before = files(server)
    assert "datestyle" in run(server, "adopt", "--check")
    assert files(server) == before and not server.data_dir.with_suffix(".pgregent").exists()
    run(server, "adopt")
    assert not (server.conf_dir / "postgresql.conf").exists()
    assert "hush" not in dcs_text(server) and "DMY" in dcs_text(server)
    assert dynamic(server)["slots"] == {"barman": {"type": "physical"}}
    server.write("tuning.conf", "it no longer counts")
    with server.agent():
        check_clients(server)
        server.sql("SELECT pg_create_physical_replication_slot('pgregent_for_b', true)")
        assert "work_mem" not in (server.data_dir / "postgresql.auto.conf").read_text()
    command = run(server, "release").splitlines()[-1]
    assert ("systemctl start postgresql@" if layout == "debian" else "pg_ctl") in command
    server.pg_ctl("start")
    check_clients(server)
    assert server.sql("SHOW restart_after_crash") == "on"
    assert server.sql("SELECT array_agg(slot_name::text) FROM pg_replication_slots") == ["barman"]
    server.sql("CREATE TABLE alone ()")
    run(server, "adopt")
    assert before[server.conf_dir / "postgresql.conf"] in files(server).values()


def test_a_former_member_takes_its_clusters_settings_but_not_its_state(server: PlainServer) -> None:
    run(server, "adopt")
    with server.agent():
        pass
    state_dir = server.data_dir.with_suffix(".pgregent")
    state_dir.rename(state_dir.with_suffix(".old"))
    server.data_dir.with_suffix(".agent.log").unlink()

    async def store_state() -> None:
        async with open_scope(load_member_config(str(server.file))) as scope:
            key = f"{scope.base}/config"
            state = {"pause": True, "standby_cluster": {"host": "127.0.0.1", "port": 1}}
            stored = {**json.loads(scope.entries[key].value), **state}
            for other in scope.entries:
                await scope.dcs.remove(other)
            await scope.dcs.put(key, json.dumps(stored).encode())

    asyncio.run(store_state())
    run(server, "adopt", "--accept-change", "roles")
    assert not dynamic(server).get("pause") and not dynamic(server).get("standby_cluster")
    with server.agent():
        assert server.sql("SHOW DateStyle") == SHOWN["DateStyle"]


def test_a_former_primary_is_not_released_as_a_second_one(debian: PlainServer) -> None:
    """Another member has taken over, and was released first."""
    run(debian, "adopt")
    with debian.agent():
        pass

    async def release_elsewhere() -> None:
        async with open_scope(load_member_config(str(debian.file))) as scope:
            assert scope.register is not None
            await scope.replace_register(scope.register.seq, _released("b", scope.register, True))

    asyncio.run(release_elsewhere())
    assert "no server to start" in run(debian, "release")
    assert (debian.data_dir / "standby.signal").exists()
    assert not (debian.conf_dir / "postgresql.conf").exists()


def test_a_change_that_clients_notice_stops_until_it_is_accepted(server: PlainServer) -> None:
    server.append("postgresql.conf", "synchronous_commit = off\nshared_buffers = 17MB\n")
    later = server.sql("SELECT extract(epoch FROM now())::float8")
    os.utime(server.conf_dir / "postgresql.conf", (later, later))
    assert "pg_reload_conf" in run(server, "adopt", code=2)
    server.pg_ctl("reload")
    until("the server has reloaded", lambda: server.sql("SHOW synchronous_commit") == "off")
    server.sql("CREATE ROLE replicator LOGIN REPLICATION PASSWORD 'mine'")
    before = files(server)
    said = run(server, "adopt", code=2)
    kinds = ("roles", "setting:shared_buffers", "synchronous_commit")
    options = [f"--accept={kind}" for kind in kinds]
    assert all(option.replace("=", " ") in said for option in options)
    assert files(server) == before and "register" not in dcs_text(server)
    run(server, "adopt", *options)


def test_the_other_hosts_need_a_server_wide_plugin(server: PlainServer, bin_dir: Path) -> None:
    # Without the plugin, only a role that overrides the parameter can log in.
    server.sql("ALTER ROLE CURRENT_USER SET local_preload_libraries FROM CURRENT")
    server.append("postgresql.conf", "local_preload_libraries = audit\n")
    server.pg_ctl("restart")
    config = load_member_config(str(server.file))
    needs = asyncio.run(plan_conversion(config, bin_dir)).needs
    asked = NeededNames.of(needs).as_needs()
    (lack,) = lacks_for_copy(asked, bin_dir=bin_dir, data_dir=server.data_dir)
    assert "plugins/audit" in lack


def test_the_agents_superuser_is_created_through_the_socket(
    server: PlainServer, servers: pg.Servers
) -> None:
    owner = server.data_dir.owner()
    server.sql(f'CREATE ROLE "{owner}" SUPERUSER LOGIN')
    agent = {"superuser": {"username": "agent", "password": "new"}}
    server.write_member_file(postgresql={"authentication": agent})
    assert f"local all {owner} peer" in run(server, "adopt", code=2)
    server.append("postgresql.conf", f"unix_socket_directories = '{servers.root}'\n")
    server.append("pg_hba.conf", f"local all {owner} peer\n")
    server.pg_ctl("restart")
    run(server, "adopt")
    with psycopg.connect(server.dsn, user="agent", password="new") as conn:
        assert conn.execute("SHOW is_superuser").fetchone() == ("on",)


def test_debians_directory_stays_in_use_if_the_file_names_it(debian: PlainServer) -> None:
    debian.write("pg_hba.conf", RULES)
    debian.pg_ctl("restart")
    debian.write_member_file(postgresql={"config_dir": str(debian.conf_dir)})
    before = files(debian)
    assert "purge" in run(debian, "adopt")
    assert (debian.conf_dir / "start.conf").read_text().endswith("\nmanual\n")
    assert "hush" in (debian.data_dir / "postgresql.base.conf").read_text(), "for the clones"
    run(debian, "release")
    assert files(debian) == before


def test_a_stopped_debian_server_is_found_and_its_variables_need_consent(
    debian: PlainServer,
) -> None:
    debian.pg_ctl("stop")
    (other := debian.conf_dir.with_name("another")).mkdir()
    (other / "postgresql.conf").write_text("data_directory = '/elsewhere'")
    debian.write("environment", "# comment\nKRB5_CONFIG = '/etc/mine'\n")
    said = run(debian, "adopt", code=2)
    assert "--accept environment" in said and "--accept roles" in said
    run(debian, "adopt", "--accept-change", "environment", "--accept-change", "roles")
    assert "DMY" in dcs_text(debian)


@pytest.mark.needs("root")
def test_files_that_could_not_be_taken_over_stop_it(debian: PlainServer) -> None:
    debian.write_member_file(postgresql={"config_dir": str(debian.conf_dir)})
    assert "has secrets" in run(debian, "adopt", code=2)
    debian.write_member_file()
    os.chown(debian.conf_dir, 0, 0)
    debian.conf_dir.chmod(0o755)
    assert "cannot rename" in run(debian, "adopt", code=2)


def test_a_failure_before_the_register_leaves_the_server_as_it_was(
    debian: PlainServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise Refused("the DCS has failed")

    before = files(debian)
    with monkeypatch.context() as patch:
        patch.setattr(Scope, "replace_register", fail)
        run(debian, "adopt", code=2)
    assert before.items() <= files(debian).items()
    debian.pg_ctl("restart")
    check_clients(debian)
    run(debian, "adopt")


@pytest.mark.parametrize("then", ["adopt", "release"])
def test_a_failure_after_the_register_can_be_finished_or_undone(
    debian: PlainServer, monkeypatch: pytest.MonkeyPatch, then: str
) -> None:
    async def fail(*_: object) -> None:
        raise Refused("the DCS has failed")

    before = files(debian)
    with monkeypatch.context() as patch:
        patch.setattr("pgregent.setup.conversion.standalone.create_member_keys", fail)
        assert "pgregent release --standalone" in run(debian, "adopt", code=1)
    assert "interrupted" in run(debian, "adopt", "--check")
    run(debian, then)
    if then == "release":
        assert before.items() <= files(debian).items()
        assert not (debian.data_dir / "postgresql.base.conf").exists()
        return
    with debian.agent():
        check_clients(debian)
