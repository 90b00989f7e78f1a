"""Tests the text of the configuration files that the agent writes for PostgreSQL.
test_postgres_sql.py checks that PostgreSQL reads them correctly."""

import os
from dataclasses import replace
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from pgregent.common.utilities import parameter_names
from pgregent.common.utilities.atomic_files import Owner, file_error, write_file
from pgregent.core.errors import Bug, Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import agent_files
from pgregent.postgres.conf.auto_conf import strip_auto_conf
from pgregent.postgres.conf.setting_lines import format_value
from pgregent.postgres.connections.sql import Credentials
from pgregent.postgres.formats import conf_format

UPSTREAM = conf_format.Upstream(
    host="10.0.0.1",
    port=5432,
    user="repl",
    passfile=Path("/secret's/pass\\file"),
    application_name="node 1",
)


def test_conf_value() -> None:
    assert format_value(True) == "on"
    assert format_value(5) == "5"
    assert format_value("a'b\\c\nd") == "'a''b\\\\c\\nd'"


def test_upstream_conninfo_is_read_back_by_libpq_and_holds_no_password() -> None:
    options = conninfo_to_dict(conf_format.upstream_conninfo(UPSTREAM))
    assert options["passfile"] == "/secret's/pass\\file"
    assert options["application_name"] == "node 1"
    assert options["dbname"] == "postgres"
    assert "password" not in options


@pytest.mark.parametrize("name", ["", "*", "n" * 64, "узел"])
def test_names_that_postgresql_would_mangle_are_refused(name: str) -> None:
    with pytest.raises(Refused, match="rename the member"):
        conf_format.upstream_conninfo(replace(UPSTREAM, application_name=name))


def test_role_conf_names_every_role_parameter() -> None:
    settings = [
        line.split(" = ")[0] for line in agent_files.role_conf(agent_files.Role()).splitlines()[1:]
    ]
    assert set(settings) == parameter_names.ROLE


def test_postgresql_conf_includes_base_first_and_role_last() -> None:
    lines = agent_files.postgresql_conf({"port": 5441, "archive_command": "cp 'x'"}).splitlines()
    assert lines[1:] == [
        "include 'postgresql.base.conf'",
        "archive_command = 'cp ''x'''",
        "port = 5441",
        "include 'pgregent.role.conf'",
    ]
    with pytest.raises(Bug):
        agent_files.postgresql_conf({"Primary_Conninfo": ""})
    with pytest.raises(Refused, match="not a parameter name"):
        agent_files.postgresql_conf({"port = 1\nfsync": False})


def test_lines_and_pass_file_refuse_line_breaks() -> None:
    with pytest.raises(Refused):
        agent_files.records_conf(["host all all all trust\nhost"])
    with pytest.raises(Refused, match="line break"):
        conf_format.pass_file(
            [conf_format.PassEntry(host="h", port="1", user="u", password="p\nq")]
        )
    entry = conf_format.PassEntry(host="::1", port="*", user="u", password="a:b\\c")
    assert conf_format.pass_file([entry]) == "\\:\\:1:*:*:u:a\\:b\\\\c\n"


def test_write_file_is_private_and_leaves_nothing_behind(tmp_path: Path) -> None:
    path = tmp_path / "f"
    path.write_text("old")
    path.chmod(0o644)
    victim = tmp_path / "victim"
    victim.write_text("untouched")
    (tmp_path / ".f.pgregent").symlink_to(victim)
    write_file(path, "new", Owner(uid=os.geteuid(), gid=os.getegid()))
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("new", 0o600)
    assert victim.read_text() == "untouched"
    assert sorted(os.listdir(tmp_path)) == ["f", "victim"]


def test_write_file_explains_a_failure(tmp_path: Path) -> None:
    with pytest.raises(Refused, match="could not write"):
        write_file(tmp_path / "absent" / "f", "x")
    full = Path("/dev/full")
    if full.exists():
        with pytest.raises(OSError) as caught, full.open("wb", buffering=0) as file:
            file.write(b"x")
        assert "disk is full" in str(file_error(caught.value, "could not write x"))


def test_keep_base_renames_once(tmp_path: Path) -> None:
    (tmp_path / "postgresql.conf").write_text("original")
    conf_format.ensure_base_conf(tmp_path, tmp_path)
    (tmp_path / "postgresql.conf").write_text("ours")
    conf_format.ensure_base_conf(tmp_path, tmp_path)
    assert (tmp_path / "postgresql.base.conf").read_text() == "original"


def test_a_new_configuration_directory_gets_the_base_file(tmp_path: Path) -> None:
    data, conf = tmp_path / "data", tmp_path / "conf"
    data.mkdir()
    conf.mkdir()
    (data / conf_format.BASE_CONF).write_text("work_mem = 7MB\n")
    conf_format.ensure_base_conf(conf, data)
    assert (conf / conf_format.BASE_CONF).read_text() == "work_mem = 7MB\n"


def test_standby_signal_also_removes_recovery_signal(tmp_path: Path) -> None:
    (tmp_path / "recovery.signal").touch()
    conf_format.set_standby_signal(tmp_path, True)
    assert os.listdir(tmp_path) == ["standby.signal"]
    conf_format.set_standby_signal(tmp_path, False)
    assert os.listdir(tmp_path) == []


def test_strip_auto_conf(tmp_path: Path) -> None:
    auto = tmp_path / "postgresql.auto.conf"
    assert strip_auto_conf(tmp_path) == ()
    auto.write_text(
        "# Do not edit\nwork_mem = '4MB'\nSynchronous_Standby_Names = ''\n"
        "primary_conninfo 'host=x'\n  recovery_target_lsn='0/1'\nprimary_conninfo_x = 1\n"
        "fsync = off\nsynchronous_commit = 'off'\nmax_connections = '500'\n"
    )
    removed = tmp_path / "removed.conf"
    stripped = strip_auto_conf(tmp_path, backup=removed)
    assert stripped == (
        "synchronous_standby_names",
        "primary_conninfo",
        "recovery_target_lsn",
        "fsync",
        "synchronous_commit",
        "max_connections",
    )
    auto.write_text(auto.read_text() + "wal_level = 'minimal'\n")
    strip_auto_conf(tmp_path, backup=removed)
    kept = removed.read_text().splitlines()
    assert kept[-2:] == ["max_connections = '500'", "wal_level = 'minimal'"]
    assert auto.read_text() == "# Do not edit\nwork_mem = '4MB'\nprimary_conninfo_x = 1\n"


@pytest.mark.parametrize(
    ("given", "put"),
    [
        (".", "../n1.pgregent/socket"),
        ("", ""),
        ("/run/postgresql, .", "/run/postgresql, ../n1.pgregent/socket"),
        ("/d/n1/sockets,/d/n1", "../n1.pgregent/socket"),
        ("/tmp", "/tmp"),
        ("../sockets", "../sockets"),
        ("@abstract", "@abstract"),
    ],
)
def test_no_socket_is_in_the_data_directory(given: str, put: str) -> None:
    """pg_rewind would try to copy it from a source that runs."""
    nobody = Credentials(user="u", password="p")
    config = ServerConfig(
        name="n1",
        data_dir=Path("/d/n1"),
        bin_dir=Path("/b"),
        log_file=Path("/d/log"),
        listen_host="127.0.0.1",
        port=5432,
        superuser=nobody,
        replication=nobody,
        owner=None,
        user=None,
        parameters={"unix_socket_directories": given},
    )
    assert config.socket_directories == put
