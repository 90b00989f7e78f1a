"""The folders of `init --standby-of` and `--standby-of-server`."""

import re
import shutil
import ssl
import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.member.config.load import check_config
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.strict_mode import NEW_CLUSTER
from pgregent.setup.hosts import certificates, firewall, other_hosts, upstream_keys
from pgregent.setup.hosts.services import Manifest
from tests.rigs.dcs.zookeeper_servers import CLASS_PATH, JAVA_OPTIONS, MAIN
from tests.rigs.ports import free_ports
from tests.rigs.waiting import until
from tests.setup.hosts.init_helpers import HOSTS, contents, edit, out, run, share

__all__ = ["out"]
pytestmark = pytest.mark.needs("openssl")
SECOND = Path("second-site")
NEW_HOSTS = ("db4=192.0.2.14", "db5=192.0.2.15", "db6=192.0.2.16")
INIT = ("init", "--standby-of", "pgregent-hosts", "-o", "second-site", *NEW_HOSTS)
AGAIN = ("init", "-o", "second-site")


def agent(folder: Path) -> AgentConfig:
    config, findings = check_config((folder / "agent.yml").read_text())
    assert config is not None and not findings, findings
    return config


def trusts(one: Path, other: Path) -> bool:
    return certificates.is_valid((other / "host.pem").read_text(), (one / "ca.crt").read_text())


def test_the_second_site_follows_the_first_with_its_secrets(out: Path) -> None:
    run("init", *HOSTS, "--scope", "shop", "--pgbouncer", "--pgbackrest", "/backup")
    share(out, "agent:\n  postgresql: {pg_hba: [hostssl a a 10.0.0.1/32 cert]}")
    share(out, "  bootstrap: {dcs: {ttl: 90}}")
    run("init")
    folders = contents(out / "db1")
    said = run(*INIT)
    first, second = agent(out / "db1"), agent(SECOND / "db4")
    assert (second.scope, second.secrets) == ("shop", first.secrets)
    section = second.bootstrap.dcs.standby_cluster
    assert (section.host, section.primary_slot_name) == (
        "192.0.2.11,192.0.2.12,192.0.2.13",
        "second_site",
    )
    assert section.restore_command and "--stanza=shop" in section.restore_command
    written = second.bootstrap.dcs.model_fields_set
    assert written == {"standby_cluster", *NEW_CLUSTER}, "`install` adds the rest"
    lines = {line.removesuffix(" clientcert=verify-ca") for line in first.postgresql.pg_hba}
    assert lines < {*second.postgresql.pg_hba}
    assert (SECOND / "db4/pgbouncer.ini").exists()
    assert re.findall(r"--agent 192.0.2.(\d+)", said) == ["11", "12", "13", "14", "15", "16"]
    assert contents(out / "db1") == folders
    assert trusts(out / "db1", SECOND / "db4") and trusts(SECOND / "db4", out / "db1")
    assert not [f for f, text in contents(SECOND).items() if (out / "ca.key").read_text() in text]
    assert "Copy each folder" not in run(*INIT)


def test_another_repository_is_the_second_sites_own(out: Path) -> None:
    run("init", *HOSTS, "--pgbackrest", "/backup")
    run(*INIT, "--pgbackrest", "/backup2")
    dcs = agent(SECOND / "db4").bootstrap.dcs
    assert dcs.standby_cluster.restore_command is None
    assert dcs.postgresql.parameters["archive_mode"] == "on"


def test_new_hosts_of_either_site_reach_the_folders(out: Path) -> None:
    run("init", *HOSTS)
    run(*INIT)
    assert "pgregent init -o second-site" in run("init", "db7=192.0.2.17")
    assert "--agent 192.0.2.17" in run(*AGAIN, "db8=192.0.2.18")
    config = agent(SECOND / "db8")
    assert "192.0.2.17" in (config.bootstrap.dcs.standby_cluster.host or "")
    line = "hostssl replication pgregent_replicator 192.0.2.17/32 scram-sha-256"
    assert line in config.postgresql.pg_hba
    assert trusts(out / "db7", SECOND / "db8")


