"""The folders of `init --existing-server`, and what `install` adds on that server's host."""

import json
import os
import re
import socket
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.member.config.load import check_config
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.yaml_edit import overlay
from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.system.plain_server import RunningServer
from pgregent.setup.hosts import existing_server, ownership, systemd
from pgregent.setup.hosts.existing_server import Pending
from tests.rigs.refusals import refused
from tests.setup.adoption.decisions.facts import ADOPTED
from tests.setup.hosts.init_helpers import FOURTH, HOSTS, contents, edit, out, run

__all__ = ["out"]
pytestmark = pytest.mark.needs("openssl")
INIT = ("init", "--existing-server", "db1", *HOSTS)
SERVER = RunningServer(
    data_dir=Path("/srv/pg"), port=5432, socket_dir="/tmp", opts="", unit="postgresql@15-main"
)


def parsed(text: str) -> AgentConfig:
    config, findings = check_config(text)
    assert config is not None and not findings, findings
    return config


@pytest.fixture
def agent(out: Path) -> str:
    run(*INIT)
    return (out / "db1/agent.yml").read_text()


def test_every_member_waits_for_the_server_and_uses_new_roles(out: Path) -> None:
    run(*INIT, "--pgbouncer")
    for name in ("db1", "db2", "db3"):
        config = parsed((out / name / "agent.yml").read_text())
        assert config.bootstrap.existing_server and config.bootstrap.existing_server.host == "db1"
        listen, address = config.postgresql.listen.host, config.postgresql.address.host
        assert listen.split(",") == [address, "localhost"]
        roles = config.postgresql.authentication
        assert (roles.superuser.username, roles.replication.username) == (
            "pgregent",
            "pgregent_replicator",
        )
    files = contents(out / "db2")
    assert re.search(r"auth_user ?= ?pgregent\b", files["pgbouncer.ini"])
    assert "PGUSER=pgregent\n" in files["env"] and "PGDATABASE=postgres\n" in files["env"]
    assert "hostssl all all" not in files["agent.yml"]


def test_the_servers_rules_decide_about_all_other_roles(agent: str) -> None:
    lines = parsed(agent).postgresql.pg_hba
    at = lines.index(DYNAMIC_HBA)
    assert all(line.split()[2].startswith("pgregent") for line in lines[:at])
    assert any(line.endswith(",postgres samecluster reject") for line in lines[:at])
    assert "hostssl all pgregent 127.0.0.1/32 scram-sha-256" in lines[:at]
    assert lines[at + 1 :] == ("local all postgres peer",)


def test_an_ordinary_cluster_waits_for_nobody(out: Path) -> None:
    run("init", *HOSTS)
    config = parsed((out / "db1/agent.yml").read_text())
    assert existing_server.awaited_host(config) == ""
    assert config.postgresql.listen.host == "192.0.2.11"
    assert config.bootstrap.peer_superuser == "postgres"
    assert "--existing-server" in run("init", "--existing-server", "db1", code=2)


@pytest.mark.parametrize("options", [("db9",), ("db3", "--witness", "db3")])
def test_the_server_must_be_on_a_member(out: Path, options: tuple[str, ...]) -> None:
    assert "existing_server" in run("init", *HOSTS, "--existing-server", *options, code=2)
    assert not out.exists()


def test_the_roles_stay_when_the_server_is_no_longer_awaited(out: Path) -> None:
    run("init", *HOSTS, FOURTH, "db5=192.0.2.15", "--existing-server", "db4")
    run("init", "--remove", "db5")
    assert parsed((out / "db1/agent.yml").read_text()).bootstrap.existing_server
    run("init", "--remove", "db4")
    config = parsed((out / "db1/agent.yml").read_text())
    assert config.bootstrap.existing_server is None
    assert config.postgresql.authentication.superuser.username == "pgregent"


def test_the_server_is_awaited_until_a_cluster_exists(agent: str, tmp_path: Path) -> None:
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        local = re.sub(r"192\.0\.2\.1(\d):8008", rf"127.0.0.\1:{other.getsockname()[1]}", agent)
        config = parsed(overlay(local, {"postgresql": {"data_dir": str(tmp_path / "main")}}))
        assert existing_server.awaited_host(config) == "db1"
        store = StateFile(config.state_dir)
        config.state_dir.mkdir()
        store.save(replace(store.load("db1"), register=ADOPTED))
        assert existing_server.awaited_host(config) == ""
        store.save(replace(store.load("db1"), register=None))
        assert existing_server.awaited_host(config) == "db1"
        assert not existing_server.has_begun(config)
        config.postgresql.data_dir.mkdir()
        (config.postgresql.data_dir / "postgresql.base.conf").touch()
        assert existing_server.has_begun(config)
        other.listen()
        assert existing_server.awaited_host(config) == ""


def test_the_server_is_never_guessed() -> None:
    other = replace(SERVER, data_dir=Path("/other"), port=5433)
    assert existing_server.choose_server([other], "db1") is other
    assert existing_server.choose_server([other, SERVER], "db1") is SERVER
    with refused("no_server", "db1"):
        existing_server.choose_server([], "db1")
    for servers in ([other, replace(SERVER, port=5434)], [SERVER, replace(other, port=5432)]):
        with refused("several_servers", "/other", "/srv/pg"):
            existing_server.choose_server(servers, "db1")


