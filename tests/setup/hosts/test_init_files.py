"""What `init` writes, and says, after an edit of cluster.yml or of the folders."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.member.config.yaml_edit import overlay
from pgregent.setup.hosts import certificates
from pgregent.setup.hosts.pgbackrest import parse_options
from tests.setup.hosts.init_helpers import HOSTS, contents, edit, share
from tests.setup.hosts.sandbox_helpers import Host, host

__all__ = ["host"]

REPOSITORY = ("--pgbackrest", "/repository")


def agent_of(host: Host, name: str = "db1") -> Any:
    return yaml.safe_load((host.out / name / "agent.yml").read_text())


def test_a_new_directory_is_private_and_has_only_what_was_asked_for(host: Host) -> None:
    host.pgregent("init", *HOSTS, "-o", "deep/hosts")
    out = host.root / "deep/hosts"
    assert not any(path.stat().st_mode & 0o077 for path in (out, *(out / "db1").rglob("*")))
    assert (out / ".gitignore").read_text() == "*\n"
    assert (out / "ca.key").exists()
    agent = yaml.safe_load((out / "db1/agent.yml").read_text())
    assert not {"site", "initdb", "pgbouncer_auth_file", "bin_dir", "backup", "recovery_conf"} & {
        key for section in (agent, *agent.values()) if isinstance(section, dict) for key in section
    }
    assert "wal_buffers" not in str(agent)
    assert "failover_timeout" not in agent["bootstrap"]["dcs"]
    assert "local_reads" not in json.loads((out / "db1/host.json").read_text())
    assert agent["postgresql"]["pg_hba"][1:3] == [
        f"hostssl {login} 192.0.2.11/32 scram-sha-256 clientcert=verify-ca"
        for login in ("all pgregent,pgregent_replicator", "replication pgregent_replicator")
    ]


def test_each_option_reaches_the_files(host: Host) -> None:
    hosts = tuple(f"db{n}=2001:db8::{n}@s{n}" for n in (1, 2, 3))
    options = "--pgbouncer --pg-version 17 --wal-segment-size 4 --failover-timeout 9 --local-reads"
    host.pgregent("init", *hosts, *options.split(), *REPOSITORY, "--witness", "db3")
    agent = agent_of(host, "db2")
    dcs = agent["bootstrap"]["dcs"]
    assert (agent["site"], dcs["sites"], dcs["failover_timeout"]) == ("s2", ["s1", "s2"], 9)
    assert agent["bootstrap"]["initdb"] == [{"wal-segsize": 4}]
    assert {"wal_buffers", "archive_timeout", "max_connections"} <= {
        *dcs["postgresql"]["parameters"]
    }
    assert agent["postgresql"]["bin_dir"] == "/usr/lib/postgresql/17/bin"
    assert "2001:db8::1/128" in agent["postgresql"]["pg_hba"][1]
    assert {"pgbouncer_auth_file", "backup"} <= agent["pgregent"].keys()
    member, witness = contents(host.out / "db2"), contents(host.out / "db3")
    assert member["haproxy-watch.env"] == "WATCH_OPTIONS=--site=s2\n"
    assert "pg1-socket-path=/var/run/postgresql\n" in member["pgbackrest.conf"]
    assert "start-fast=y\n" in member["pgbackrest.conf"]
    assert witness.keys() == {"host.json", "ca.crt", "host.pem", "env", "etcd.env", "etcd.pem"}
    assert ("PGPASSWORD" in member["env"], "PGPASSWORD" in witness["env"]) == (True, False)
    assert "ETCDCTL_ENDPOINTS" in witness["env"]


def test_a_running_cluster_is_told_only_of_changed_dynamic_settings(host: Host) -> None:
    host.init()
    assert "edit-config" not in host.pgregent("init", "--pgbouncer")
    assert "edit-config -s failover_timeout=9\n" in host.pgregent("init", "--failover-timeout", "9")
    said = host.pgregent("init", "db1@a", "db2@b", "db3@b")
    assert """-s synchronous_cross_site=prefer_remote -s 'sites=["a", "b"]'\n""" in said
    edit(host.out / "cluster.yml", "failover_timeout: 9.0\n", "")
    assert "-s failover_timeout=null\n" in host.pgregent("init")


def test_an_unchanged_cluster_keeps_the_comments_of_its_file(host: Host) -> None:
    host.init()
    share(host.out, "# Mine.")
    before = contents(host.out)
    assert host.pgregent("init").count("(unchanged)") == 3
    assert contents(host.out) == before


@pytest.mark.parametrize(
    ("keys", "code", "named"),
    [
        ("    use_unix_socket: maybe", 2, "agent.postgresql.use_unix_socket"),
        ("    pg_hba: [hots all all]", 2, "agent.postgresql.pg_hba"),
        ("    parameters: {max_connections: 7}", 0, "warning: pgregent-hosts/cluster.yml:"),
        ("  bootstrap: {initdb: [data-checksums]}\nwal_segment_size: 4", 2, "overrides this key"),
        ("  bootstrap: {initdb: [wal-segsize: 4]}", 0, "changed from 16 to 4 MB"),
        ("wal_segment_size: 4", 0, "changed from 16 to 4 MB"),
    ],
)
def test_a_shared_key_is_checked_in_cluster_yml(
    host: Host, keys: str, code: int, named: str
) -> None:
    host.init()
    share(host.out, keys)
    said = host.refuses("init") if code else host.pgregent("init")
    assert said.count(named) == 1, said


def test_an_edit_of_a_folder_is_reported_if_it_hides_a_shared_key(host: Host) -> None:
    host.init()
    edit(host.out / "db1/agent.yml", "  authentication:\n    sup", "  nap: [\n    sup")
    edit(host.out / "db2/agent.yml", str(host.data_dir), "/mine/main")
    edit(host.out / "db3/agent.yml", "  pg_hba:", "  pg_ctl_timeout: 9\n  pg_hba:")
    lines = host.pgregent("init").splitlines()
    first, second = (line for line in lines if line.startswith("warning"))
    assert ("db1/agent.yml" in first, "not valid YAML" in first) == (True, True)
    assert ("db2/agent.yml" in second, "overrides cluster.yml" in second) == (True, True)


# --- pgBackRest -------------------------------------------------------------------------------


def set_option(host: Host, line: str) -> None:
    file = host.out / "cluster.yml"
    name = line.partition(":")[0]
    kept = (one for one in file.read_text().splitlines() if not one.startswith(f"  {name}:"))
    file.write_text("\n".join(kept).replace("\npgbackrest:", f"\npgbackrest:\n  {line}") + "\n")


def test_a_passphrase_does_not_change_unnoticed(host: Host) -> None:
    host.init(*REPOSITORY)
    for misread in ("0123456", "yes"):
        set_option(host, f"repo1-cipher-pass: {misread}")
        assert "put it in quotes" in host.refuses("init")
    set_option(host, "repo1-cipher-pass: '42798'")
    assert "warning" not in host.pgregent("init") + host.pgregent("init")
    set_option(host, "repo1-cipher-pass: 0123456")  # As an earlier release has accepted it.
    assert host.pgregent("init").count("warning") == 1
    set_option(host, "repo1-cipher-pass: '0123456'")
    assert "while it had no quotes" in host.refuses("init")
    set_option(host, "repo1-cipher-pass: another")
    assert "existing backups cannot be read" in host.pgregent("init")


def test_other_options_may_change(host: Host) -> None:
    host.init(*REPOSITORY)
    for line in ("start-fast: no", "repo1-retention-full: 3", "exclude: [a, b]"):
        set_option(host, line)
    assert "warning" not in host.pgregent("init")
    text = (host.out / "db1/pgbackrest.conf").read_text()
    assert "exclude=a\nexclude=b\nrepo1-retention-full=3\nstart-fast=n\n" in text


def options_of(file: Path, section: str) -> dict[str, str]:
    return parse_options(file.read_text().partition(f"[{section}]\n")[2].partition("[")[0])


def test_a_default_yields_to_the_operators_option_for_this_stanza(host: Host) -> None:
    host.init(*REPOSITORY)
    file = host.out / "db1/pgbackrest.conf"
    edit(file, "[main:backup]\ncompress-type=zst", "[main:backup]\ncompress-type=lz4")
    edit(file, f"pg1-path={host.data_dir}", "pg1-path=/mine/main")
    with file.open("a") as added:
        added.write("[other]\narchive-async=n\n#[main]\n[global:restore]\n process-max = 9\n")
    host.pgregent("init")
    assert options_of(file, "main:backup") == {"compress-type": "lz4", "process-max": "2"}
    assert options_of(file, "main:restore") == {}
    pushing = options_of(file, "main:archive-push")
    assert (pushing["archive-async"], pushing["process-max"]) == ("y", "4")
    assert pushing["spool-path"].startswith("/mine/")

    file.unlink()
    set_option(host, "compress-type: gz")
    host.pgregent("init")
    pushing = options_of(host.out / "db2/pgbackrest.conf", "main:archive-push")
    assert pushing.keys() == {"archive-async", "spool-path", "process-max", "log-level-file"}


@pytest.mark.parametrize(
    ("keys", "is_defined"),
    [
        ("    create_replica_methods: [basebackup]", False),
        ("  tags: {pgbackrest: 'pgbackrest'}", False),
        ("    create_replica_methods: [pgbackrest]", True),
        ("    pgbackrest: {keep_data: true}", True),
    ],
)
def test_a_method_that_the_operator_names_stays_defined(
    host: Host, keys: str, is_defined: bool
) -> None:
    host.init(*REPOSITORY)
    share(host.out, keys)
    host.pgregent("init")
    method = agent_of(host)["postgresql"].get("pgbackrest", {})
    assert (method.get("no_params"), "command" in method) == (is_defined or None, is_defined)


def test_without_a_schedule_nothing_is_scheduled(host: Host) -> None:
    host.init()
    share(host.out, "pgbackrest: {repo1-path: /repository}")
    host.pgregent("init")
    agent = agent_of(host)
    assert "backup" not in agent["pgregent"]
    assert "archive_timeout" not in agent["bootstrap"]["dcs"]["postgresql"]["parameters"]


# --- the CA -----------------------------------------------------------------------------------


def trust_of(host: Host) -> tuple[list[str], str]:
    """Return the CAs that db1 trusts, and the one that has issued its certificate."""
    files = contents(host.out / "db1")
    assert files["ca.crt"] == (host.out / "ca.crt").read_text()
    return files["ca.crt"].split(), files["host.pem"].split()[0]


def test_a_ca_changes_in_three_steps_that_can_be_repeated(host: Host) -> None:
    assert "no cluster whose CA" in host.refuses("init", *HOSTS, "--new-ca")
    assert "no cluster whose CA" in host.refuses("init", *HOSTS, "--ca-step", "2")
    host.init()
    _, old = trust_of(host)
    assert "no new CA exists yet" in host.refuses("init", "--ca-step", "2")
    assert "--new-ca is step 1" in host.refuses("init", "--new-ca", "--ca-step", "2")
    assert "Step 1 of 3" in host.pgregent("init", "--new-ca")
    (_, new), _ = trust_of(host)
    assert "do step 2 first" in host.refuses("init", "--ca-step", "3")
    for options, step, expected in (
        ("--new-ca", 1, ([old, new], old)),
        ("--ca-step 2", 2, ([old, new], new)),
        ("", 2, ([old, new], new)),
        ("--ca-step 3", 3, ([new], new)),
        ("--ca-step 1", 1, ([old, new], old)),
    ):
        assert f"Step {step} of 3" in host.pgregent("init", *options.split())
        assert trust_of(host) == expected


def test_after_step_3_the_change_is_over(host: Host) -> None:
    host.init()
    for options in ("--new-ca", "--ca-step=2", "--ca-step=3"):
        host.pgregent("init", options)
    (second,), _ = trust_of(host)
    assert "Step" not in host.pgregent("init")
    host.pgregent("init", "--new-ca")
    assert (len(trust_of(host)[0]), trust_of(host)[1]) == (2, second)


@pytest.mark.parametrize("is_changing", [False, True])
def test_the_operators_own_ca_is_introduced_in_steps(host: Host, is_changing: bool) -> None:
    host.init()
    host.pgregent("init", *["--new-ca"] * is_changing)
    trusted, issuer = trust_of(host)
    (host.out / "ca.crt").write_text("ca-own")
    (host.out / "ca.key").write_text("own key")
    assert "has none of the CAs" in host.refuses("init")
    host.pgregent("init", "--new-ca")
    assert trust_of(host) == ([*trusted, "ca-own"], issuer)
    assert not (host.out / "ca.key").exists()
    host.pgregent("init", "--ca-step", "2")
    assert (trust_of(host)[1], (host.out / "ca.key").read_text()) == ("ca-own", "own key")


def test_an_expired_ca_goes_at_once(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.init()
    _, old = trust_of(host)
    monkeypatch.setattr(certificates, "have_expired", lambda _: True)
    assert "has expired" in host.pgregent("init", "--new-ca")
    (new,), issuer = trust_of(host)
    assert old != new == issuer


def test_damaged_files_of_the_ca_are_named(host: Host) -> None:
    host.init()
    (host.out / ".ca-change.json").write_text("{")
    assert "is damaged" in host.refuses("init")
    (host.out / "ca.crt").write_text("")
    assert "no valid certificate" in host.refuses("init")
    (host.out / "ca.crt").unlink()
    assert "is missing" in host.refuses("init")


# --- shared keys in a generated text ----------------------------------------------------------

GENERATED = """\
# Generated.
postgresql:
  listen: here  # A comment.
  pg_hba:
    - first
  methods:
  - old
  parameters:
    ssl: "on"
tags: {}
"""


def test_shared_keys_change_only_their_own_lines() -> None:
    same = ["é"]
    section = {"pg_hba": ["mine"], "methods": same, "parameters": {"jit": False}, "more": same}
    assert overlay(GENERATED, {"postgresql": section, "tags": {"a": 1}, "z": 1, "log": 2}) == (
        "# Generated.\nz: 1\nlog: 2\n"
        "postgresql:\n  more:\n  - é\n  listen: here  # A comment.\n"
        "  pg_hba:\n    - first\n    - mine\n  methods:\n  - é\n"
        '  parameters:\n    jit: false\n    ssl: "on"\n'
        "tags:\n  a: 1\n"
    )
    assert overlay(GENERATED, {}) == overlay(GENERATED, {"postgresql": {"pg_hba": []}}) == GENERATED
    replaced = yaml.safe_load(overlay(GENERATED, {"postgresql": {"parameters": None}}))
    assert replaced["postgresql"]["parameters"] is None
