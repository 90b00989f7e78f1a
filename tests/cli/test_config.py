"""Tests the errors and warnings of `pgregent config check` on example files and faulty files."""

import os
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from pgregent.cli import main as program
from pgregent.cli.config.check import WOULD_START
from pgregent.member.config.yaml_document import NO_EFFECT
from tests.cli.config_helpers import REPORT, clean_environment
from tests.rigs.cli.refusals import assert_names

__all__ = ["clean_environment"]


def check(*files: Path) -> Result:
    return CliRunner().invoke(program.main, ["config", "check", *map(str, files)])


def variant(tmp_path: Path, old: str, new: str) -> Path:
    text = (REPORT / "postgres0.yml").read_text()
    assert old in text
    path = tmp_path / "agent.yml"
    path.write_text(text.replace(old, new, 1))
    return path


def test_the_example_files_pass() -> None:
    done = check(REPORT / "postgres0.yml", REPORT / "postgres1.yml")
    assert done.exit_code == 0, done.output
    assert f"{REPORT / 'postgres0.yml'}: member postgresql0 of my_cluster\n" in done.stdout
    assert f"{REPORT / 'postgres1.yml'}: member postgresql1 of my_cluster\n" in done.stdout
    assert "ZooKeeper zoo:2181, keys under /service/my_cluster" in done.stdout
    assert done.stdout.count("typical write downtime") == 2
    assert done.stdout.count("  warning: ") == 10
    assert "rep-pass" not in done.output


def test_downtime_is_estimated_from_the_settings(tmp_path: Path) -> None:
    file = variant(tmp_path, "tags:", "pgregent: {suspect_after: 4}\ntags:")
    (line,) = [text for text in check(file).stdout.splitlines() if "host freezes" in text]
    assert_names(line, "4.1 s", "suspect_after 4 s")


def test_the_default_timing_names_the_timer_that_the_manual_teaches() -> None:
    lines = check(REPORT / "postgres0.yml").stdout.splitlines()
    (line,) = [text for text in lines if "host freezes" in text]
    assert_names(line, "6.1 s", "failover_timeout 6 s")


def test_all_errors_of_all_files_are_reported(tmp_path: Path) -> None:
    file = variant(tmp_path, "data_dir: /var", "data_dri: /var")
    missing = tmp_path / "absent.yml"
    done = check(file, missing, REPORT / "postgres1.yml")
    assert done.exit_code == 2
    assert "member postgresql1" in done.stdout
    wrong, lacking = f"{file}:39: postgresql.data_dri: ", f"{file}:36: postgresql.data_dir: "
    assert_names(done.stderr, wrong, lacking, missing)


def test_a_pg_hba_that_rejects_standbys_is_the_first_warning(tmp_path: Path) -> None:
    done = check(
        variant(tmp_path, "\npostgresql:", "\npostgresql:\n pg_hba: [host all all all md5]")
    )
    assert done.exit_code == 0, done.output
    assert_names(done.stdout.split("  warning: ")[1], "pg_hba", "replicator")


def test_what_an_agent_would_refuse_is_refused(tmp_path: Path) -> None:
    done = check(variant(tmp_path, "wal_level: replica", "fsync: off"))
    assert done.exit_code == 2
    assert "fsync: found off" in done.stderr


def test_a_file_without_a_mode_is_shown_as_synchronous(tmp_path: Path) -> None:
    done = check(variant(tmp_path, "synchronous_mode: true", "failsafe_mode: off"))
    assert done.exit_code == 0
    assert "commits     asynchronous: " not in done.stdout
    assert_names(done.stdout, "quorum", "failover_timeout: 20.7")


def test_asynchronous_mode_is_accepted_and_its_risk_shown(tmp_path: Path) -> None:
    done = check(variant(tmp_path, "synchronous_mode: true", "synchronous_mode: off"))
    assert done.exit_code == 0
    assert "commits     asynchronous: " in done.stdout
    assert "`synchronous_mode: on` prevents" in done.stdout
    (line,) = [text for text in done.stdout.splitlines() if text.startswith("  network ")]
    assert "up to 20 s" in line and "first 10-19.5 s" in line and "synchronous_mode" in line


def test_environment_variables_override_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATRONI_NAME", "n9")
    monkeypatch.setenv("PATRONI_SUPERUSER_PASSWORD", "s3cret")
    done = check(REPORT / "postgres0.yml")
    assert "member n9 of my_cluster" in done.stdout
    assert "environment PATRONI_NAME, PATRONI_SUPERUSER_PASSWORD" in done.stdout
    assert "s3cret" not in done.output
    monkeypatch.setenv("PATRONI_RESTAPI_LISTEN", "x")
    done = check(REPORT / "postgres0.yml")
    assert done.exit_code == 2
    assert "PATRONI_RESTAPI_LISTEN (restapi.listen)" in done.stderr


