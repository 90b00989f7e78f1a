"""One of three nodes loses power, with a member and one of the Service's two gates. The agents have
their default timers, and `pytest -s` shows how long the application's sessions have paused."""

import os
from collections.abc import Iterator

import pytest

from tests.rigs.waiting import until
from tests.setup.kubernetes import application
from tests.setup.kubernetes.cluster import NODE_NEEDS, SLOW_S, Cluster
from tests.setup.kubernetes.nodes import FURTHER, Node, further_nodes
from tests.setup.kubernetes.release import Release

pytestmark = [pytest.mark.needs(*NODE_NEEDS), pytest.mark.timing, pytest.mark.timeout(1500)]

_CLIENTS = "SELECT host(client_addr) FROM pg_stat_activity WHERE usename = 'shop'"


@pytest.fixture(scope="module")
def nodes(cluster: Cluster) -> Iterator[dict[str, Node]]:
    with further_nodes(cluster) as found:
        yield found


@pytest.fixture(scope="module")
def pg(cluster: Cluster, nodes: dict[str, Node]) -> Release:
    release = Release.in_new_namespace(cluster, "db")
    gate = {"nodeSelector": FURTHER}
    release.install(application="shop", antiAffinity={"required": True}, gate=gate)
    return release


def _bring_back(pg: Release, node: Node) -> None:
    """Until kubelet has restarted them, the node's pods may still count as ready."""

    def restarts() -> dict[str, int]:
        pods = pg.pods() | pg.pods("gate")
        own = {name: pod for name, pod in pods.items() if pod["spec"]["nodeName"] == node.name}
        statuses = {name: pod["status"]["containerStatuses"][0] for name, pod in own.items()}
        return {name: one["restartCount"] for name, one in statuses.items() if one["ready"]}

    before = restarts()
    node.power_on()
    until(
        "the node's member and gate run again",
        lambda: len(restarts().items() - before.items()) == 2,
        timeout=SLOW_S,
        every=0.4,
    )


@pytest.mark.parametrize("role", ["primary", "standby"])
def test_all_sessions_commit_again(pg: Release, nodes: dict[str, Node], role: str) -> None:
    members = {pod["spec"]["nodeName"]: name for name, pod in pg.pods().items()}
    gates = {pod["status"]["podIP"]: pod["spec"]["nodeName"] for pod in pg.pods("gate").values()}
    assert set(gates.values()) == nodes.keys()
    if role == "primary" and pg.healthy()["name"] == members["node"]:
        pg.pgregent("switchover", "--candidate", members["node2"], "--force")
    before = pg.healthy()
    roles = {"primary" if members[name] == before["name"] else "standby": name for name in nodes}
    lost = nodes[roles[role]]
    with application.running(pg, sessions=12) as shop:
        assert lost.name in map(gates.get, pg.query(_CLIENTS)), "no session uses this node's gate"
        lost.power_off()
        shop.wait_for_commits()
        pauses = {path: shop.pauses(path) for path in application.PATHS}
        print(f"\nwithout the {role}'s node, at load {os.getloadavg()[0]:.1f}: {pauses}")
        _bring_back(pg, lost)
        after = pg.healthy()
    assert (after["name"] != before["name"]) == (role == "primary")
