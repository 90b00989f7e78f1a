"""`pgregent doctor` reports a DCS that the agents cannot use, or that is about to fail."""

from typing import Any

import pytest

from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.common.ports.unchecked import Unchecked
from pgregent.operations.doctor.facts import Cluster
from tests.operations.doctor.checks.clusters import MB, found, healthy, with_facts, with_status


def dcs(product: str = "etcd3", count: int = 3, **of_last_server: Any) -> dict[str, Any]:
    """Return the fields of `DcsFacts` for a DCS with `count` servers, all of which are listed."""
    servers = [DcsServer(name=f"d{number}") for number in range(1, count)]
    servers.append(DcsServer(name="last", **of_last_server))
    return {"product": product, "servers": tuple(servers), "ensemble": count}


def seen_by_all(fields: dict[str, Any], **changes: Any) -> Cluster:
    return with_facts(healthy(), "n1 n2 n3", dcs=DcsFacts(**fields | changes))


@pytest.mark.parametrize(
    ("view", "kind"),
    [
        ({"ok": False, "why": "down"}, "dcs_unreachable"),
        ({"ok": True, "lost": "empty"}, "dcs_lost"),
        ({"ok": False, "why": "empty", "lost": "empty"}, "dcs_lost"),
    ],
)
def test_an_agents_own_view(view: dict[str, Any], kind: str) -> None:
    assert found(with_status(healthy(), "n2", dcs=view)) == [f"critical {kind} n2"]


def test_a_server_that_is_down_for_all_members_is_reported_once() -> None:
    assert found(seen_by_all(dcs(error="refused"))) == ["warning dcs_server_down"]


def test_a_server_that_only_one_member_cannot_reach_is_reported_for_that_member() -> None:
    cluster = with_facts(seen_by_all(dcs()), "n3", dcs=DcsFacts(**dcs(error="timeout")))
    assert found(cluster) == ["warning dcs_server_down n3"]


@pytest.mark.parametrize(
    ("size", "severity"), [(799, None), (801, "warning"), (949, "warning"), (951, "critical")]
)
def test_a_quota_needs_20_percent_free_and_is_critical_under_5(
    size: int, severity: str | None
) -> None:
    cluster = seen_by_all(dcs(size=size * MB, quota=1000 * MB))
    assert found(cluster) == ([f"{severity} dcs_quota"] if severity else [])


def test_an_alarm() -> None:
    assert found(seen_by_all(dcs(), alarms=("NOSPACE",))) == ["critical dcs_alarm"]


@pytest.mark.parametrize(("count", "is_redundant"), [(1, False), (2, False), (3, True), (5, True)])
def test_a_dcs_needs_three_servers(count: int, is_redundant: bool) -> None:
    expected = [] if is_redundant else ["warning dcs_not_redundant"]
    assert found(seen_by_all(dcs(count=count))) == expected


def test_a_dcs_that_does_not_tell_its_size_is_not_called_small() -> None:
    unchecked = (Unchecked(what="the members", why="permission denied"),)
    assert found(seen_by_all(dcs(), ensemble=0, unchecked=unchecked)) == ["unknown not_checked"]


def test_servers_that_the_configuration_omits_are_not_checked() -> None:
    assert found(seen_by_all(dcs(count=2), ensemble=3)) == ["note not_checked"]


@pytest.mark.parametrize("product", ["zookeeper", "kubernetes"])
def test_what_a_product_does_not_report_is_a_note(product: str) -> None:
    assert found(seen_by_all(dcs(product))) == ["note not_checked"]


def test_a_file_as_the_dcs_is_only_a_note() -> None:
    assert found(seen_by_all(dcs("local", count=1))) == ["note dcs_not_redundant"]
