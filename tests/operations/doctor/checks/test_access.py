"""`pgregent doctor` reports who can reach the cluster without proving an identity."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.operations.comparison.decisions.setup import Rule, Rules, Setup
from pgregent.operations.doctor.facts import HbaLine
from pgregent.postgres.conf.same_cluster import guard
from tests.operations.doctor.checks.access_helpers import PROTECTED
from tests.operations.doctor.checks.clusters import (
    found,
    healthy,
    with_facts,
    with_member,
    with_server,
    with_status,
)

OPEN_REST = {"rest_authenticates": False, "rest_has_tls": False}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, []),
        ({"rest_authenticates": False}, ["warning rest_without_authentication n2"]),
        (
            {"rest_authenticates": False, "rest_has_allowlist": True},
            ["note rest_without_authentication n2"],
        ),
        ({"rest_has_tls": False}, ["warning rest_without_tls n2"]),
        ({"rest_has_tls": False, "rest_host": "0.0.0.0"}, ["warning rest_without_tls n2"]),
        ({"rest_has_tls": False, "rest_host": "db2"}, ["warning rest_without_tls n2"]),
        ({**OPEN_REST, "rest_host": "127.0.0.1"}, []),
        ({**OPEN_REST, "rest_host": "localhost"}, []),
        ({"key_is_public": True}, ["warning no_key n2"]),
        ({"unverified": ("ctl.insecure",)}, ["warning tls_unverified n2"]),
        ({"dcs_authenticates": False, "dcs_hosts": ("::1", "localhost")}, []),
        (
            {"dcs_authenticates": False, "dcs_hosts": ("localhost", "db2")},
            ["warning dcs_without_authentication"],
        ),
    ],
    ids=str,
)
def test_an_agents_port_and_its_dcs(changes: dict[str, Any], expected: list[str]) -> None:
    assert found(with_facts(healthy(), "n2", access=replace(PROTECTED, **changes))) == expected


@pytest.mark.parametrize(
    ("address", "netmask", "method", "is_open"),
    [
        ("192.0.2.0", "255.255.255.0", "trust", True),
        ("all", "", "trust", True),
        ("samenet", "", "trust", True),
        ("127.0.0.1", "0.0.0.0", "trust", True),
        ("::1", "ffff::", "trust", True),
        ("192.0.2.0", "255.255.255.0", "scram-sha-256", False),
        ("127.0.0.1", "255.0.0.0", "trust", False),
        ("::1", ":".join(["ffff"] * 8), "trust", False),
        ("samehost", "", "trust", False),
        ("", "", "trust", False),
    ],
)
def test_pg_hba_may_trust_only_the_own_host(
    address: str, netmask: str, method: str, is_open: bool
) -> None:
    line = HbaLine(number=3, address=address, netmask=netmask, method=method, invalid=False)
    expected = ["warning remote_trust n3"] if is_open else []
    assert found(with_server(healthy(), "n3", hba=(line,))) == expected


def test_a_member_that_the_drill_may_kill() -> None:
    assert found(with_status(healthy(), "n2", drill=True)) == ["warning drill_enabled n2"]


def test_a_member_whose_proxies_refuse_an_admitted_role() -> None:
    cluster = healthy()
    for number, member in enumerate(cluster.members, 2):
        cluster = with_member(cluster, member.name, host=f"192.0.2.{number}")
    lines = (guard(["postgres"]), "hostssl app app 192.0.2.0/30 scram-sha-256")
    setup = Setup(hba=Rules(records=tuple(Rule(text=line) for line in lines)))
    (one,) = found(with_facts(cluster, "n1 n2 n3", setup=setup))
    assert one.startswith("warning proxy_access_missing")
