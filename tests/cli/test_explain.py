"""Tests that `pgregent config check --explain` shows where each setting of a file comes from."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from pgregent.cli import main as program
from tests.cli.config_helpers import REPORT, clean_environment

__all__ = ["clean_environment"]  # The fixture.

TEXT = """\
scope: orders
name: db1
restapi: {listen: "10.20.0.11:8008", http_extra_headers: {X-Auth-Token: s3cret1, X-A: b}}
zookeeper: {hosts: [z], set_acls: {"digest:me:s3cret2=": [ALL]}, auth_data: {digest: "a:s3cret3"}}
bootstrap:
  post_init: /a/script --password s3cret4 -u me:s3cret5
  pg_hba:
    - host all all 10.20.0.0/24 ldap ldapserver=a ldapbindpasswd="s3cret6 s3cret7" ldapbasedn=b
    - host replication repl 10.20.0.0/24 scram-sha-256
  dcs:
    ttl: 20
    postgresql:
      parameters:
        wal_keep_segments: 9
        archive_command: PGPASSWORD=s3cret8 push https://me:s3cret9@host/%f s3cret0
        ssl_passphrase_command: echo s3cret
        logging_collector: on
        log_directory: /nowhere
        wurk_mem: 1MB
tags: {zone: a, api_token: s3cret}
postgresql:
  listen: 10.20.0.11:5432
  data_dir: DATA
  callbacks: {on_start: "/a --api-key=s3cret"}
  authentication:
    superuser: {username: postgres, password: s3cret0}
    replication: {username: repl, password: s3cret}
"""


@pytest.fixture
def file(tmp_path: Path, bin_dir: Path) -> Path:
    """For Debian's PostgreSQL: the embedded one has no LDAP."""
    path = tmp_path / "agent.yml"
    path.write_text(TEXT.replace("DATA", str(tmp_path / "data")) + f"  bin_dir: {bin_dir}\n")
    return path


def explained(file: Path) -> dict[str, str]:
    done = CliRunner().invoke(program.main, ["config", "check", "--explain", str(file)])
    assert done.exit_code == 0, done.stderr
    assert "s3cret" not in done.output
    _, _, settings = done.stdout.partition("  settings; ")
    return dict(line.strip().split(": ", 1) for line in settings.splitlines()[1:])


def test_each_setting_says_where_it_comes_from(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATRONI_POSTGRESQL_PARAMETERS", "{work_mem: 9MB}")
    monkeypatch.setenv("PATRONI_LOG_LEVEL", "warning")
    found = explained(file)
    expected = {
        "scope": "orders  # agent.yml:1",
        "log.level": "warning  # PATRONI_LOG_LEVEL",
        "log.type": "plain  # pgregent's default",
        "bootstrap.dcs.ttl": "20  # agent.yml:11",
        "bootstrap.dcs.pause": "false  # default of the dynamic configuration",
        "tags.zone": "a  # agent.yml:20",
        "postgresql.conf.work_mem": "9MB  # PATRONI_POSTGRESQL_PARAMETERS",
        "postgresql.conf.wal_keep_size": "144MB  # agent.yml:14",
        "postgresql.conf.max_connections": "100  # pgregent's default",
        "postgresql.conf.logging_collector": "on  # agent.yml:17",
        "pg_hba.conf.4": "local all all scram-sha-256  # for a new cluster",
        "pg_hba.conf.2": "host replication repl 10.20.0.0/24 scram-sha-256  # agent.yml:9",
    }
    assert {key: found.get(key) for key in expected} == expected
    assert "postgresql.conf.wurk_mem" not in found


def test_passwords_are_hidden_and_nothing_else(file: Path) -> None:
    found = {key: text.partition("  # ")[0] for key, text in explained(file).items()}
    assert found["restapi.http_extra_headers"] == "X-Auth-Token: (hidden), X-A: b"
    assert found["bootstrap.post_init"] == "/a/script --password (hidden) -u me:(hidden)"
    assert found["postgresql.authentication.superuser.username"] == "postgres"
    assert found["postgresql.authentication.superuser.password"] == "(hidden)"
    assert found["postgresql.conf.archive_command"] == (
        "PGPASSWORD=(hidden) push https://me:(hidden)@host/%f (hidden)"
    )


def test_commands_that_make_data_directories(file: Path) -> None:
    method = "{command: /a s3cret0 b, recovery_conf: {restore_command: c s3cret0}}"
    text = file.read_text().replace("  dcs:\n", f"  method: mine\n  mine: {method}\n  dcs:\n")
    file.write_text(f"{text}  create_replica_methods: [mine, basebackup]\n  mine: {method}\n")
    found = explained(file)
    shown = "mine: /a (hidden) b; restore_command: c (hidden)"
    assert found["bootstrap.method"] == f"{shown}  # agent.yml:10"
    assert found["postgresql.create_replica_methods"].endswith(", basebackup  # agent.yml:31")


def test_local_pg_hba_replaces_all_other_lines(tmp_path: Path) -> None:
    text = (REPORT / "postgres0.yml").read_text()
    file = tmp_path / "agent.yml"
    lines = " pg_hba: ['host all,replication all all md5']"
    file.write_text(text.replace(" pgpass:", f"{lines}\n pgpass:"))
    place = f"agent.yml:{file.read_text().splitlines().index(lines) + 1}"
    found = explained(file)
    assert found["pg_hba.conf.1"] == f"host all,replication all all md5  # {place}"
    assert "pg_hba.conf.2" not in found
