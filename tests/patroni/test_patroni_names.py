"""Tests pgregent's commands `patroni` and `patronictl`. Output that scripts parse is compared with
that of Patroni's own commands."""

import json
import re
import shutil
import signal
import socket
import subprocess
import sys
from base64 import b64decode
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from pgregent.cli.main import main as pgregent
from pgregent.cli.patroni_names import patroni, patronictl
from pgregent.cli.patroni_names.remove_cluster import check_recreatable
from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Refused
from pgregent.member.config.client import load_client
from tests.rigs import timeouts
from tests.rigs.api.statuses import changed_status, status_with
from tests.rigs.certificates import Authority
from tests.rigs.cluster.command import Finished, clean_environment, run_command
from tests.rigs.cluster.plain import own
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.dcs.etcd_servers import EtcdServer, put, to_base64
from tests.rigs.places import make_directory
from tests.rigs.ports import free_ports
from tests.rigs.waiting import LIMIT_S, until

HOST = "127.0.0.1"
LOGIN = {"username": "rest", "password": "rest-pw"}
on_etcd = pytest.mark.needs("etcd", "openssl")


def member_file(name: str, place: Path, ports: list[int], etcd: str) -> dict[str, Any]:
    return {
        "scope": "demo",
        "name": name,
        "etcd3": {"hosts": etcd},
        "restapi": {"listen": f"{HOST}:{ports[0]}", "authentication": LOGIN},
        "postgresql": {
            "listen": f"{HOST}:{ports[1]}",
            "data_dir": str(place / "data"),
            "basebackup": {"checkpoint": "fast"},
            "authentication": {
                "superuser": {"username": "postgres", "password": "super-pw"},
                "replication": {"username": "replicator", "password": "replication-pw"},
            },
            "remove_data_directory_on_rewind_failure": False,
            "parameters": {"work_mem": "8mb", "pg_stat_statements": {"max": 1000}},
        },
    }


def variables(member: dict[str, Any]) -> dict[str, str]:
    """The keys that an agent needs, as Patroni's variables."""
    server, rest = member["postgresql"], member["restapi"]
    flat = {"scope": "demo", "name": member["name"], "etcd3_hosts": member["etcd3"]["hosts"]}
    for prefix, section in (
        *(("postgresql", server), ("restapi", rest), ("restapi", LOGIN)),
        *server["authentication"].items(),
    ):
        flat |= {f"{prefix}_{k}": v for k, v in section.items() if isinstance(v, str)}
    timing = {f"PGREGENT_{key.upper()}": str(v) for key, v in member.get("pgregent", {}).items()}
    return {f"PATRONI_{name.upper()}": value for name, value in flat.items()} | timing


