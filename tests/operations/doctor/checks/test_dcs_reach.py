"""`pgregent doctor` reports a member that might not reach the DCS after the loss of one host."""

from dataclasses import replace

import pytest

from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.operations.doctor.facts import Cluster
from tests.member.api.forecast_helpers import on_hosts
from tests.operations.doctor.checks.access_helpers import PROTECTED
from tests.operations.doctor.checks.clusters import found, healthy, with_facts

UNKNOWN = "warning dcs_majority_unknown"


def warnings(cluster: Cluster) -> list[str]:
    return [one for one in found(cluster) if not one.startswith("note")]


def dcs(product: str, hosts: str, voters: int) -> DcsFacts:
    """A host with `-` is down, and one with `~` runs an observer."""
    servers = (
        DcsServer(
            name=one, host=one.lstrip("-~"), error="down" * ("-" in one), votes="~" not in one
        )
        for one in hosts.split()
    )
    return DcsFacts(product, tuple(servers), voters)


@pytest.mark.parametrize(
    ("product", "hosts", "voters", "expected"),
    [
        ("etcd3", "n1 n2 n3", 3, []),
        ("etcd3", "d1 d2 d3", 3, []),
        ("etcd3", "n1 n2 n3 d4", 5, []),
        ("etcd3", "n1", 3, [f"{UNKNOWN} n2"]),
        ("etcd3", "n1 n2", 3, [f"{UNKNOWN} n2"]),
        ("etcd3", "proxy", 3, [f"{UNKNOWN} n2"]),
        ("etcd3", "d1 d1 d1", 3, [f"{UNKNOWN} n2"]),
        ("etcd3", "n1", 1, ["warning dcs_not_redundant"]),
        ("etcd3", "n1 n2 -n3", 3, ["warning dcs_server_down"]),
        ("zookeeper", "n1 n2 n3", 0, []),
        ("zookeeper", "n1", 0, [f"{UNKNOWN} n2"]),
        ("zookeeper", "d1 d2", 0, [f"{UNKNOWN} n2"]),
        ("zookeeper", "n1 n2 ~n3", 0, [f"{UNKNOWN} n2"]),
        ("consul", "d1 d2 d3", 3, []),
        ("consul", "n1 n1 n3", 3, [f"{UNKNOWN} n2"]),
    ],
)
def test_a_standby_depends_on_the_servers_that_it_knows(
    product: str, hosts: str, voters: int, expected: list[str]
) -> None:
    cluster = with_facts(healthy(on_hosts()), "n2", dcs=dcs(product, hosts, voters))
    assert warnings(cluster) == expected


def test_the_control_plane_of_kubernetes_is_trusted() -> None:
    facts = DcsFacts("kubernetes", (DcsServer(name="the API server"),))
    assert warnings(with_facts(healthy(on_hosts()), "n1 n2 n3", dcs=facts)) == []


@pytest.mark.parametrize(
    ("addresses", "expected"),
    [("localhost localhost localhost", []), ("n1 n2 n3", []), ("n1 n1 n1", [UNKNOWN])],
)
def test_members_must_not_share_their_way_to_consul(addresses: str, expected: list[str]) -> None:
    cluster = with_facts(healthy(on_hosts()), "n1 n2 n3", dcs=dcs("consul", "n1 n2 n3", 3))
    for name, host in zip(("n1", "n2", "n3"), addresses.split(), strict=True):
        cluster = with_facts(cluster, name, access=replace(PROTECTED, dcs_hosts=(host,)))
    assert warnings(cluster) == expected


@pytest.mark.parametrize(
    ("host", "expected"), [("127.0.0.1", []), ("192.0.2.1", ["warning host_critical"])]
)
def test_only_a_playground_may_have_one_host(host: str, expected: list[str]) -> None:
    assert warnings(healthy(on_hosts(f"{host} {host} {host}"))) == expected
