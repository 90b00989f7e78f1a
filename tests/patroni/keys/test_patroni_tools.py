"""Tests that patronictl, vip-manager and check_patroni work with real pgregent clusters, on
ZooKeeper and on etcd. The configuration that they are given is a member's own file."""

import json
import sys
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import psycopg
import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
from psycopg.conninfo import conninfo_to_dict

from tests.rigs.cluster.command import COMMAND, Finished, run_command
from tests.rigs.cluster.faults import kill_node
from tests.rigs.cluster.pair import Pair
from tests.rigs.cluster.vip_manager import VipManager
from tests.rigs.dcs import etcd_servers, zookeeper_servers
from tests.rigs.suites.stores import each_store
from tests.rigs.waiting import until

pytestmark = [pytest.mark.needs("haproxy"), pytest.mark.rotates("patronis")]

SCOPE = "my_cluster"
BASE = f"/service/{SCOPE}"
# What patronictl does where no agent answers it: Patroni's own words, by Patroni's own code.
REQUEST = """
import sys
from patroni.ctl import load_config
from patroni.dcs import get_dcs
file, leader, candidate = sys.argv[1:]
config = {**load_config(file, None), "patronictl": True}
assert get_dcs(config).manual_failover(leader, candidate)
"""


@dataclass
class Patronis:
    """A cluster of two, and the tools of Patroni."""

    cluster: Pair
    zookeeper: KazooClient | None

    def value(self, name: str) -> str | None:
        """What one of Patroni's keys holds."""
        if self.zookeeper is not None:
            try:
                return self.zookeeper.get(f"{BASE}/{name}")[0].decode()
            except NoNodeError:
                return None
        return self.cluster.patroni_key(name)

    def ctl(self, command: str, *arguments: str) -> str:
        """What patronictl prints; AssertionError unless it succeeds."""
        done = _run(_tool("patronictl"), "-c", self._file(), command, SCOPE, *arguments)
        assert done.code == 0, done.message
        return done.out

    def rows(self, command: str) -> list[dict[str, Any]]:
        """What patronictl prints as JSON."""
        return json.loads(self.ctl(command, "-f", "json"))

    def roles(self) -> dict[str, tuple[str, str]]:
        """Role and state of each member, as patronictl lists them."""
        return {row["Member"]: (row["Role"], row["State"]) for row in self.rows("list")}

    def request(self, leader: str, candidate: str) -> None:
        """Ask for another primary in the DCS."""
        done = _run(sys.executable, "-c", REQUEST, self._file(), leader, candidate)
        assert done.code == 0, done.message

    def check(self, *arguments: str) -> Finished:
        """Run check_patroni with the addresses of all agents."""
        urls = (("-e", member.api_url) for member in self.cluster.members.values())
        return _run(_tool("check_patroni"), *(word for url in urls for word in url), *arguments)

    def primary_and_standby(self) -> tuple[str, str]:
        """The primary and the standby, once patronictl shows them so."""
        primary = self.cluster.wait_healthy()
        (standby,) = (name for name in self.cluster.members if name != primary)
        wanted = {primary: ("Leader", "running"), standby: ("Sync Standby", "streaming")}
        until("patronictl lists both", lambda: self.roles() == wanted, every=0.5)
        return primary, standby

    def _file(self) -> str:
        return str(self.cluster.file(self.cluster.names[0]))


def _tool(name: str) -> str:
    return str(Path(sys.executable).with_name(name))


def _run(*command: str) -> Finished:
    return run_command(*command)


ZOOKEEPER, ETCD = each_store(["zookeeper", "etcd"])
by_rest = pytest.mark.parametrize(
    "patronis",
    [pytest.param("zookeeper", marks=[*ZOOKEEPER.marks, pytest.mark.exhaustive]), ETCD],
    indirect=True,
)
"""For tests whose requests go to the REST API, whatever the DCS is."""


@pytest.fixture(scope="module", params=[ZOOKEEPER, ETCD])
def patronis(request: pytest.FixtureRequest, bin_dir: Path) -> Iterator[Patronis]:
    with ExitStack() as stack:
        if request.param == "zookeeper":
            pair = stack.enter_context(Pair(bin_dir))
            client = stack.enter_context(zookeeper_servers.operator(pair.dcs_server.host))
            yield Patronis(pair, client)
        else:
            yield Patronis(stack.enter_context(Pair(bin_dir, dcs="etcd")), None)