def kept(agent: str, settings: dict[str, str], *accepted: str) -> AgentConfig:
    keys = existing_server.kept_keys(parsed(agent), settings, SERVER, accepted)
    return parsed(existing_server.with_keys(agent, keys))


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (None, "192.0.2.11,localhost"),
        ("", "192.0.2.11"),
        ("*", "*"),
        ("0.0.0.0, ::1", "0.0.0.0,::1"),
        ("::", "192.0.2.11,::"),
        ("10.0.0.1, 192.0.2.11", "192.0.2.11,10.0.0.1"),
    ],
)
def test_the_member_listens_wherever_the_server_did(
    agent: str, before: str | None, after: str
) -> None:
    postgresql = kept(agent, {} if before is None else {"listen_addresses": before}).postgresql
    assert (postgresql.listen.host, str(postgresql.address)) == (after, "192.0.2.11:5432")


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (None, "/var/run/postgresql, /tmp"),
        ("/a,/var/run/postgresql", "/var/run/postgresql, /a"),
        (os.path.realpath("/var/run/postgresql"), "/var/run/postgresql"),
    ],
)
def test_the_member_has_the_servers_sockets(agent: str, before: str | None, after: str) -> None:
    config = kept(agent, {} if before is None else {"unix_socket_directories": before})
    assert config.postgresql.parameters["unix_socket_directories"] == after


def test_a_member_with_ipv6_is_covered_by_its_own_wildcard(out: Path) -> None:
    run("init", "--existing-server", "db1", *(f"db{n}=2001:db8::{n}" for n in (1, 2, 3)))
    agent = (out / "db1/agent.yml").read_text()
    hosts = [
        kept(agent, {"listen_addresses": one}).postgresql.listen.host for one in ("::", "0.0.0.0")
    ]
    assert hosts == ["::", "2001:db8::1,0.0.0.0"]


def test_consent_is_remembered_and_goes_with_the_key(agent: str, out: Path) -> None:
    keys = existing_server.kept_keys(kept(agent, {}, "port"), {}, SERVER, ["certificate"])
    existing = parsed(existing_server.with_keys(agent, keys)).bootstrap.existing_server
    assert existing and (existing.host, existing.accept_changes) == ("db1", ("certificate", "port"))
    edit(out / "cluster.yml", "existing_server: db1\n", "")
    run("init")
    later = parsed(existing_server.with_keys((out / "db1/agent.yml").read_text(), keys))
    assert later.bootstrap.existing_server is None and "localhost" in later.postgresql.listen.host


def test_the_plan_uses_the_servers_data_and_the_folders_certificates(agent: str) -> None:
    pending = Pending(host="db1", agent=agent, folder=Path("/root/db1"), server=SERVER)
    assert pending.config.restapi.cafile == Path("/root/db1/ca.crt")
    assert pending.as_installed.restapi.cafile == Path("/etc/pgregent/ca.crt")
    assert pending.as_installed.postgresql.data_dir == SERVER.data_dir
    assert pending.member.postgresql.log_file.is_relative_to("/var/lib/postgresql/pgregent")
    assert replace(pending, server=None).as_installed == parsed(agent)


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RunningServer:
    """A server on a host whose files are below `tmp_path`."""
    for name in ("units", "pg/pg_wal", "pg/pg_tblspc", "100%"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "pg/pg_tblspc/1").symlink_to(tmp_path / "100%")
    monkeypatch.setattr(existing_server, "RECORD", tmp_path / "record.json")
    monkeypatch.setattr(existing_server, "UNITS", tmp_path / "units")
    monkeypatch.setattr(existing_server, "CLUSTER_DEFAULTS", tmp_path / "units/createcluster.conf")
    monkeypatch.setattr(ownership, "owner_of", lambda _: None)
    monkeypatch.setattr(systemd, "reload_units", (tmp_path / "reloaded").touch)
    return replace(SERVER, data_dir=tmp_path / "pg")


def test_the_steps_lead_to_the_data_and_run_once(server: RunningServer, tmp_path: Path) -> None:
    keys: dict[str, Any] = {"postgresql": {"listen": "*:5432"}}
    for step in list(existing_server.steps(server, tmp_path / "main", keys)):
        step.run()
    assert (tmp_path / "main").resolve() == server.data_dir and (tmp_path / "reloaded").exists()
    assert existing_server.recorded_keys() == keys
    units = contents(tmp_path / "units")
    mounts = f'RequiresMountsFor="{tmp_path}/pg" "{tmp_path}/100%%"\n'
    assert mounts in units["pgregent.service.d/existing-server.conf"]
    own = units["postgresql@15-main.service.d/pgregent.conf"]
    assert f"ConditionPathExists=!{tmp_path}/pg/pgregent.role.conf\n" in own and "ExecStop=-" in own
    assert not list(existing_server.steps(server, tmp_path / "main", json.loads(json.dumps(keys))))


def test_only_debians_unit_gets_debians_command(server: RunningServer) -> None:
    assert len(existing_server.drop_ins(replace(server, unit=""))) == 1
    texts = existing_server.drop_ins(replace(server, unit="postgresql-15")).values()
    assert len(texts) == 2 and "ExecStop" not in "".join(texts)


def test_a_directorys_name_cannot_add_a_directive(server: RunningServer, tmp_path: Path) -> None:
    with pytest.raises(Refused, match="rename"):
        existing_server.drop_ins(replace(server, data_dir=tmp_path / "a\nExecStartPre=x"))


def test_debians_package_makes_no_cluster_of_the_data_again(server: RunningServer) -> None:
    text = existing_server.drop_ins(server)[existing_server.CLUSTER_DEFAULTS]
    assert parse_settings(text) == {"create_main_cluster": "false"}


def test_other_data_and_a_damaged_record_stay(server: RunningServer, tmp_path: Path) -> None:
    (tmp_path / "main").mkdir()
    with refused("foreign_directory", tmp_path / "main"):
        list(existing_server.steps(server, tmp_path / "main", {}))
    existing_server.RECORD.write_text("{")
    with refused("damaged_file", existing_server.RECORD):
        existing_server.recorded_keys()