def test_warns_if_data_dir_is_a_mount_point(monkeypatch: pytest.MonkeyPatch) -> None:
    mounted = "/var/lib/postgresql/data/postgresql1"
    monkeypatch.setattr(os.path, "ismount", lambda path: path == mounted)
    done = check(REPORT / "postgres0.yml", REPORT / "postgres1.yml")
    assert done.exit_code == 0
    (line,) = [text for text in done.stdout.splitlines() if "is a mount point" in text]
    assert line.startswith(
        f"  warning: {REPORT}/postgres1.yml: postgresql.data_dir: {mounted} is a "
    )


def test_a_copied_file_has_the_address_of_another_member(tmp_path: Path) -> None:
    """One file under two names is not reported as two members."""
    copied = variant(tmp_path, "name: postgresql0", "name: postgresql2")
    link = tmp_path / "link.yml"
    link.symlink_to(REPORT / "postgres0.yml")
    done = check(REPORT / "postgres0.yml", REPORT / "postgres1.yml", link, copied)
    assert done.exit_code == 2
    for key, port in (("postgresql.connect_address", 5432), ("restapi.connect_address", 8008)):
        (line,) = [one for one in done.stderr.splitlines() if f"{copied}: {key}: " in one]
        assert_names(line, f"pg-master:{port}", REPORT / "postgres0.yml")
    assert str(link) not in done.stderr


@pytest.mark.needs("postgresql-15")
def test_all_errors_are_reported_before_warnings(tmp_path: Path) -> None:
    """Includes errors that only PostgreSQL or an agent's startup checks find."""
    file = variant(tmp_path, "   wal_level: replica", "   fsync: off\n       timezone: much")
    text = file.read_text().replace("ttl: 30", "ttl: fast")
    text = text.replace("tags:", "raft: {data_dir: a}\ntags:")
    text = text.replace("unix_socket_directories", "unix_sokket: 1\n   unix_socket_directories")
    file.write_text(text)
    lines = {line.split(":")[0]: n for n, line in reversed([*enumerate(text.splitlines(), 1)])}
    done = check(file)
    assert done.exit_code == 2
    messages = [line.removeprefix(f"{file}:") for line in done.stderr.splitlines()]
    for place, words in (
        ("   ttl", 'bootstrap.dcs.ttl: found "fast"'),
        ("       fsync", "postgresql.parameters.fsync: found off"),
        ("       timezone", "postgresql.parameters: PostgreSQL would not start: invalid value"),
        ("raft", "raft: not supported yet"),
    ):
        assert [one for one in messages if one.startswith(f"{lines[place]}: {words}")], (
            words,
            messages,
        )
    warnings = [n for n, line in enumerate(messages) if line.startswith("warning: ")]
    assert warnings == list(range(min(warnings), len(messages)))
    assert_names(done.stderr, f"unix_sokket: {NO_EFFECT}", "archive_command: ")


@pytest.mark.needs("postgresql-15")
def test_postgresql_is_started_without_parameters_that_it_does_not_know(tmp_path: Path) -> None:
    text = (REPORT.parents[1] / "patroni/files/patroni/removed-parameter.yml").read_text()
    file = tmp_path / "agent.yml"
    file.write_text(text.replace("/srv/pg/data", str(tmp_path / "data")))
    done = check(file)
    assert done.exit_code == 0, done.stderr
    assert WOULD_START in done.stdout
    (warning,) = [line for line in done.stdout.splitlines() if "  warning: " in line]
    assert f"stats_temp_directory: {NO_EFFECT}" in warning


@pytest.mark.needs("postgresql-15")
def test_values_that_patroni_drops_are_dropped_with_a_warning(tmp_path: Path) -> None:
    wrong = {"work_mem": "8mb", "jit": "maybe", "log_statement": "some", "no_such": "1"}
    lines = "".join(f"{name}: {value}\n   " for name, value in wrong.items())
    file = variant(tmp_path, "unix_socket_directories", f"{lines}unix_socket_directories")
    file.write_text(file.read_text().replace("/var/lib/postgresql/data", str(tmp_path)))
    done = check(file)
    assert done.exit_code == 0, done.stderr
    assert WOULD_START in done.stdout
    for name in wrong:
        assert f"postgresql.parameters.{name}: {NO_EFFECT}" in done.stdout