def test_patronictl_shows_the_cluster(patronis: Patronis) -> None:
    primary, standby = patronis.primary_and_standby()
    members = patronis.cluster.members
    rows = {row["Member"]: row for row in patronis.rows("list")}
    assert {name: row["Host"] for name, row in rows.items()} == {
        name: f"{member.host}:{member.port}" for name, member in members.items()
    }
    assert rows[primary]["TL"] == rows[standby]["TL"] >= 1
    assert rows[standby]["Replay Lag"] == 0
    lines = [line for line in patronis.ctl("topology").splitlines() if "postgresql" in line]
    assert primary in lines[0], "the leader is the root"
    assert f"+ {standby}" in lines[1]
    with psycopg.connect(patronis.cluster.direct(primary)) as conn:
        system_id = conn.execute("SELECT system_identifier FROM pg_control_system()").fetchone()
    assert system_id is not None
    assert f"({system_id[0]})" in patronis.ctl("topology")
    for role, name in (("leader", primary), ("replica", standby)):
        found = conninfo_to_dict(patronis.ctl("dsn", "--role", role).strip())
        assert found == {"host": members[name].host, "port": str(members[name].port)}


def test_patronictl_edits_the_configuration(patronis: Patronis) -> None:
    patronis.primary_and_standby()
    pair = patronis.cluster
    change = ("-s", "maximum_lag_on_failover=77", "-p", "work_mem=7MB")
    assert "Configuration changed" in patronis.ctl("edit-config", *change, "--force")
    assert "maximum_lag_on_failover: 77\n" in patronis.ctl("show-config")
    for name in pair.members:
        pair.wait_sql(name, "SHOW work_mem", [("7MB",)])


@by_rest
def test_patronictl_restarts_pauses_and_reinitializes(patronis: Patronis) -> None:
    primary, standby = patronis.primary_and_standby()
    mark = patronis.cluster.events.mark()
    assert f"Success: restart on member {primary}" in patronis.ctl("restart", primary, "--force")
    assert f"Success: restart on member {standby}" in patronis.ctl("restart", standby, "--force")
    output = patronis.ctl("restart", "--pending", "--force")
    assert "restart" not in output, "nothing waits for one"
    assert "management is paused" in patronis.ctl("pause", "--wait")
    assert "Maintenance mode: on" in patronis.ctl("list")
    assert "management is resumed" in patronis.ctl("resume", "--wait")
    assert "Maintenance mode" not in patronis.ctl("list")
    output = patronis.ctl("reinit", standby, "--force", "--wait")
    assert f"Success: reinitialize for member {standby}" in output
    assert f"Reinitialize is completed on: {standby}" in output
    assert [*patronis.cluster.base.glob(f"{standby}/data.aside-*")], "the data was replaced"
    assert patronis.primary_and_standby() == (primary, standby)
    names = {event.name for event in patronis.cluster.events.since(mark)}
    assert {"restart", "reinitialize", "rejoin"} <= names
    assert not {"election", "suspect"} & names


@by_rest
def test_check_patroni_reports_ok(patronis: Patronis) -> None:
    patronis.primary_and_standby()
    for arguments, word in (
        (("cluster_has_leader",), "has_leader=1"),
        (("cluster_has_replica", "--warning", "1:", "--critical", "1:"), "healthy_replica=1"),
        (("cluster_node_count", "--healthy-critical", "2:"), "members=2"),
    ):
        done = patronis.check(*arguments)
        assert done.code == 0, done.message
        assert word in done.out


@contextmanager
def vips(patronis: Patronis) -> Generator[dict[str, VipManager]]:
    """A vip-manager beside each member."""
    with ExitStack() as stack:
        yield {
            name: stack.enter_context(
                VipManager(name, f"{BASE}/leader", lambda: patronis.value("leader"))
            )
            for name in patronis.cluster.members
        }


def wait_address(found: dict[str, VipManager], owner: str) -> None:
    """Wait until the address is there, and nowhere else."""
    wanted = {name: name == owner for name in found}
    until(
        f"{owner} has the address",
        lambda: {name: vip.has_address for name, vip in found.items()} == wanted,
    )


@by_rest
@pytest.mark.needs("namespaces", "vip-manager")
def test_patronictl_switches_over_and_the_address_follows(patronis: Patronis) -> None:
    primary, standby = patronis.primary_and_standby()
    with vips(patronis) as found:
        wait_address(found, primary)
        output = patronis.ctl("switchover", "--candidate", standby, "--force")
        assert f'Successfully switched over to "{standby}"' in output
        assert patronis.cluster.primary() == standby
        wait_address(found, standby)
    assert patronis.primary_and_standby() == (standby, primary)
    until(
        "the history shows the switchover",
        lambda: [row["New Leader"] for row in patronis.rows("history")][-1:] == [standby],
        every=0.5,
    )


