"""Freezes and restarts members of a real cluster, and reads what the agents have recorded."""

import json
import os
import signal
import time
import urllib.request
from typing import Any

import pytest

from pgregent.common.adapters.faults import frozen
from pgregent.member.stalls.decisions.detector import STARTING
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import some, wait_new_agent
from tests.rigs.waiting import LIMIT_S, until

FREEZE_S = 4.0
"""The fault itself, which stays below the tests' timeout of 5 s."""
LONG_S = 3.0
"""A busy machine causes shorter stalls of its own."""


def get(cluster: Cluster, name: str, path: str) -> str:
    with urllib.request.urlopen(cluster.members[name].api_url + path, timeout=LIMIT_S) as answer:
        return answer.read().decode()


def record_of(cluster: Cluster, name: str) -> dict[str, Any]:
    return until(
        "its record", lambda: json.loads(get(cluster, name, "/pgregent/stalls")), ignoring=OSError
    )


def long_stalls(record: dict[str, Any]) -> list[tuple[str, str]]:
    return [(one["member"], one["kind"]) for one in record["longest"] if one["seconds"] > LONG_S]


def wait_watched(cluster: Cluster) -> None:
    """Wait until all agents have watched all members for longer than a start may take."""

    def least(name: str) -> float:
        watched = record_of(cluster, name)["watched"]
        return min(watched.get(member, 0.0) for member in cluster.members)

    for name, before in {name: least(name) for name in cluster.members}.items():
        until("watching", lambda name=name, before=before: least(name) > before + STARTING)


@pytest.mark.postgresql(18)
def test_freezes_are_recorded_and_restarts_are_not(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    standby, other = cluster.standbys()
    wait_watched(cluster)
    with frozen(cluster.all_processes_of(standby)):
        time.sleep(FREEZE_S)
    expected = {name: [(standby, "silent")] for name in (primary, other)}
    expected[standby] = [(standby, "frozen")]

    def recorded() -> dict[str, list[tuple[str, str]]]:
        return {name: long_stalls(record_of(cluster, name)) for name in cluster.members}

    until("all agents have recorded the stall", lambda: all(recorded().values()))
    assert recorded() == expected
    assert f'member="{standby}",le="+Inf"}} 0' not in get(cluster, primary, "/metrics")

    agent = some(cluster.node(other).agent, "agent")
    counted = record_of(cluster, primary)["counts"].get(other)
    os.kill(agent, signal.SIGUSR1)
    wait_new_agent(cluster, other, agent)
    wait_watched(cluster)
    assert recorded() == expected
    after = record_of(cluster, primary)["counts"].get(other)
    assert sum((after or [])[2:]) == sum((counted or [])[2:])

    done = cluster.cli("doctor")
    print(done.out)
    report = json.loads(cluster.cli("doctor", "-f", "json").out)
    assert long_stalls(report["stalls"]) == [(standby, "frozen")]
    assert report["stalls"]["advised_timeout"] is None
    near = [(f["member"], f["severity"]) for f in report["findings"] if f["kind"] == "near_miss"]
    assert near == [(standby, "warning")]

    mark = cluster.events.mark()
    began = time.monotonic()
    with frozen(cluster.all_processes_of(primary)):
        stopped = time.monotonic()
        cluster.events.wait_named("primary", mark)
        at_least = time.monotonic() - stopped
    cluster.wait_healthy()
    at_most = time.monotonic() - began
    *earlier, last = json.loads(cluster.cli("history", "-f", "json").out)
    gone = last["Old Leader Gone"]
    assert (gone["member"], gone["how"]) == (primary, "resumed")
    assert at_least - 1 < gone["seconds"] < at_most + LONG_S
    assert not any("Old Leader Gone" in row for row in earlier)
    printed = cluster.cli("history").out
    print(printed)
    assert f"{primary} was gone for {gone['seconds']:.1f} s" in printed