def test_renewing_replaces_both_certificates(out: Path) -> None:
    run("init", *HOSTS)
    run(*INIT)
    before = contents(SECOND / "db4")
    run(*AGAIN, "--renew")
    changed = {file for file, text in contents(SECOND / "db4").items() if text != before[file]}
    assert changed == {"host.pem", "dcs.pem", "etcd.pem"}


def test_the_sites_trust_each_other_at_each_step_of_a_new_ca(out: Path) -> None:
    run("init", *HOSTS)
    run(*INIT)
    old = (out / "ca.crt").read_text()
    steps = (("--new-ca",), ("--ca-step", "2"), ("--ca-step", "3"))
    for step, following in zip(steps, (*steps[1:], ()), strict=True):
        run("init", *step)
        if following:
            before = contents(out)
            run("init", *following, code=2)
            assert contents(out) == before
        for _ in range(2):
            assert trusts(out / "db1", SECOND / "db4") and trusts(SECOND / "db4", out / "db1")
            run(*AGAIN)
    assert not certificates.have_common(old, (SECOND / "db4/ca.crt").read_text())


def test_the_second_sites_new_ca_concerns_only_its_dcs(out: Path) -> None:
    run("init", *HOSTS)
    run(*INIT)
    before = contents(SECOND / "db4")
    for step in (("--new-ca",), ("--ca-step", "2"), ("--ca-step", "3")):
        run(*AGAIN, *step)
    changed = {file for file, text in contents(SECOND / "db4").items() if text != before[file]}
    assert changed == {"dcs-ca.crt", "dcs.pem", "etcd.pem"}
    assert not certificates.have_common(before["dcs-ca.crt"], contents(SECOND)["db4/dcs-ca.crt"])


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (("--standby-of", "pgregent-hosts", *NEW_HOSTS), "-o second-site"),
        (("--standby-of", "nowhere", "-o", "s", *NEW_HOSTS), "nowhere"),
        (("--standby-of", "pgregent-hosts/db1", "-o", "s", *NEW_HOSTS), "cluster.yml"),
        ((*INIT[1:], "--scope", "other"), "--scope"),
        ((*INIT[1:], "db1=192.0.2.19"), "db1"),
        ((*INIT[1:], "--existing-server", "db4"), "existing_server"),
        ((*INIT[1:], "--server-ca", "ca.crt"), "--server-ca"),
        (("--standby-of-server", "192.0.2.1", "-o", "s", *NEW_HOSTS), "--server-ca"),
        (("--standby-of-server", "db", "--server-ca", "x", "-o", "s", *NEW_HOSTS), "IP address"),
        (("--standby-of-server", "192.0.2.1", "--server-ca", "x", "-o", "s", *NEW_HOSTS), "x is"),
    ],
)
def test_a_mistake_changes_nothing(out: Path, arguments: tuple[str, ...], cause: str) -> None:
    run("init", *HOSTS)
    before = contents(Path())
    assert cause in run("init", *arguments, code=2)
    assert contents(Path()) == before


def test_the_first_sites_directory_and_key_are_needed(out: Path) -> None:
    run("init", *HOSTS)
    (out / "ca.key").rename("key")
    assert "ca.key" in run(*INIT, code=2) and not SECOND.exists()
    Path("key").rename(out / "ca.key")
    run(*INIT)
    shutil.move(out, "moved")
    assert "standby_of.directory" in run(*AGAIN, code=2)
    edit(SECOND / "cluster.yml", "../pgregent-hosts", "../moved")
    run(*AGAIN, "--renew")


def test_a_plain_server_gets_roles_without_their_passwords(out: Path) -> None:
    ca = certificates.new_ca("server")
    Path("server.pem").write_text(ca.key + ca.certificates)
    run("init", "--standby-of-server", "192.0.2.1:5433", "--server-ca", "server.pem", *NEW_HOSTS)
    run("init", "db7=192.0.2.17")
    config = agent(out / "db7")
    section = config.bootstrap.dcs.standby_cluster
    assert (section.host, section.port) == ("192.0.2.1", "5433")
    trusted = (out / "db7/server-ca.crt").read_text()
    assert trusted == (out / "ca.crt").read_text() + ca.certificates
    assert "192.0.2.17/32" in (out / "server-hba.conf").read_text()
    roles = config.postgresql.authentication
    statements = (out / "server-roles.sql").read_text()
    assert roles.superuser.secret not in statements and roles.replication.secret not in statements