class Cluster:
    """Two members with TLS and REST authentication. `patroni` starts n1 with a directory, and n2
    with only the environment. `admin` is a file with neither a scope nor the cluster's secret."""

    def __init__(self, bin_dir: Path) -> None:
        self.base = make_directory("pgregent-names-")
        self.etcd = EtcdServer(self.base / "etcd")
        self.agents: list[subprocess.Popen[bytes]] = []
        self.members: dict[str, dict[str, Any]] = {}
        authority = Authority(self.base, "ca")
        certfile, keyfile = authority.issue("agents")
        tls = {"certfile": str(certfile), "keyfile": str(keyfile), "cafile": str(authority.file)}
        ports = free_ports(4)
        for name, pair in (("n1", ports[:2]), ("n2", ports[2:])):
            (place := self.base / name).mkdir()
            own(place)
            member = self.members[name] = member_file(name, place, pair, self.etcd.host)
            member["restapi"] |= tls
            member["pgregent"] = timeouts.cluster_timing()
            member["postgresql"]["bin_dir"] = str(bin_dir)
        self.file = self.write("n1/patroni.yml", **self.members["n1"])
        self.dcs = {"etcd3": {"hosts": self.etcd.host}}
        ctl = {"cacert": str(authority.file), "authentication": LOGIN}
        self.admin = self.write("admin.yml", **self.dcs, ctl=ctl)

    def write(self, file: str, **content: object) -> str:
        (self.base / file).write_text(yaml.safe_dump(content))
        return str(self.base / file)

    def start_agents(self) -> None:
        for name, arguments, added in (
            ("n1", [str(self.base / "n1")], {}),
            ("n2", [], variables(self.members["n2"])),
        ):
            with (self.base / f"{name}.log").open("ab") as log:
                agent = subprocess.Popen(
                    [sys.executable, "-m", patroni.__name__, *arguments],
                    env=clean_environment(**added),
                    cwd=self.base / name,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            self.agents.append(agent)

    def stop_agents(self) -> None:
        for agent in self.agents:
            agent.send_signal(signal.SIGINT)
        while self.agents:
            assert self.agents.pop().wait(LIMIT_S) == 0

    def ours(self, *words: str, typed: str = "") -> Finished:
        return finished(patronictl.command, "-c", self.admin, *words, typed=typed)

    def theirs(self, *words: str, typed: str = "") -> Finished:
        return run_patronis("patronictl", "-c", self.admin, *words, typed=typed)

    def assert_same(self, *words: str, typed: str = "") -> str:
        """Return the output, which is Patroni's but for times and WAL positions."""
        ours, theirs = self.ours(*words, typed=typed), self.theirs(*words, typed=typed)
        assert ours.code == theirs.code, (ours.message, theirs.message)
        assert without_positions(ours.out) == without_positions(theirs.out)
        return ours.out

    def rows(self) -> dict[str, dict[str, Any]]:
        listed = self.ours("list", "demo", "-f", "json").out
        return {row["Member"]: row for row in json.loads(listed or "[]")}

    def healthy(self) -> tuple[str, str]:
        """Wait for the leader and its synchronous standby, also in Patroni's keys."""

        def roles() -> tuple[str, str] | None:
            found = {(row["Role"], row["State"]): name for name, row in self.rows().items()}
            pair = found.get(("Leader", "running")), found.get(("Sync Standby", "streaming"))
            keys = self.stored()
            is_published = "streaming" in keys.get(f"members/{pair[1]}", "")
            is_published &= f'"{pair[1]}"' in keys.get("sync", "") and "pgregent/register" in keys
            return (pair[0], pair[1]) if pair[0] and pair[1] and is_published else None

        try:
            return until("a healthy cluster", roles)
        except AssertionError as error:
            logs = (log.read_text()[-3000:] for log in self.base.glob("n?.log"))
            raise AssertionError("\n".join((str(error), *logs))) from None

    def stored(self, scope: str = "demo") -> dict[str, str]:
        start = f"/service/{scope}/"
        asked = {"key": to_base64(start), "range_end": to_base64(f"/service/{scope}0")}
        found = self.etcd.ask("kv/range", asked).get("kvs", [])
        pairs = ((b64decode(kv["key"]), b64decode(kv.get("value", ""))) for kv in found)
        return {key.decode().removeprefix(start): value.decode() for key, value in pairs}


def without_positions(text: str) -> str:
    """Mask times, and WAL positions, which Patroni's keys get only every few seconds."""
    return re.sub(r"\b0/[0-9A-F]{7}\b|\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", "*", text)


def finished(command: Any, *words: str, typed: str = "", **env: str) -> Finished:
    done: Result = CliRunner().invoke(command, words, typed, env, catch_exceptions=False)
    # Unlike a pipe, the runner echoes what is typed.
    out = re.sub(
        r"(?<=: )(?:" + "|".join(map(re.escape, typed.splitlines())) + r")\n", "", done.stdout
    )
    return Finished(done.exit_code, out if typed else done.stdout, done.stderr)


def run_patronis(program: str, *words: str, typed: str = "") -> Finished:
    command = (str(Path(sys.executable).with_name(program)), *words)
    return run_command(*command, typed=typed, PGPASSWORD="super-pw")


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    found = Cluster(bin_dir)
    try:
        found.etcd.start()
        found.etcd.wait_ready()
        # No variable sets bootstrap.dcs, and either member may be the first to store its own.
        put(found.etcd, "/service/demo/config", b'{"synchronous_mode": true}')
        found.start_agents()
        found.healthy()
        yield found
    finally:
        kill_all_of(found.base)
        found.etcd.kill()
        for agent in found.agents:
            agent.wait(LIMIT_S)
        shutil.rmtree(found.base)


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PGPASSWORD", "super-pw")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("DCS_URL", raising=False)
    monkeypatch.chdir(tmp_path)


def test_versions_have_patronis_format() -> None:
    done = finished(patroni.command, "--version")
    assert re.fullmatch(r"patroni 4\.1\.\d+\n", done.out)
    assert "pgregent" in done.err
    assert re.fullmatch(
        r"patronictl version 4\.1\.\d+\n", finished(patronictl.command, "version").out
    )


def test_validate_config(tmp_path: Path) -> None:
    def validate(*words: str) -> Finished:
        file.write_text(yaml.safe_dump(member))
        return finished(patroni.command, "--validate-config", str(file), *words)

    file, ports = tmp_path / "patroni.yml", free_ports(2)
    member = member_file("n1", tmp_path / "absent", ports, f"{HOST}:2379")
    with socket.create_server((HOST, ports[0])):
        done = validate()
        assert done.code == 1
        assert "restapi.listen: " in done.err and str(ports[0]) in done.err
        done = validate("-i")
    assert (done.code, done.out) == (0, "")
    assert "pg_stat_statements: ignored" in done.err
    shown = validate("-p").out
    assert yaml.safe_load(shown)["postgresql"]["listen"] == member["postgresql"]["listen"]
    assert "-pw" not in shown
    assert finished(patroni.command, "--validate-config", **variables(member)).code == 0
    del member["scope"]
    done = validate()
    assert (done.code, "scope: missing" in done.err) == (1, True)


def test_a_deployment_may_create_config_dir_after_the_validation(
    tmp_path: Path, bin_dir: Path
) -> None:
    place = make_directory("pgregent-names-")
    own(place)
    file = tmp_path / "patroni.yml"
    member = member_file("n1", place, free_ports(2), f"{HOST}:2379")
    member["postgresql"] |= {"bin_dir": str(bin_dir), "config_dir": str(place / "etc")}
    file.write_text(yaml.safe_dump(member))
    done = finished(patroni.command, "--validate-config", str(file))
    assert (done.code, "postgresql.config_dir" in done.err) == (0, True), done.message
    assert finished(pgregent, "config", "check", str(file)).code == 2
    (place / "data").mkdir()
    (place / "data" / "PG_VERSION").write_text("15\n")
    done = finished(patroni.command, "--validate-config", str(file))
    assert (done.code, "postgresql.config_dir" in done.err) == (1, True), done.message


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("a:2181/pg", "/pg a:2181"),
        ("zookeeper://a", "/service a:2181"),
        ("[::1]", "/service [::1]:2379"),
    ],
)
def test_the_dcs_url_replaces_the_files_dcs(url: str, expected: str) -> None:
    config = load_client(None, {"PATRONI_ETCD3_HOSTS": "b:1"}, "demo", url).config
    dcs = config.zookeeper or config.etcd3
    assert dcs is not None
    assert f"{config.namespace} {dcs.connect_string}".replace("http://", "") == expected


