"""Tests what `pgregent init` generates for a cluster in several sites."""

import re
import shlex
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.cli.edit_config import with_settings
from pgregent.member.config.load import load, load_config
from pgregent.setup.hosts import steps, system_files
from pgregent.setup.hosts.services import Manifest
from tests.rigs.cli.refusals import assert_names
from tests.setup.hosts.init_helpers import FOURTH, HOSTS, contents, edit, run, share

pytestmark = pytest.mark.needs("openssl")

OUT = Path("pgregent-hosts")


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def hosts(sites: str) -> list[str]:
    """A host for each word, which is its site."""
    return [f"db{n}=192.0.2.1{n}@{site}" for n, site in enumerate(sites.split(), 1)]


def dcs_hosts() -> str:
    return " ".join(sorted(file.parent.name for file in OUT.glob("db?/etcd.env")))


def site_settings(name: str) -> tuple[str | None, str, tuple[str, ...]]:
    loaded = load(OUT / name / "agent.yml", {})
    assert not loaded.warnings
    dcs = loaded.config.bootstrap.dcs
    return loaded.config.site, dcs.synchronous_cross_site, dcs.sites


def after_advice(output: str, config: dict[str, Any]) -> dict[str, Any]:
    """Return the dynamic configuration after the `edit-config` that `init` has printed."""
    (options,) = re.findall(r"(?m)^  pgregent edit-config (.*)", output)
    words = shlex.split(options)
    assert set(words[::2]) == {"-s"}
    return with_settings(config, words[1::2])


@pytest.mark.parametrize(
    ("sites", "witness", "servers", "critical"),
    [
        ("a b c", "", "db1 db2 db3", []),
        ("a a b b c", "", "db1 db3 db5", []),
        ("a a b c", "db4", "db1 db3 db4", []),
        ("a a b b c", "db5", "db1 db3 db5", []),
        ("a b c a", "db4", "db2 db3 db4", []),
        ("dc-1 DC1 b c", "", "db1 db3 db4", []),
        ("a a b b", "", "db1 db2 db3", ["a"]),
        ("a a a b", "", "db1 db2 db4", ["a"]),
        ("a b B", "db3", "db1 db2 db3", ["b"]),
    ],
)
def test_the_dcs_is_spread(sites: str, witness: str, servers: str, critical: list[str]) -> None:
    output = run("init", *hosts(sites), *["--witness", witness] * bool(witness))
    assert dcs_hosts() == servers
    assert re.findall(r"warning: .*? site (\w+)", output) == critical


def test_members_get_their_sites() -> None:
    """YAML would read two of these names as a Boolean and a number."""
    output = run("init", *hosts("no NO 1.10 c"), "--witness", "db4")
    assert [line for line in output.splitlines() if line.startswith("site ")] == [
        "site no: db1, db2; 1 of 3 DCS servers",
        "site 1.10: db3; 1 of 3 DCS servers",
        "site c: db4 (witness); 1 of 3 DCS servers",
    ]
    assert "edit-config" not in output
    assert site_settings("db1") == ("no", "prefer_remote", ("1.10", "no"))
    assert site_settings("db3") == ("1.10", "prefer_remote", ("1.10", "no"))
    before = contents(OUT)
    assert "edit-config" not in run("init") + run("init", *hosts("NO no 1.10 c"))
    assert contents(OUT) == before


def test_members_in_one_site_wait_for_no_other() -> None:
    output = run("init", *hosts("a a b"), "--witness", "db3")
    assert site_settings("db1") == ("a", "any", ())
    assert "warning: all members are in site a" in output


def test_without_sites_nothing_mentions_them() -> None:
    output = run("init", *HOSTS, FOURTH)
    files = {name: text for name, text in contents(OUT).items() if "-----BEGIN" not in text}
    assert not re.findall("site|local_reads|watch.env|warning", f"{output}{files}")
    assert dcs_hosts() == "db1 db2 db3"


def test_an_existing_cluster_gets_sites() -> None:
    run("init", *HOSTS, FOURTH)
    edit(OUT / "db1/agent.yml", "tags: {}", "tags: {nofailover: true}")
    output = run("init", "db1@a", "db2@a", "db3@b", f"{FOURTH}@c")
    expected = {"synchronous_cross_site": "prefer_remote", "sites": ["a", "b", "c"]}
    assert after_advice(output, {}) == expected
    assert site_settings("db3")[0] == "b" and load_config(OUT / "db1/agent.yml").tags.nofailover
    assert dcs_hosts() == "db1 db2 db3"
    assert re.search("warning: .* site a .* from db2 to db4,", output)


def test_later_changes_keep_the_sites_and_the_chosen_mode() -> None:
    run("init", *hosts("a a b"))
    chosen = {"synchronous_cross_site": "remote_only", "sites": ["a", "b"]}
    assert "edit-config" not in run("init", f"{FOURTH}@b")
    assert site_settings("db4") == ("b", "prefer_remote", ("a", "b"))
    added = after_advice(run("init", "db5=192.0.2.15@c"), chosen)
    assert added == {**chosen, "sites": ["a", "b", "c"]}
    assert after_advice(run("init", "--remove", "db5"), added) == chosen
    edit(OUT / "cluster.yml", ": b\n", ": a\n")
    assert after_advice(run("init"), chosen) == {"synchronous_cross_site": "any"}
    assert site_settings("db4") == ("a", "any", ())


