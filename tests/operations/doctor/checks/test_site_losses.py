"""`pgregent doctor` reports each harm of a site's loss, and DCS servers in unknown sites."""

from dataclasses import replace

import pytest

from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.operations.doctor.facts import Cluster
from tests.member.api.forecast_helpers import on_hosts
from tests.operations.doctor.checks.clusters import found, healthy, with_facts, with_status


def in_sites(sites: str = "abc") -> Cluster:
    return healthy(on_hosts("n1 N2 n3", sites))


def dcs_on(hosts: str, product: str = "etcd3") -> DcsFacts:
    return DcsFacts(product, tuple(DcsServer(name=host, host=host) for host in hosts.split()))


@pytest.mark.parametrize("harm", ["stops_writes", "loses_commits", "stops_dcs"])
def test_each_harm_alone_makes_a_site_critical(harm: str) -> None:
    sites = in_sites().status.sites
    cluster = with_status(
        in_sites(), "n1", sites={**sites, "b": replace(sites["b"], **{harm: True})}
    )
    assert found(cluster) == ["warning site_critical"]


def test_sites_are_checked_once_there_are_two() -> None:
    assert found(in_sites("aaa")) == []
    assert found(in_sites("aab")) == ["warning site_critical"]


def test_the_site_of_a_dcs_server_is_known_only_on_a_members_host() -> None:
    cluster = with_facts(in_sites(), "n1 n2", dcs=dcs_on("N1 n2 n3"))
    assert found(cluster) == []
    assert found(with_facts(cluster, "n2", dcs=dcs_on("n1 n2 n3 witness"))) == ["note not_checked"]


def test_a_file_as_the_dcs_has_no_site() -> None:
    assert found(with_facts(in_sites(), "n1", dcs=DcsFacts("local"))) == ["note dcs_not_redundant"]