def test_a_cluster_is_selected_only_once() -> None:
    done = finished(pgregent, "-c", "a.yml", "list", "-c", "b.yml")
    assert (done.code, "[two_clusters]" in done.err) == (2, True)


@pytest.mark.parametrize(
    "status",
    [
        *({"switchover": True}, {"register": {"electing": True}}),
        *({"upgrade": {"pending": True}}, {"primary": "n1"}),
    ],
)
def test_no_removal_that_agents_could_not_undo(status: dict[str, Any]) -> None:
    idle = status_with(primary="n2")
    check_recreatable(Statuses({"n1": None, "n2": idle}))
    with pytest.raises(Refused, match="nothing was removed: "):
        check_recreatable(Statuses({"n1": None, "n2": changed_status(idle, **status)}))


def test_a_file_without_a_member(tmp_path: Path) -> None:
    file = tmp_path / "admin.yml"
    file.write_text("scope: demo\netcd3: {hosts: 'a:2379'}\npgregent: {key: secret}\n")
    assert load_client(file, {}, None).config.secret == "secret"
    assert load_client(file, {}, "other").config.secret == ""
    with pytest.raises(Refused, match="--dcs-url: expected"):
        load_client(file, {}, None, "raft://a")
    file.write_text("namespace: /pg\netcd3: {hosts: 7}\n")
    with pytest.raises(Refused, match="scope: missing"):
        load_client(file, {}, None)
    with pytest.raises(Refused, match=r"admin\.yml:2: etcd3\.hosts: found 7"):
        load_client(file, {}, "demo")


