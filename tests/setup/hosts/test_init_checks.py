"""Tests that `pgregent init` reports the mistakes in cluster.yml."""

import re
import shutil
from pathlib import Path

import pytest

from pgregent.entry.haproxy import CONNECT_MS
from pgregent.member.config.load import check_config
from pgregent.setup.hosts.cluster_file import Cluster
from tests.rigs.cli.refusals import assert_names
from tests.setup.hosts.init_helpers import HOSTS, contents, edit, run, share

pytestmark = pytest.mark.needs("openssl")

ALIASES = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n},' * 9}]\n" for n in range(12))


@pytest.fixture(scope="module")
def generated(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("hosts")
    run("init", "-o", str(directory), *HOSTS)
    return directory


@pytest.fixture
def out(generated: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return shutil.copytree(generated, Path("pgregent-hosts"))


@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ("agent: {log: {level: DEBUG}}\nagent: {}", "[duplicate_key]"),
        ("failover_timeout: 6s", "from 1 to 3600"),
        ("wal_segment_size: 4MB", "power of two"),
        ("wal_segment_size: 4\nagent: {bootstrap: {initdb: [locale: C]}}", "wal-segsize: 4"),
        ("pg_verison: 17", '"pg_version"'),
        ("backup_schedule: {ful: ''}", '"full"'),
        ("agent: {postgresql: {pg_hba: [host all all 192.0.2.1 trust]}}", "[invalid_hba]"),
        ("pgbackrest: {repo1-cipher-pass: 0123456}", "repo1-cipher-pass"),
        ("pgbackrest: {repo1-s3-key-secret: off}", "repo1-s3-key-secret"),
        ("# \x1b", "[invalid_yaml]"),
        pytest.param(ALIASES, "[invalid_yaml]", id="aliases"),
    ],
)
def test_an_error_changes_nothing(keys: str, named: str, out: Path) -> None:
    share(out, keys)
    before = contents(out)
    assert_names(run("init", code=2), "cluster.yml", named)
    assert contents(out) == before


def test_warnings(out: Path) -> None:
    assert "warning" not in run("init")
    share(out, "agent: {postgresql: {paramters: {}, parameters: {max_connections: 0100}}}")
    output = run("init")
    assert "agent.postgresql.paramters" in output
    assert output.count("agent.postgresql.parameters.max_connections") == 2
    edit(out / "db2/agent.yml", "max_connections: 64", "max_connections: 65")
    assert "db2/agent.yml:" in run("init")


def test_a_misread_passphrase_stays_in_use(out: Path) -> None:
    share(out, "pgbackrest: {repo1-cipher-pass: 42798}")
    run("init")
    edit(out / "cluster.yml", "42798}", "0123456}")
    output = run("init")
    assert "repo1-cipher-pass" in output and "42798" not in output and "123456" not in output
    edit(out / "cluster.yml", "0123456}", "'0123456'}")
    run("init", code=2)
    edit(out / "cluster.yml", "'0123456'", "'42798'")
    assert "warning" not in run("init")
    assert "repo1-cipher-pass=42798\n" in (out / "db1/pgbackrest.conf").read_text()
    edit(out / "cluster.yml", "'42798'", "another")
    assert "repo1-cipher-pass" in run("init")


def test_the_manual_has_every_key() -> None:
    page = (Path(__file__).parents[3] / "docs/cluster-file.md").read_text()
    assert not [key for key in Cluster.model_fields if f"`{key}`" not in page]


def test_the_segment_size_is_chosen_once(tmp_path: Path) -> None:
    init = ("init", "-o", str(tmp_path))
    run(*init, *HOSTS, "--wal-segment-size=3", code=2)
    assert "warning" not in run(*init, *HOSTS, "--wal-segment-size=4")
    config, _ = check_config((tmp_path / "db2/agent.yml").read_text())
    assert config and config.bootstrap.initdb == ("--wal-segsize=4",)
    assert {"max_wal_size", "wal_buffers"} <= config.bootstrap.dcs.postgresql.parameters.keys()
    before = contents(tmp_path)
    assert "warning" not in run(*init)
    assert_names(run(*init, "--wal-segment-size=16", code=2), "--wal-segment-size", "cluster.yml")
    assert contents(tmp_path) == before


def test_an_edited_segment_size_is_reported(out: Path) -> None:
    share(out, "wal_segment_size: 4")
    assert_names(run("init"), "warning", "wal_segment_size")


def test_a_changed_failover_timeout_reaches_the_agents_and_haproxy(out: Path) -> None:
    before = contents(out)
    assert_names(run("init", "--failover-timeout=6m", code=2), "--failover-timeout")
    assert contents(out) == before
    assert "edit-config -s failover_timeout=120\n" in run("init", "--failover-timeout=120")
    assert "edit-config" not in run("init")
    config, _ = check_config((out / "db2/agent.yml").read_text())
    assert config and config.bootstrap.dcs.failover_timeout == 120
    haproxy = (out / "db2/haproxy.cfg").read_text()
    numbers = dict(re.findall(r"(?m)^ +(retries|srvtcpka-cnt) ([1-9]\d*)$", haproxy))
    assert int(numbers["retries"]) * CONNECT_MS > 120_000 and int(numbers["srvtcpka-cnt"]) * 5 > 125
    share(out, "agent: {bootstrap: {dcs: {failover_timeout: 3}}}")
    assert_names(run("init", code=2), "cluster.yml", "failover_timeout")
