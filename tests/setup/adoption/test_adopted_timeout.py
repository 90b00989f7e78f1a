"""Tests that a synchronous cluster from a real Patroni rides out a freeze of its primary's host,
and still fails over after a crash, and after a lowered timeout."""

import json
import re
import shutil
import socket
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from pgregent.common.adapters.faults import frozen
from pgregent.operations.drill.verdict import lost_or_repeated
from pgregent.operations.drill.writers import Pace
from tests.patroni.patroni_pair import done
from tests.rigs import preloaded
from tests.rigs.cluster.command import COMMAND, clean_environment, run_cli
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import HeldSession, kill_postgres
from tests.rigs.cluster.local_gate import local_gate
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.ports import free_ports
from tests.rigs.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.needs("etcd", "haproxy")]

HOSTS = ("b1", "b2", "b3")
PATRONI = {"synchronous_mode": True, "ttl": 30, "loop_wait": 2}
LIKE_PATRONI_S = 28.7
FREEZE_S = 6.0
LOWERED_S = 3.0
PATIENT = Pace(rate=10.0, connect_timeout=60.0, query_timeout=60.0)
_LONGEST_STALL = re.compile(r'(?m)^pgregent_longest_stall_seconds\{.*member="(\w+)".*\} (\S+)$')


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Adopted(ConfiguredCluster):
    def adopt_from_patroni(self) -> None:
        self.start_patroni("b1")
        self.wait_passing("/primary", "b1")
        self.start_patroni("b2", "b3")
        self.wait_passing("/replica", "b2", "b3")
        self.wait_passing("/sync")
        self.sql("b1", CREATE)
        assert self.patch("b1", "/config", {"pause": True}) == 200
        for name in HOSTS:
            self.wait_json(name, "/patroni", "pause", True)
        self.stop(*HOSTS)
        for name in HOSTS:
            assert f"failover_timeout: {LIKE_PATRONI_S}" in done(self, "adopt", name)
        self.start()

    def start_haproxy(self, host: str) -> str:
        """Run HAProxy and its watcher on this host, so that they freeze with it, as in a cluster of
        `pgregent init`. Return the connection string."""
        place, ports = self.base / host, free_ports(4)
        # Relative paths keep the watcher from counting as a process of the other hosts.
        words = [*(f"../{name}/agent.yml" for name in HOSTS), "--socket", str(place / "admin.sock")]
        names = ("--port", "--ro-port", "--stats-port", "--check-port")
        options = (f"{name}={port}" for name, port in zip(names, ports, strict=True))
        made = run_cli("haproxy", "config", *words, *options, "-o", "haproxy.cfg", cwd=place)
        assert made.code == 0, made.message
        haproxy = [shutil.which("haproxy") or "/usr/sbin/haproxy", "-db", "-f", "haproxy.cfg"]
        with (log := place / "haproxy.log").open("ab") as file:
            for command in (haproxy, [*COMMAND, "haproxy", "watch", *words]):
                self._started.append(preloaded.start(command, clean_environment(), file, cwd=place))
        until(f"the watcher on {host} knows the primary", lambda: "primary is" in log.read_text())
        until(f"HAProxy on {host} listens", partial(_listens, ports[0]))
        return self._conninfo(ports[0])

    def wait_ready(self, timeout: float) -> str:
        """Wait until all agents have this timeout, and any standby could take over. Return the
        primary."""
        primary = self.wait_healthy()
        until("both standbys are candidates", lambda: len(self.status(primary)["candidates"]) == 2)
        for name in HOSTS:
            self.wait_json(name, "/pgregent/status", "tolerance_seconds", timeout)
        return primary

    def wait_successor(self, old: str) -> None:
        others = [name for name in HOSTS if name != old]
        until(f"{old} is replaced", lambda: any(self.get(n, "/primary")[0] == 200 for n in others))


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[Adopted]:
    with Adopted(bin_dir, HOSTS, PATRONI, dcs="etcd") as made:
        made.adopt_from_patroni()
        yield made


def wait_writes(writers: Writers, paths: list[str]) -> None:
    now = time.monotonic()
    until("writes", lambda: all(writers.acknowledged_since(now, path) > 3 for path in paths))


def ride_out_a_freeze(cluster: Adopted, entries: dict[str, str], writers: Writers) -> None:
    term = cluster.status("b1")["term"]
    with ExitStack() as stack:
        sessions = {path: stack.enter_context(HeldSession(dsn)) for path, dsn in entries.items()}
        wait_writes(writers, [*entries])
        with frozen(sorted(cluster.all_processes_of("b1"))):
            time.sleep(FREEZE_S)
        wait_writes(writers, [*entries])
        assert cluster.wait_ready(LIKE_PATRONI_S) == "b1" and cluster.status("b1")["term"] == term
        assert not [path for path, session in sessions.items() if not session.intact()]
    assert not [attempt for attempt in writers.history if attempt.outcome != "ok"]


def check_the_freeze_is_reported(cluster: Adopted) -> None:
    """Only b1 is blamed for it. A busy machine may add short stalls of any member."""

    def is_the_freeze(seconds: float) -> bool:
        return seconds > FREEZE_S - 0.5

    def blamed_by_metrics(name: str) -> list[str]:
        with urllib.request.urlopen(f"{cluster.members[name].api_url}/metrics") as answer:
            found = _LONGEST_STALL.findall(answer.read().decode())
        return [member for member, seconds in found if is_the_freeze(float(seconds))]

    for name in ("b2", "b3"):
        assert until(f"{name} reports it", partial(blamed_by_metrics, name)) == ["b1"]
    assert blamed_by_metrics("b1") in ([], ["b1"])
    stalls = json.loads(cluster.cli("doctor", "--format", "json").out)["stalls"]["longest"]
    long_ones = [(one["member"], one["kind"]) for one in stalls if is_the_freeze(one["seconds"])]
    assert long_ones == [("b1", "frozen")]


def test_a_freeze_a_crash_and_a_lower_timeout(cluster: Adopted, tmp_path: Path) -> None:
    assert cluster.wait_ready(LIKE_PATRONI_S) == "b1"
    agents = (f"--agent={member.api_url}" for member in cluster.members.values())
    with local_gate(tmp_path, *agents) as gate:
        entries = {f"haproxy on {host}": cluster.start_haproxy(host) for host in ("b1", "b2")}
        entries["gate"] = cluster.with_password(host="127.0.0.1", port=gate.port)
        with Writers(entries["gate"], others=entries, through_entry=1, pace=PATIENT) as writers:
            ride_out_a_freeze(cluster, entries, writers)
            check_the_freeze_is_reported(cluster)

            began = kill_postgres(cluster, "b1")
            cluster.wait_successor("b1")
            wait_writes(writers, [*entries])
            assert time.monotonic() - began < LIKE_PATRONI_S / 3

            lowered = cluster.cli("edit-config", "-s", f"failover_timeout={LOWERED_S}", "--force")
            assert lowered.code == 0, lowered.message
            primary = cluster.wait_ready(LOWERED_S)
            with frozen(sorted(cluster.all_processes_of(primary))) as began:
                cluster.wait_successor(primary)
                assert LOWERED_S - 0.5 < time.monotonic() - began < LIKE_PATRONI_S / 3
                wait_writes(writers, ["gate"])
            wait_writes(writers, [*entries])
    primary = cluster.wait_healthy()
    keys = [key for (key,) in cluster.sql(primary, f"SELECT key FROM {TABLE}")]
    assert not lost_or_repeated(writers.history, keys)
    assert json.loads(cluster.patroni_key("config") or "")["failover_timeout"] == LOWERED_S