def test_a_shared_mode_replaces_the_generated_one() -> None:
    run("init", *HOSTS)
    share(OUT, "agent: {bootstrap: {dcs: {synchronous_cross_site: remote_only}}}")
    output = run("init", "db1@a", "db2@b", "db3@c")
    assert after_advice(output, {})["synchronous_cross_site"] == "remote_only"
    assert site_settings("db1") == ("a", "remote_only", ("a", "b", "c"))


def watcher_sites(name: str, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Run the unit's command line on a host's folder. Return the site that the watcher gets."""
    unit = (system_files.SOURCE / "pgregent-haproxy-watch.service").read_text()
    unit = unit.replace("\\\n", "").replace("/etc/pgregent", str(OUT / name))
    (file,) = map(Path, re.findall("(?m)^EnvironmentFile=-(.*)", unit))
    lines = file.read_text().splitlines() if file.exists() else []
    (line,) = re.findall("(?m)^ExecStart=(.*)", unit)
    command = shlex.split(re.sub(r"exec \S+", "echo", line).replace("$$", "$"))
    words = subprocess.check_output(["env", *lines, *command], text=True).split()
    found: list[str] = []

    def run_watch(*arguments: Any, **_: object) -> None:
        found.append(arguments[-1])

    def without_tls(*_: object) -> None:
        """The files name certificates in /etc/pgregent."""

    monkeypatch.setattr("pgregent.cli.haproxy.run_watch", run_watch)
    monkeypatch.setattr("pgregent.cli.haproxy.client_context", without_tls)
    run(*words)
    return found


def test_local_reads_are_optional(monkeypatch: pytest.MonkeyPatch) -> None:
    def unused() -> list[str]:
        file = OUT / "db2/host.json"
        return steps.unused_files(Manifest.parse(file.read_text(), file), OUT / ".generated/db2")

    run("init", *hosts("a b c"), "--witness", "db3")
    assert watcher_sites("db2", monkeypatch) == [""]
    assert "etcd (unchanged)" in run("init", "--local-reads")
    run("init", f"{FOURTH}@a")
    assert watcher_sites("db2", monkeypatch) + watcher_sites("db4", monkeypatch) == ["b", "a"]
    assert unused() == []
    edit(OUT / "cluster.yml", "local_reads: true", "local_reads: false")
    run("init", "--remove", "db4")
    assert unused() == ["members/db4.yml", "haproxy-watch.env"]


def test_the_witness_and_ipv6_hosts_take_sites() -> None:
    run("init", *(f"db{n}=2001:db8::{n}@s{n}" for n in (1, 2, 3)), "--witness", "db3")
    stored = yaml.safe_load((OUT / "cluster.yml").read_text())
    assert (stored["hosts"]["db3"], stored["host_sites"]["db3"]) == ("2001:db8::3", "s3")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((*hosts("a"), *HOSTS[1:]), "no site for db2, db3"),
        ((*hosts("a b c"), FOURTH, "--witness", "db4"), f"as in {FOURTH}@a"),
        ((*hosts("a b c"), "db4@a"), "expected NAME=ADDRESS@SITE"),
        ((*hosts("a b c"), "db4@a=192.0.2.14"), "expected NAME=ADDRESS@SITE"),
        ((*hosts("a b c"), f"{FOURTH}@"), "expected a site's name"),
        (hosts("a b -"), "expected a site's name"),
        (hosts("a b c,d"), "expected a site's name"),
        ((*HOSTS, "--local-reads"), "--local-reads needs sites"),
    ],
)
def test_bad_sites_create_nothing(arguments: tuple[str, ...], message: str) -> None:
    output = run("init", *arguments, code=2)
    assert message in output and len(output.splitlines()) == 1
    assert not OUT.exists()


def test_bad_sites_change_nothing() -> None:
    def refusal(*arguments: str) -> str:
        before = contents(OUT)
        output = run("init", *arguments, code=2)
        assert contents(OUT) == before
        return output

    run("init", *HOSTS)
    assert "no site for db3" in refusal("db1@a", "db2@b")
    run("init", "db1@a", "db2@b", "db3@c")
    assert "no site for db4" in refusal(FOURTH)
    assert_names(refusal("db1@b"), "[cluster_mismatch]", "db1", "host_sites")
    file = OUT / "cluster.yml"
    valid = file.read_text()
    for old, new, named in (
        ("  db3: c\n", "", "add or remove db3"),
        ("  db3: c\n", "  db3: c\n  db9: c\n", "add or remove db9"),
        ("  db3: c\n", "  db3: 3\n", "host_sites.db3"),
        ("  db3: c\n", "  db3: c\nagent: {site: a}\n", "agent.site"),
        (valid[valid.index("host_sites:") :], "local_reads: true\n", "local_reads"),
    ):
        file.write_text(valid.replace(old, new))
        assert_names(refusal(), "cluster.yml:", named)
