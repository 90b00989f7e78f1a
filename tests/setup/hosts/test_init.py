"""Tests the folders that `pgregent init` generates. test_production.py installs them on hosts."""

import json
import subprocess
from itertools import pairwise
from pathlib import Path

import pytest
import yaml

from pgregent.member.config.load import load, load_config, parse_dynamic
from pgregent.setup.hosts.member_files import load_members
from pgregent.setup.hosts.merge import plan_update
from tests.rigs.cli.refusals import assert_names, refused
from tests.setup.hosts.init_helpers import FOURTH, HOSTS, contents, edit, out, run, share

__all__ = ["out"]

pytestmark = pytest.mark.needs("openssl")


def test_secrets_stay_private(out: Path) -> None:
    output = run("init", *HOSTS)
    assert not [word for word in load_secrets(out) if word in output]
    assert out.stat().st_mode & 0o777 == (out / "db1").stat().st_mode & 0o777 == 0o700
    assert {f.stat().st_mode & 0o777 for f in out.rglob("*") if f.is_file()} == {0o600}
    key = (out / "ca.key").read_text()
    assert [name for name, text in contents(out).items() if key in text] == ["ca.key"]
    run("init", "-o", "other", *HOSTS)
    assert len({*load_secrets(out), *load_secrets(Path("other"))}) == 8


def load_secrets(out: Path) -> list[str]:
    return list(yaml.safe_load((out / "cluster.yml").read_text())["passwords"].values())


@pytest.mark.parametrize("dcs", ["etcd", "zookeeper"])
@pytest.mark.parametrize("network", ["192.0.2.", "2001:db8::"])
def test_the_files_are_valid(dcs: str, network: str, out: Path) -> None:
    """YAML would read these names as a Boolean and as numbers."""
    run(
        "init",
        "--dcs",
        dcs,
        "--scope",
        "1.5",
        *(f"{n}={network}{len(n)}" for n in ("1", "no", "007")),
    )
    loaded = load(out / "no/agent.yml", {})
    assert not loaded.warnings
    assert (loaded.config.scope, loaded.config.restapi.address.host) == ("1.5", f"{network}2")
    members = load_members(tuple(map(str, (out / "no/members").iterdir())))
    assert {(m.name, m.secret) for m in members} == {
        (name, loaded.config.secret) for name in ("1", "no", "007")
    }


def test_a_witness_gets_only_the_dcs(out: Path) -> None:
    run("init", *HOSTS, FOURTH, "--witness", "db4")
    services = {
        f.parent.name: json.loads(f.read_text())["services"] for f in out.glob("db?/*.json")
    }
    assert services["db4"] == ["etcd"] and "etcd" not in services["db3"]
    assert "db4" not in contents(out / "db1")["haproxy.cfg"]
    assert not [word for word in load_secrets(out) if word in str(contents(out / "db4"))]


def test_a_second_run_changes_nothing(out: Path) -> None:
    run("init", *HOSTS)
    before = contents(out)
    assert run("init", *HOSTS).count("(unchanged)") == 3
    assert contents(out) == before


def test_renewing_changes_only_certificates(out: Path) -> None:
    run("init", *HOSTS, "--alias", "db.example.com")
    before = contents(out)
    run("init", "--renew")
    changed = {Path(name).name for name, text in contents(out).items() if before[name] != text}
    assert changed == {"host.pem", "etcd.pem"}
    verify = ("openssl", "verify", "-x509_strict", "-verify_hostname", "db.example.com", "-CAfile")
    subprocess.run([*verify, out / "db1/ca.crt", out / "db2/host.pem"], check=True)


def accepts(ca: str, pem: str) -> bool:
    Path("trusted.crt").write_text(ca)
    verify = ("openssl", "verify", "-x509_strict", "-CAfile", "trusted.crt")
    return not subprocess.run(
        verify, input=pem, text=True, capture_output=True, check=False
    ).returncode


@pytest.mark.parametrize("is_own", [False, True])
def test_each_step_to_a_new_ca_accepts_the_one_before(out: Path, is_own: bool) -> None:
    def step(*options: str) -> tuple[str, str]:
        run("init", *options)
        return (out / "db1/ca.crt").read_text(), (out / "db1/host.pem").read_text()

    steps = [step(*HOSTS)]
    run("init", "--ca-step", "2", code=2)
    if is_own:
        run("init", "-o", "own", *HOSTS)
        for file in ("ca.crt", "ca.key"):
            (out / file).write_text(Path("own", file).read_text())
        assert "--new-ca" in run("init", "--renew", code=2)
    steps.append(step("--new-ca"))
    assert step("--new-ca") == step() == steps[-1]
    run("init", "--ca-step", "3", code=2)
    steps += [step("--ca-step", "2"), step("--ca-step", "3")]
    for before, after in pairwise(steps):
        assert accepts(before[0], after[1]) and accepts(after[0], before[1])
    assert not accepts(steps[-1][0], steps[0][1])
    assert accepts(steps[-1][0], step("--renew")[1])
    if is_own:
        assert steps[-1][0] == Path("own/ca.crt").read_text()
    else:
        assert accepts(steps[0][0], step("--ca-step", "1")[1])