@by_rest
def test_patronictl_schedules_and_flushes(patronis: Patronis) -> None:
    primary, standby = patronis.primary_and_standby()
    far = "2130-01-01T00:00:00+00:00"
    output = patronis.ctl("restart", standby, "--scheduled", far, "--force")
    assert f"Success: restart scheduled on member {standby}" in output
    (row,) = [row for row in patronis.rows("list") if row["Member"] == standby]
    assert row["Scheduled restart"] == far
    output = patronis.ctl("flush", "restart", "--force")
    assert f"Success: flush scheduled restart for member {standby}" in output
    assert f"No scheduled restart for member {primary}" in output
    output = patronis.ctl("switchover", "--scheduled", far, "--force")
    assert "Switchover scheduled\n" in output
    assert f" Switchover scheduled at: {far}\n" in patronis.ctl("list")
    assert "Success: scheduled switchover deleted" in patronis.ctl("flush", "switchover", "--force")
    assert "No pending scheduled switchover" in patronis.ctl("flush", "switchover", "--force")
    output = patronis.ctl("switchover", "--scheduled", "2020-01-01T00:00Z", "--force")
    assert "Switchover failed, details: 422, Cannot schedule switchover in the past" in output
    assert patronis.primary_and_standby() == (primary, standby)


@pytest.mark.exhaustive
def test_what_patronictl_schedules_is_done_at_its_time(patronis: Patronis) -> None:
    """test_cli.py sends the same requests with pgregent's commands."""
    primary, standby = patronis.primary_and_standby()
    pair = patronis.cluster
    at = datetime.now(UTC) + timedelta(seconds=20)
    patronis.ctl("restart", standby, "--scheduled", at.isoformat(), "--force")
    until("it restarts", lambda: _started_since(pair, standby, at), every=0.2)
    assert patronis.primary_and_standby() == (primary, standby)
    at = datetime.now(UTC) + timedelta(seconds=20)
    patronis.ctl("switchover", "--scheduled", at.isoformat(), "--force")
    until("it is done", lambda: pair.writable(pair.members) == [standby])
    assert datetime.now(UTC) >= at
    assert patronis.primary_and_standby() == (standby, primary)


def _started_since(pair: Pair, name: str, at: datetime) -> bool:
    try:
        return pair.sql(name, "SELECT pg_postmaster_start_time()")[0][0] >= at
    except psycopg.OperationalError:
        return False


@pytest.mark.needs("namespaces", "vip-manager")
def test_the_address_follows_when_the_primary_is_killed(patronis: Patronis) -> None:
    pair = patronis.cluster
    primary, standby = patronis.primary_and_standby()
    with vips(patronis) as found:
        wait_address(found, primary)
        kill_node(pair, primary)
        wait_address(found, standby)
        assert pair.primary() == standby
        pair.start_stopped()
        assert patronis.primary_and_standby() == (standby, primary)
        wait_address(found, standby)


@pytest.mark.needs("namespaces", "vip-manager")
def test_without_a_primary_there_is_no_address(patronis: Patronis) -> None:
    """Its only possible successor is stopped: who leaves takes `leader` along."""
    pair = patronis.cluster
    primary, standby = patronis.primary_and_standby()
    with vips(patronis) as found:
        wait_address(found, primary)
        pair.stop(standby)
        pair.stop(primary)
        assert patronis.value("leader") is None
        assert patronis.value(f"members/{primary}") is None
        wait_address(found, "nobody")
        pair.start_stopped()
        wait_address(found, patronis.primary_and_standby()[0])


def test_a_request_in_the_dcs(patronis: Patronis) -> None:
    pair = patronis.cluster
    primary, standby = patronis.primary_and_standby()
    mark = pair.events.mark()
    patronis.request(standby, primary)
    refused = pair.events.wait_named("refused", mark)
    assert "leader name does not match" in refused.body["why"]
    assert patronis.value("failover") == "{}"
    assert pair.primary() == primary
    patronis.request(primary, standby)
    until("it is carried out", lambda: pair.writable(pair.members) == [standby])
    assert patronis.primary_and_standby() == (standby, primary)
    assert patronis.value("failover") == "{}"


def test_no_agent_starts_beside_patroni(patronis: Patronis) -> None:
    """In another scope of the same DCS, whose `leader` no pgregent wrote."""
    pair = patronis.cluster
    if patronis.zookeeper is not None:
        patronis.zookeeper.create("/service/other/leader", b"p1", ephemeral=True, makepath=True)
    else:
        etcd_servers.put(pair.dcs_server, "/service/other/leader", b"p1")
    folder = pair.base / "other"
    folder.mkdir()
    name = pair.names[0]
    content = pair.file(name).read_text().replace(f"scope: {SCOPE}", "scope: other")
    file = folder / "agent.yml"
    file.write_text(content.replace(str(pair.base / name), str(folder)))
    file.chmod(0o600)
    done = _run(*COMMAND, "agent", str(file))
    assert done.code == 2, done.message
    assert "Patroni is running under the DCS key /service/other (p1); stop" in done.err
    assert "Traceback" not in done.err
    assert not (folder / "data").exists()