@on_etcd
def test_the_agent_drops_parameters_with_a_warning(cluster: Cluster) -> None:
    log = (cluster.base / "n1.log").read_text()
    assert "work_mem: no effect" in log
    assert "pg_stat_statements: ignored" in log


@on_etcd
def test_a_harmless_key_is_no_warning(cluster: Cluster) -> None:
    def levels(key: str) -> set[str]:
        lines = (cluster.base / "n1.log").read_text().splitlines()
        return {line.split()[2] for line in lines if f"{key}: no effect" in line}

    assert cluster.ours("reload", "demo", "n1", "--force").code == 0
    until("n1 has reloaded", lambda: "reloaded the" in (cluster.base / "n1.log").read_text())
    assert levels("remove_data_directory_on_rewind_failure") == {"INFO"}
    assert levels("work_mem") == {"WARNING"}


@on_etcd
def test_each_way_to_name_the_cluster(cluster: Cluster, tmp_path: Path) -> None:
    ctl, url = patronictl.command, f"etcd3://{cluster.etcd.host}"
    assert finished(ctl, "-d", url, "list", "demo").code == 1, "the certificate is not trusted"
    results = [
        finished(ctl, "-d", url, "-k", "list", "demo"),
        finished(ctl, "list", PATRONICTL_CONFIG_FILE=cluster.file),
        finished(ctl, "list", **variables(cluster.members["n2"])),
        finished(pgregent, "-c", cluster.file, "list"),
        finished(pgregent, "list", "demo", PATRONICTL_CONFIG_FILE=cluster.admin),
    ]
    (tmp_path / "patroni").mkdir()
    shutil.copy(cluster.admin, tmp_path / "patroni" / "patronictl.yaml")
    for done in (*results, finished(ctl, "list", "demo")):
        assert (done.code, "| Leader " in done.out) == (0, True), done.message
    assert finished(pgregent, "-c", cluster.file, "config", "check", cluster.file).code == 2
    done = finished(pgregent, "list", PATRONICTL_CONFIG_FILE=cluster.file, PGREGENT_DIR="absent")
    assert (done.code, "absent" in done.err) == (2, True)
    done = finished(ctl, "-c", "absent.yml", "list")
    assert (done.code, done.err[:7]) == (1, "Error: ")


@on_etcd
def test_the_output_is_patronis(cluster: Cluster) -> None:
    cluster.healthy()
    for form in ("pretty", "json", "tsv"):
        assert "Sync Standby" in cluster.assert_same("list", "demo", "-f", form)
    cluster.assert_same("dsn", "demo")
    ours, theirs = cluster.ours("version", "demo"), cluster.theirs("version", "demo")
    assert ours.out.splitlines()[1:] == theirs.out.splitlines()[1:]
    query = ("query", "demo", "-U", "postgres", "-d", "postgres")
    sql = "SELECT pg_is_in_recovery() AS standby, NULL AS nothing, 'é' AS text"
    assert "False\tNone" in cluster.assert_same(*query, "-c", sql)
    assert "true" in cluster.assert_same(*query, "-c", sql, "-r", "replica", "--format", "json")
    assert "SQLSTATE: 42P01" in cluster.assert_same(*query, "-c", "TABLE absent")