def test_an_expired_ca_is_replaced_in_one_step(out: Path) -> None:
    run("init", *HOSTS)
    expire = ("openssl", "x509", "-in", out / "ca.crt", "-key", out / "ca.key", "-days", "-1")
    expired = subprocess.run(expire, capture_output=True, text=True, check=True).stdout
    for file in out.rglob("ca.crt"):
        file.write_text(expired)
    assert "--new-ca" in run("init", "--renew", code=2)
    run("init", "--new-ca")
    ca = (out / "db1/ca.crt").read_text()
    assert expired not in ca and accepts(ca, (out / "db2/host.pem").read_text())


def test_a_new_host_keeps_secrets_and_edits(out: Path) -> None:
    run("init", *HOSTS)
    before = load_secrets(out), (out / "ca.crt").read_text()
    edit(out / "db1/agent.yml", "tags: {}", "tags: {nofailover: true}")
    run("init", FOURTH)
    assert (load_secrets(out), (out / "db4/ca.crt").read_text()) == before
    config = load_config(out / "db1/agent.yml")
    assert config.tags.nofailover and "db4" in config.pgregent.peers


def test_a_conflict_changes_nothing_until_it_is_kept(out: Path) -> None:
    run("init", *HOSTS)
    file = out / "db3/agent.yml"
    edit(file, '192.0.2.13:8008"\n\n', '192.0.2.13:8009"\n\n')
    before = contents(out)
    assert f"--keep {file}" in run("init", FOURTH, code=2)
    assert contents(out) == before
    run("init", FOURTH, "--keep", str(file))
    assert file.read_text() == before["db3/agent.yml"]


def test_an_interrupted_update_is_repeated(tmp_path: Path) -> None:
    """`install` reloads a service between the two calls."""
    file, base = tmp_path / "file", tmp_path / "base"
    base.write_text("a\nb\nc\nd\n")
    file.write_text("mine\nb\nc\nd\n")
    plan_update(file, base, "a\nb\nc\nnew\n", ()).write()
    again = plan_update(file, base, "a\nb\nc\nnew\n", ())
    assert again.verb and again.text == file.read_text() == "mine\nb\nc\nnew\n"
    again.record()
    assert not plan_update(file, base, "a\nb\nc\nnew\n", ()).verb
    with refused("foreign_file", f"--keep {file}"):
        plan_update(file, tmp_path / "none", "other\n", ())


def test_a_password_stays_text(out: Path) -> None:
    run("init", *HOSTS, "--pgbouncer")
    password = "a'b\"c $(false) \\ #é: {}"
    edit(out / "cluster.yml", load_secrets(out)[0], json.dumps(password))
    run("init")
    role = load_config(out / "db1/agent.yml").postgresql.authentication.superuser
    assert role.password and role.password.get_secret_value() == password
    shell = ["sh", "-c", f'. {out}/db1/env; printf %s "$PGPASSWORD"']
    assert subprocess.check_output(shell, text=True) == password


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (HOSTS[:2], "expected at least three"),
        ((*HOSTS, "db4"), "expected NAME=ADDRESS"),
        ((*HOSTS, "db1=192.0.2.14"), "db1 is given twice"),
        ((*HOSTS, "../x=192.0.2.14"), "expected a name"),
        ((*HOSTS, "db4=db4.example"), "expected an IP address"),
        ((*HOSTS, "db4=127.0.0.1"), "at which other hosts reach"),
        ((*HOSTS, "db4=192.0.2.11"), "a different address"),
        ((*HOSTS, "db4=2001:db8::1"), "only IPv4 or only IPv6"),
        ((*HOSTS, "--witness", "db9"), "witness: expected one of the hosts"),
        ((*HOSTS, "--scope", "a/b"), "scope: expected a name"),
        ((*HOSTS, "--alias", "a,DNS:b"), "expected a DNS name"),
        ((*HOSTS, "--virtual-ip", "192.0.2.11"), "that none of them has"),
        ((*HOSTS, "--virtual-ip", "2001:db8::1"), "in the hosts' subnet"),
        ((*HOSTS, "--pgbackrest", "backup"), "expected an absolute path"),
        ((*HOSTS, "--layout", "rpm", "--dcs", "zookeeper"), "has no RPM"),
        ((*HOSTS, "-o", "/"), "is not empty"),
    ],
)
def test_bad_input_creates_nothing(arguments: tuple[str, ...], message: str, out: Path) -> None:
    assert message in run("init", *arguments, code=2)
    assert not out.exists()