def test_the_copied_keys_outlast_the_upstream(out: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upstream_keys, "RECORD", Path("upstream.json"))
    Path("server.crt").write_text(certificates.new_ca("server").certificates)
    run("init", "--standby-of-server", "192.0.2.1", "--server-ca", "server.crt", *NEW_HOSTS)
    line = "local all postgres reject"
    own = {"postgresql": {"parameters": {"app.jwt": "secret"}}, upstream_keys.RULES: [line]}
    upstream_keys.record({"bootstrap": {"dcs": {"ttl": 90}}, **own})
    host = Manifest.parse((out / "db4/host.json").read_text(), Path())
    for one, ttl in ((host, 90), (replace(host, standby_of=None), 30)):
        text = upstream_keys.with_keys((out / "db4/agent.yml").read_text(), one, None)
        config, _ = check_config(text)
        assert config is not None and config.bootstrap.dcs.ttl == ttl
        assert config.postgresql.parameters["app.jwt"] == "secret"
        lines = config.postgresql.pg_hba
        assert lines.index(line) < lines.index("local all postgres peer")


@contextmanager
def dcs_server(folder: Path, dcs: str) -> Generator[other_hosts.Server]:
    """Run the host's DCS server alone, with the TLS settings of its file."""
    port, peer_port = free_ports(2)
    file = folder / ("etcd.env" if dcs == "etcd" else "zoo.cfg")
    text = re.sub(r"/etc/pgregent\b|/var/lib\b", str(folder.absolute()), file.read_text())
    text = re.sub(r"192\.0\.2\.\d+", "127.0.0.1", text).replace("2380", str(peer_port))
    text = re.sub(r"(?m)^(server\.\d|#).*\n|,db.*", "", re.sub("2379|2181", str(port), text))
    file.write_text(text)
    zookeeper = ("java", *JAVA_OPTIONS, "-cp", CLASS_PATH, MAIN, str(file))
    command = ("env", *text.splitlines(), "etcd") if dcs == "etcd" else zookeeper
    server = other_hosts.Server(service=dcs, address="127.0.0.1", port=port)
    with subprocess.Popen(command) as process:
        try:
            until("the DCS serves its own host", lambda: other_hosts.dcs_role(server, folder))
            yield server
        finally:
            process.kill()


@pytest.mark.parametrize(
    "dcs", [pytest.param(dcs, marks=pytest.mark.needs(dcs)) for dcs in ("etcd", "zookeeper")]
)
def test_no_certificate_of_one_site_opens_the_others_dcs(out: Path, dcs: str) -> None:
    run("init", *HOSTS, "--dcs", dcs)
    run(*INIT)
    client = Path("client")
    client.mkdir()
    for own, other, ca in (
        (out / "db1", SECOND / "db4", "ca"),
        (SECOND / "db4", out / "db1", "dcs-ca"),
    ):
        shutil.copy(own / f"{ca}.crt", client / "ca.crt")
        with dcs_server(own, dcs) as server:
            shutil.copy(own / f"{dcs}.pem", client / "host.pem")
            assert other_hosts.dcs_role(server, client)
            for pem in other.glob("*.pem"):
                shutil.copy(pem, client / "host.pem")
                with (
                    pytest.raises((ssl.SSLError, ConnectionError)),
                    other_hosts.connect(server, client),
                ):
                    pass


def test_a_firewall_is_read_with_its_sets_and_ranges() -> None:
    rules = """table inet pgregent {
        chain input {
            type filter hook input priority 0; policy drop;
            iif "lo" accept
            ct state 0x2,0x4 accept
            ip saddr { 192.0.2.1,
                192.0.2.2 } accept
            ip saddr 192.0.2.3-192.0.2.4 tcp dport { 5400-5500 } accept
            ip saddr 192.0.2.0/24 tcp dport { 7000, 8008 } accept
            tcp dport 22 accept
    }}"""
    addresses = [f"192.0.2.{number}" for number in range(1, 6)]
    assert firewall.shut_out(rules, addresses, (5432, 8008)) == ["192.0.2.5"]
    assert firewall.shut_out("", addresses, (5432,)) == []