@on_etcd
def test_changes_without_the_clusters_secret(cluster: Cluster) -> None:
    def succeed(*words: str, typed: str = "") -> str:
        done = cluster.ours(*words, typed=typed)
        assert done.code == 0, done.message
        return done.out

    leader, standby = cluster.healthy()
    later = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    succeed("restart", "demo", standby, typed=f"{later}\ny\n\n")
    succeed("restart", "demo", standby, "--scheduled", later, "--force")
    assert cluster.rows()[standby]["Scheduled restart"] == later
    assert sorted(succeed("flush", "demo", "restart", "--force").splitlines()) == [
        f"No scheduled restart for member {leader}",
        f"Success: flush scheduled restart for member {standby}",
    ]
    succeed("switchover", "demo", typed=f"{leader}\n{standby}\n{later}\ny\n")
    assert succeed("flush", "demo", "switchover") == "Success: scheduled switchover deleted\n"
    assert succeed("flush", "demo", "switchover") == "No pending scheduled switchover\n"
    succeed("edit-config", "demo", "--force", "-p", "jit=off", "-s", "ttl=40")
    assert json.loads(cluster.stored()["config"])["postgresql"]["parameters"]["jit"] is False
    assert cluster.ours("edit-config", "demo", "--force", "-p", "jit=maybe").code == 1
    done = cluster.ours("restart", "demo", standby, "--scheduled", "2001-01-01T00:00Z", "--force")
    assert (done.code, "[time_in_past]" in done.err) == (1, True), done.message
    succeed("pause", "demo", "--wait")
    assert " Maintenance mode: on" in succeed("list", "demo")
    assert cluster.theirs("pause", "demo").err.strip() in cluster.ours("pause", "demo").err
    succeed("resume", "demo", "--wait")
    succeed("reload", "demo", "--force")
    succeed("restart", "demo", standby, "--force")
    cluster.healthy()
    done = cluster.ours("switchover", "demo", "--terminate", "--force")
    assert (done.code, "[no_key]" in done.err) == (1, True)
    anonymous = cluster.write("anonymous.yml", **cluster.dcs)
    done = finished(patronictl.command, "-c", anonymous, "-k", "pause", "demo")
    assert (done.code, "[unauthorized]" in done.err) == (1, True)
    succeed("switchover", "demo", "--force")
    assert cluster.healthy() == (standby, leader)

    def timelines(history: Finished) -> list[tuple[int, str]]:
        return [(row["TL"], row["New Leader"]) for row in json.loads(history.out)]

    until("the history is published", lambda: standby in cluster.stored()["history"])
    history = ("history", "demo", "-f", "json")
    assert timelines(cluster.ours(*history)) == timelines(cluster.theirs(*history)) != []


@on_etcd
def test_remove_deletes_only_keys_and_the_agents_restore_them(cluster: Cluster) -> None:
    leader, standby = cluster.healthy()
    query = ("query", "demo", "-U", "postgres", "-c")
    cluster.ours(*query, "CREATE TABLE kept AS SELECT 7 AS number")
    put(cluster.etcd, "/service/demo/stray", b"1")
    put(cluster.etcd, "/service/demo2/config", b"{}")
    for wrong in ("other\n", "demo\nyes\n", ""):
        assert cluster.ours("remove", "demo", typed=wrong).code == 1
    shown = cluster.assert_same("remove", "demo", typed=f"demo\nYes I am aware\n{standby}\n")
    assert "Please specify the leader name" in shown
    assert "stray" in cluster.stored()
    assert cluster.ours("remove", "demo", typed=f"demo\nYes I am aware\n{leader}\n").code == 0
    assert "stray" not in cluster.stored()
    assert cluster.healthy() == (leader, standby)

    cluster.stop_agents()
    assert cluster.assert_same("list", "demo", "-f", "json") == "[]\n"
    done = cluster.ours("remove", "demo", typed="demo\nYes I am aware\n")
    assert done.code == 0, done.message
    assert (cluster.stored(), cluster.stored("demo2")) == ({}, {"config": "{}"})
    cluster.start_agents()
    cluster.healthy()
    assert cluster.ours(*query, "TABLE kept").out == "number\n7\n"