def test_a_cluster_is_not_changed_by_mistake(out: Path) -> None:
    run("init", *HOSTS)
    before = contents(out)
    assert_names(run("init", "db1=192.0.2.99", code=2), "[cluster_mismatch]", "192.0.2.11")
    assert_names(run("init", "--dcs", "zookeeper", code=2), "[cluster_mismatch]", "etcd")
    assert_names(run("init", "--remove", "db1", code=2), "[runs_dcs]", "db1")
    assert_names(run("init", "--remove", "db9", code=2), "[unknown_member]", "db9")
    assert contents(out) == before
    (out / "ca.key").unlink()
    assert "ca.key" in run("init", FOURTH, code=2)
    secret = load_secrets(out)[0]
    edit(out / "cluster.yml", "superuser:", "root:")
    message = run("init", code=2)
    assert "cluster.yml:" in message and "passwords.root" in message and secret not in message


def test_install_needs_a_hosts_folder(out: Path) -> None:
    run("init", *HOSTS)
    assert_names(run("install", str(out), code=2), "[missing_file]", out / "host.json")
    edit(out / "db1/host.json", '"db2"', '"../../db2"')
    assert_names(run("install", str(out / "db1"), code=2), "[damaged_file]", "host.json")


def test_a_new_host_gets_the_shared_settings(out: Path) -> None:
    run("init", *HOSTS, "--pgbouncer", "--pgbackrest", "/backup", "--pg-version", "17")
    edit(out / "db1/agent.yml", "tags: {}", "tags: {nofailover: true}")
    edit(out / "cluster.yml", "  start-fast: true\n", "  delta: false\n  exclude: [a, b]\n")
    share(
        out,
        """agent:
  log: {level: DEBUG}
  pgregent: {hold_timeout: 40}
  postgresql:
    data_dir: /data/main
    parameters: {work_mem: 8MB}
    pg_hba: [hostssl app app 198.51.100.0/24 scram-sha-256]
    recovery_conf: {archive_cleanup_command: "true"}""",
    )
    run("init", FOURTH)
    assert load_config(out / "db1/agent.yml").tags.nofailover
    assert not load(out / "db4/agent.yml", {}).warnings
    agent = yaml.safe_load((out / "db4/agent.yml").read_text())
    own, dynamic = agent["postgresql"], agent["bootstrap"]["dcs"]["postgresql"]["parameters"]
    assert (own["bin_dir"], agent["log"]) == ("/usr/lib/postgresql/17/bin", {"level": "DEBUG"})
    assert (own["parameters"]["ssl"], own["parameters"]["work_mem"]) == ("on", "8MB")
    assert own["pg_hba"][0] == "local all postgres peer" and "app" in own["pg_hba"][-1]
    assert own["recovery_conf"].keys() == {"restore_command", "archive_cleanup_command"}
    assert (dynamic["archive_mode"], dynamic["max_connections"]) == ("on", 200)
    files = contents(out / "db4")
    options = {"repo1-path=/backup", "delta=n", "exclude=a", "exclude=b", "pg1-path=/data/main"}
    assert options < set(files["pgbackrest.conf"].splitlines())
    assert "    retries 500\n" in files["haproxy.cfg"]
    assert "server_connect_timeout = 45\n" in files["pgbouncer.ini"]


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("agent: {pgregent: {hold_timeout: 601}}", "cluster.yml: agent.pgregent.hold_timeout: "),
        ("agent: {postgresql: {pg_hba: {a: b}}}", "agent.postgresql.pg_hba: "),
        ("agent: {postgresql: 1}", "agent.postgresql: "),
        ("agent: {name: db1}", "agent.name: `init` sets this key"),
        ("pg_version: 9", "pg_version: "),
        ('pgbackrest: {repo1-path: "a\\nb"}', "pgbackrest.repo1-path: expected one line"),
        ("pgbackrest: {pg1-path: /a}", "section [global]"),
    ],
)
def test_a_bad_shared_setting_changes_nothing(keys: str, message: str, out: Path) -> None:
    run("init", *HOSTS)
    share(out, keys)
    before = contents(out)
    assert message in run("init", FOURTH, code=2)
    assert contents(out) == before


def test_only_a_new_cluster_includes_the_dynamic_pg_hba(out: Path) -> None:
    line = "hostssl all all all reject"
    dynamic = parse_dynamic(json.dumps({"postgresql": {"pg_hba": [line]}}), "").dcs
    run("init", *HOSTS)
    lines = load_config(out / "db1/agent.yml").server_hba(dynamic)
    assert lines[-1] == line
    edit(out / "cluster.yml", "dynamic_pg_hba: true\n", "")
    run("init", FOURTH)
    for name in ("db1", "db4"):
        assert line not in load_config(out / name / "agent.yml").server_hba(dynamic)
