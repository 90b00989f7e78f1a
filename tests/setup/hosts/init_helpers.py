"""Helpers that test_init.py shares with other tests."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from pgregent.cli.main import main

HOSTS = ("db1=192.0.2.11", "db2=192.0.2.12", "db3=192.0.2.13")
FOURTH = "db4=192.0.2.14"


@pytest.fixture
def out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return Path("pgregent-hosts")


def run(*arguments: str, code: int = 0) -> str:
    done = CliRunner().invoke(main, arguments, catch_exceptions=False)
    assert done.exit_code == code, done.output
    return done.output


def contents(folder: Path) -> dict[str, str]:
    return {str(f.relative_to(folder)): f.read_text() for f in folder.rglob("*") if f.is_file()}


def edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def share(out: Path, keys: str) -> None:
    with (out / "cluster.yml").open("a") as file:
        file.write(f"{keys}\n")
