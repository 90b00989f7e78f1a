"""Tests that a synchronous cluster from a real Patroni rides out a pause of its primary's host, and
still fails over after a crash, and after a lowered timeout.

A paused host acknowledges no packet, unlike the stopped processes of
setup/adoption/test_adopted_timeout.py. So its peers' timeouts expire, and their TCP backs off.
"""

import base64
import json
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from psycopg.conninfo import make_conninfo

from tests.rigs.cluster.faults import HeldSession
from tests.rigs.hosts import packages, patroni, second_month
from tests.rigs.hosts.demo import Applications, Demo
from tests.rigs.hosts.hosts import NEEDS, Host
from tests.rigs.hosts.installed import installed
from tests.rigs.report_archives import unpack
from tests.rigs.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.needs(*NEEDS), pytest.mark.timeout(1200)]

LIKE_PATRONI_S = 20.7
PAUSE_S = 6.0
LONG_PAUSE_S = 12.0
"""Longer than wal_receiver_timeout and wal_sender_timeout, so the standbys must reconnect."""
LOWERED_S = 3.0
_STATUS = "/pgregent/status"
_ETCDCTL = ". /etc/pgregent/env; etcdctl"


def test_pauses_a_crash_and_a_lower_timeout(tmp_path: Path) -> None:
    with installed(packages.build(tmp_path), tmp_path, spare={}) as demo:
        adopt_from_patroni(demo)
        with second_month.checked_writes(demo) as applications:
            paused = wait_ready(demo, LIKE_PATRONI_S)
            for etcd_leader in (demo.standby(), paused):
                move_etcds_leader(etcd_leader)
                ride_out_a_pause(demo, applications, PAUSE_S)
            check_the_pauses_are_reported(demo, paused)
            ride_out_a_pause(demo, applications, LONG_PAUSE_S)
            fail_over_after_a_crash(demo, applications)
            demo.primary().sh(f"pgregent edit-config -s failover_timeout={LOWERED_S} --force")
            fail_over_during_a_pause(demo, applications)
        check_the_report(demo)


def adopt_from_patroni(demo: Demo) -> None:
    demo.wait_healthy()
    primary = demo.primary()
    assert "failover_timeout" not in demo.ask(primary, "/config")
    patroni.install(demo)
    patroni.hand_over(demo, primary)
    patroni.adopt(demo, primary)
    demo.wait_healthy()
    assert demo.ask(primary, "/config")["failover_timeout"] == LIKE_PATRONI_S


def wait_ready(demo: Demo, timeout: float) -> Host:
    """Wait until all agents have this timeout, and either standby could take over. Return the
    primary's host."""

    def is_ready() -> bool:
        views = [demo.ask(host, _STATUS) for host in demo.hosts.values()]
        return all(v["tolerance_seconds"] == timeout and len(v["candidates"]) == 2 for v in views)

    demo.wait_healthy()
    until(f"either standby would take over after {timeout} s", is_ready)
    return demo.primary()


def move_etcds_leader(host: Host) -> None:
    servers = json.loads(host.sh(f"{_ETCDCTL} member list -w json"))["members"]
    [number] = (server["ID"] for server in servers if server["name"] == host.name)
    host.sh(f"{_ETCDCTL} move-leader {number:x}")


def ride_out_a_pause(demo: Demo, applications: Applications, seconds: float) -> None:
    """The manual's connection string gives up on a silent HAProxy after 3 s. So only an application
    that uses the paused host's HAProxy may see an error. The held session there has no limit."""
    primary = wait_ready(demo, LIKE_PATRONI_S)
    register = demo.ask(primary, _STATUS)["register"]
    with ExitStack() as stack:
        sessions: dict[str, HeldSession] = {}
        for name, host in demo.hosts.items():
            dsn = applications.dsn_through(host)
            if host is primary:
                dsn = make_conninfo(dsn, keepalives=0, tcp_user_timeout=0)
            sessions[name] = stack.enter_context(HeldSession(dsn))
        applications.wait_served(time.monotonic())
        began = time.monotonic()
        with primary.paused():
            time.sleep(seconds)
        applications.wait_served(time.monotonic())
        print(f"a pause of {seconds} s: {applications.downtimes(began)} s without writes")
        assert wait_ready(demo, LIKE_PATRONI_S) is primary
        assert not [name for name, session in sessions.items() if not session.intact()]
    # An election, or a change of the synchronous standbys, would have changed the register.
    assert demo.ask(primary, _STATUS)["register"] == register
    failed = [a for a in applications.history if a.end > began and a.outcome != "ok"]
    assert not [a for a in failed if a.path != applications.path_through(primary)]


def check_the_pauses_are_reported(demo: Demo, paused: Host) -> None:
    """Only the paused member is blamed. A busy machine may add short stalls of any member."""
    said = demo.standby().sh("pgregent doctor --format json --ignore no_backup")
    stalls = json.loads(said)["stalls"]["longest"]
    long_ones = [(one["member"], one["kind"]) for one in stalls if one["seconds"] > PAUSE_S - 0.5]
    assert long_ones == [(paused.name, "frozen")] * 2, stalls


def fail_over_after_a_crash(demo: Demo, applications: Applications) -> None:
    began = time.monotonic()
    second_month.fail_over(demo)
    applications.wait_served(time.monotonic())
    downtimes = applications.downtimes(began)
    print(f"a crash: {downtimes} s without writes")
    assert max(downtimes) < LIKE_PATRONI_S / 3


def fail_over_during_a_pause(demo: Demo, applications: Applications) -> None:
    old = wait_ready(demo, LOWERED_S)
    others = [host for host in demo.hosts.values() if host is not old]

    def is_replaced() -> bool:
        views = (demo.ask(host, _STATUS) for host in others)
        return any(view["primary"] == view["name"] and view["serving"] for view in views)

    began = time.monotonic()
    with old.paused():
        until(f"{old.name} is replaced", is_replaced)
        replaced_after = time.monotonic() - began
        applications.wait_served(time.monotonic())
    gone_for = time.monotonic() - began
    downtimes = applications.downtimes(began)
    print(f"{old.name} is replaced after {replaced_after:.1f} s: {downtimes} s without writes")
    assert LOWERED_S - 0.5 < replaced_after < LOWERED_S * 2
    assert wait_ready(demo, LOWERED_S) is not old

    def absence() -> dict[str, Any] | None:
        return json.loads(old.sh("pgregent history --format json"))[-1].get("Old Leader Gone")

    gone = until("the history has the absence", absence)
    assert (gone["member"], gone["how"]) == (old.name, "resumed")
    assert gone["seconds"] == pytest.approx(gone_for, abs=1.5)


def check_the_report(demo: Demo) -> None:
    host = demo.standby()
    host.sh("pgregent report -o report.tar.gz")
    archive = unpack(base64.b64decode(host.sh("base64 report.tar.gz")))
    assert archive.section("Missing") == ["nothing"]
    assert {member for _, member, kind, _ in archive.timeline if kind == "info"} == {*demo.hosts}
    passwords = ("superuser", "replication", "restapi", "key")
    assert not [name for name in passwords if demo.password(name) in archive.everything]
    assert "PRIVATE KEY" not in archive.everything
