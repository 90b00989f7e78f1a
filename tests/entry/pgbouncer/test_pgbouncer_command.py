"""Tests what `pgregent pgbouncer` and `pgregent up --pooler` generate, and what they refuse."""

from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from pgregent.cli.main import main
from pgregent.core.errors import Refused
from pgregent.setup.up.pooler import find_pgbouncer
from tests.entry.haproxy.haproxy_command_helpers import write


def run(*words: str) -> Result:
    return CliRunner().invoke(main, words)


def test_config_names_the_entry_point_and_no_secret(place: Path) -> None:
    options = "--entry-port", "5435", "--auth-user", "lookup"
    result = run("pgbouncer", "config", write(place, "db1"), *options)
    assert "* = host=127.0.0.1 port=5435 auth_user=lookup\n" in result.stdout
    assert "secret" not in result.stdout


@pytest.mark.parametrize(
    ("command", "option", "value"),
    [
        ("config", "--entry-host", "db1 user=postgres"),
        ("config", "--auth-file", "/etc/users\nauth_type = trust"),
        ("config", "--socket-dir", "relative"),
        ("watch", "--socket-dir", "/nonexistent"),
        ("watch", "--name", "two words"),
    ],
)
def test_a_bad_option_is_named(place: Path, command: str, option: str, value: str) -> None:
    result = run("pgbouncer", command, write(place, "db1"), option, value)
    assert result.exit_code == 2
    assert f"error: {option}: " in result.stderr


def test_a_missing_pgbouncer_is_explained(place: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(place))
    monkeypatch.setattr("pgregent.setup.up.pooler._SYSTEM_PATH", str(place))
    with pytest.raises(Refused, match="apt-get install pgbouncer"):
        find_pgbouncer()
