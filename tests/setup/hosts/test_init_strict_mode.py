"""Tests that `init` makes only a new cluster with at least three members strict."""

from pathlib import Path

import pytest

from pgregent.member.config.load import load
from tests.setup.hosts.init_helpers import FOURTH, HOSTS, edit, run

pytestmark = pytest.mark.needs("openssl")

OUT = Path("pgregent-hosts")
KEY = "synchronous_mode_strict: true\n"


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def is_strict(name: str = "db1", directory: Path = OUT) -> bool:
    dcs = load(directory / name / "agent.yml", {}).config.bootstrap.dcs
    assert dcs.synchronous_mode_strict == dcs.strict_after_first_standby
    return dcs.synchronous_mode_strict


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ((), True),
        (("--existing-server", "db1"), True),
        (("--witness", "db3"), False),
        (("--witness", "db3", FOURTH), True),
    ],
)
def test_three_members_are_strict(arguments: tuple[str, ...], expected: bool) -> None:
    assert "warning" not in run("init", *HOSTS, *arguments)
    assert is_strict() == expected


def test_a_third_member_does_not_make_a_cluster_strict() -> None:
    run("init", *HOSTS, "--witness", "db3")
    assert "edit-config" not in run("init", FOURTH)
    assert not is_strict("db4")


def test_a_file_without_the_key_stays_as_it_is() -> None:
    """Release 0.7 wrote such files."""
    run("init", *HOSTS)
    edit(OUT / "cluster.yml", KEY, "")
    assert "edit-config -s synchronous_mode_strict=false" in run("init")
    assert "edit-config" not in run("init", FOURTH)
    assert not is_strict() and not is_strict("db4")


@pytest.mark.parametrize("has_witness", [True, False])
def test_a_second_site_counts_its_own_members(has_witness: bool) -> None:
    run("init", *HOSTS)
    hosts = ("db4=192.0.2.14", "db5=192.0.2.15", "db6=192.0.2.16")
    run("init", "-o", "second", "--standby-of", str(OUT), *hosts, *["--witness=db6"] * has_witness)
    assert is_strict("db4", Path("second")) != has_witness


def test_too_few_members_that_can_be_synchronous_are_reported() -> None:
    run("init", *HOSTS, FOURTH)
    edit(OUT / "db3/agent.yml", "tags: {}", "tags: {nosync: true}")
    assert "warning" not in run("init")
    assert "synchronous_mode_strict" in run("init", "--remove", "db4").partition("warning")[2]
