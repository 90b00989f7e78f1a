"""The real pgBackRest reads the file of `pgregent init`, in which the operator's options win."""

import re
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.setup.hosts.init_helpers import HOSTS, edit, out, run, share

__all__ = ["out"]
pytestmark = pytest.mark.needs("openssl", "pgbackrest")


def value(out: Path, command: str, option: str) -> str:
    """Return the value that a command has on the first host; empty if it is not set."""
    files = f"--config-path={out.absolute()}/db1"
    argv = ["pgbackrest", files, "--stanza=main", "help", command, option]
    text = subprocess.check_output(argv, text=True, stderr=subprocess.STDOUT)
    assert "WARN:" not in text
    return "".join(re.findall("^current: (.*)", text, re.MULTILINE))


def init_as_an_earlier_release(out: Path) -> Path:
    run("init", *HOSTS, "--pgbackrest", "/backup")
    for file in out.glob("**/pgbackrest.conf"):
        text = file.read_text()
        file.write_text(text[text.index("# Generated") :])
    return out / "db1/pgbackrest.conf"


def test_only_archiving_is_asynchronous(out: Path) -> None:
    run("init", *HOSTS, "--pgbackrest", "/backup")
    assert value(out, "archive-push", "archive-async") == "true"
    assert value(out, "archive-get", "archive-async") == ""
    assert value(out, "archive-push", "compress-type") == "zst"
    assert value(out, "backup", "compress-type") == "zst"
    edit(out / "cluster.yml", "  start-fast: true\n", "  compress: false\n  process-max: 9\n")
    run("init")
    for command in ("archive-push", "backup"):
        assert value(out, command, "compress-type") == "none"
        assert value(out, command, "process-max") == "9"


def test_edits_and_other_files_override_new_defaults(out: Path) -> None:
    file = init_as_an_earlier_release(out)
    edit(file, "[global]\n", "[global]\ncompress-type=lz4\n")
    file.write_text(f"{file.read_text()}\n[main:backup]\nprocess-max=7\n")
    file.write_text(re.sub("pg1-path=.*", "pg1-path=/data/main", file.read_text()))
    (out / "db1/conf.d").mkdir()
    (out / "db1/conf.d/own.conf").write_text("[global:restore]\nprocess-max=8\n")
    for _ in range(2):
        run("init")
        processes = [value(out, c, "process-max") for c in ("archive-push", "backup", "restore")]
        assert processes == ["4", "7", "8"]
        assert value(out, "archive-push", "compress-type") == "lz4"
        assert value(out, "archive-push", "compress-level") == ""
        assert value(out, "archive-push", "spool-path") == "/data/main.pgregent/spool"


def test_a_default_can_be_changed_or_removed_in_its_line(out: Path) -> None:
    run("init", *HOSTS, "--pgbackrest", "/backup")
    edit(out / "db1/pgbackrest.conf", "process-max=2\n", "process-max=3\n")
    edit(out / "db1/pgbackrest.conf", "archive-async=y\n", "")
    run("init", "--pgbackrest", "/other")
    assert value(out, "backup", "process-max") == "3"
    assert value(out, "archive-push", "archive-async") == ""


def test_backups_are_cloned_only_if_the_operator_names_that_method(out: Path) -> None:
    run("init", *HOSTS, "--pgbackrest", "/backup")
    assert "pgbackrest" not in yaml.safe_load((out / "db1/agent.yml").read_text())["postgresql"]
    share(out, "agent: {postgresql: {create_replica_methods: [pgbackrest]}}")
    run("init")
    own = yaml.safe_load((out / "db1/agent.yml").read_text())["postgresql"]
    assert own["pgbackrest"]["command"] == "pgbackrest --stanza=main restore"


def test_only_new_backups_get_a_weekly_test(out: Path) -> None:
    def scheduled() -> set[str]:
        return set(yaml.safe_load((out / "db1/agent.yml").read_text())["pgregent"]["backup"])

    run("init", *HOSTS, "--pgbackrest", "/backup")
    assert scheduled() == {"full", "diff", "test"}
    edit(out / "cluster.yml", "  test: 0 4 * * 0\n", "")
    run("init", "--pgbackrest", "/other")
    assert scheduled() == {"full", "diff"}
