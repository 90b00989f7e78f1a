"""Tests the forecasts of what a failure would do to the cluster. They must count everything that
runs on a lost host, and the DCS servers that are already down."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.common.client.statuses import fetch_statuses, with_checked_dcs
from pgregent.common.messages.status import LossForecast, ProcessIds
from pgregent.core.reports.dcs_majority import Ensemble
from pgregent.core.types.register import SyncSet
from pgregent.member.agent.dcs_servers import dcs_survey
from pgregent.member.api import status as status_api
from pgregent.member.api.dcs_survey import DcsSurvey
from pgregent.member.api.node import Node
from pgregent.member.config.load import load
from pgregent.operations.doctor.checks.redundancy import check_hosts
from pgregent.operations.doctor.facts import Cluster
from tests.member.api.forecast_helpers import ensemble, on_hosts, status
from tests.rigs.api.members import LOOPBACK, N1, N2, N3, node, served, with_register
from tests.rigs.dcs import etcd_servers, zookeeper_servers
from tests.rigs.ports import free_port


def majority(loss: LossForecast) -> str:
    return "lost" if loss.stops_dcs else "unknown" if loss.may_stop_dcs else "kept"


@pytest.mark.parametrize(
    ("servers", "voters", "expected"),
    [
        ("n1 n2 n3", 3, "kept"),
        ("N1 n2 -n3", 3, "lost"),
        ("n1 n2 -witness", 0, "lost"),
        ("n1 n2 witness", 0, "kept"),
        ("-n1 n2 n3", 3, "kept"),
        ("n1 n2", 2, "lost"),
        ("n1 n2 n3 d4 -d5", 5, "kept"),
        ("n1 n2 n3 -removed", 3, "kept"),
        ("?n1 ?n2 ?n3", 0, "unknown"),
        ("n1 n2 ?witness", 0, "unknown"),
        ("n1 n2", 3, "unknown"),
        ("n1 -n2 -n3", 3, "unknown"),
        ("alias1 alias2 alias3", 3, "kept"),
        ("alias1 alias2 -alias3", 3, "unknown"),
        ("n1", 1, "unknown"),
        ("proxy", 3, "unknown"),
        ("proxy1 proxy2 proxy3", 1, "unknown"),
        ("", 0, "unknown"),
    ],
)
def test_the_loss_of_the_primarys_host(servers: str, voters: int, expected: str) -> None:
    document = status(on_hosts(), servers, voters)
    loss = document.hosts["n1"]
    assert (majority(loss), loss.stops_writes) == (expected, expected == "lost")
    for sentence in (document.if_dies["n1"], document.succession):
        assert ("DCS" in sentence) == (expected != "kept")
    # A switchover, as in a minor upgrade, leaves the host's DCS server running.
    assert document.candidates == ["n2", "n3"]


def test_a_standby_that_commits_need_is_not_replaced_without_the_dcs() -> None:
    document = status(on_hosts(), "n1 n2 -n3")
    stops = {name: loss.stops_writes for name, loss in document.hosts.items()}
    assert stops == {"n1": True, "n2": True, "n3": False}
    found = check_hosts(Cluster(document, None, {}, {}))
    assert [one.member for one in found] == ["n1", "n2"]


def test_commits_continue_without_the_dcs_while_enough_standbys_are_left() -> None:
    made = with_register(on_hosts(), sync_sets=(SyncSet(primary=N1, k=1, members=(N2, N3)),))
    loss = status(made, "n1 n2 -n3").hosts["n2"]
    assert (majority(loss), loss.stops_writes) == ("lost", False)


def test_members_on_one_host_fail_together() -> None:
    hosts = status(on_hosts("x x y"), "d1 d2 d3").hosts
    assert [hosts[name].loses_commits for name in hosts] == [True, True, False]


def test_members_that_all_share_one_address_fail_separately() -> None:
    hosts = status(on_hosts("x x x"), "x x x").hosts
    assert {(majority(loss), loss.stops_writes) for loss in hosts.values()} == {("kept", False)}


@pytest.mark.parametrize(
    ("sites", "servers", "expected"),
    [
        ("aba", "?n1 ?n2 ?n3", "lost"),
        ("aba", "n1 n2 witness", "unknown"),
        ("aba", "n1 n2 -witness", "lost"),
        ("aba", "n1", "unknown"),
        ("abc", "n1 n2 n3", "kept"),
        ("abc", "n1 n2 -n3", "lost"),
    ],
)
def test_the_loss_of_a_site(sites: str, servers: str, expected: str) -> None:
    loss = status(on_hosts(sites=sites), servers).sites["a"]
    assert (majority(loss), loss.stops_writes) == (expected, expected == "lost")


def test_only_a_forecast_waits_for_the_dcs() -> None:
    async def run(subject: Node) -> None:
        async with served(subject, status_api.routes(subject, ProcessIds)) as port:
            agents = {"n1": (LOOPBACK, port)}
            before = await fetch_statuses(agents)
            assert not is_asked.is_set()
            checking = asyncio.create_task(with_checked_dcs(before, agents, None))
            await is_asked.wait()
            meanwhile = await fetch_statuses(agents)
            assert majority(meanwhile.best.hosts["n1"]) == "unknown"
            may_answer.set()
            assert majority((await checking).best.hosts["n1"]) == "lost"

    async def ask() -> Ensemble:
        is_asked.set()
        await may_answer.wait()
        return ensemble("n1 n2 -n3")

    is_asked, may_answer = asyncio.Event(), asyncio.Event()
    asyncio.run(run(node(on_hosts(), dcs_survey=DcsSurvey(ensemble("?n1 ?n2 ?n3"), ask))))


def survey_of(place: Path, **dcs: Any) -> DcsSurvey:
    role = {"username": "postgres", "password": "secret"}
    postgresql = {
        "listen": f"{LOOPBACK}:5432",
        "data_dir": str(place / "data"),
        "authentication": {"superuser": role, "replication": role},
    }
    usual = {"scope": "demo", "name": "n1", "restapi": {"listen": f"{LOOPBACK}:8008"}}
    (file := place / "agent.yml").write_text(
        yaml.safe_dump({**usual, "postgresql": postgresql, **dcs})
    )
    return dcs_survey(load(file, {}).config)


def serving(survey: DcsSurvey) -> list[bool | None]:
    return [server.serves for server in survey.ensemble.servers]


@pytest.mark.needs("etcd")
def test_a_survey_finds_the_etcd_member_that_is_down(tmp_path: Path) -> None:
    async def run() -> None:
        async with etcd_servers.ensemble() as (servers, _):
            survey = survey_of(tmp_path, etcd3={"hosts": [server.host for server in servers]})
            assert serving(survey) == [None] * 3
            (follower := next(server for server in servers if not server.is_leader())).kill()
            await survey.refresh()
            assert serving(survey) == [server is not follower for server in servers]
            assert survey.ensemble.voters == 3

    asyncio.run(run())


@pytest.mark.needs("zookeeper")
def test_a_survey_finds_the_zookeeper_server_that_is_down(tmp_path: Path) -> None:
    with zookeeper_servers.running() as server:
        survey = survey_of(
            tmp_path, zookeeper={"hosts": [server.host, f"{LOOPBACK}:{free_port()}"]}
        )
        asyncio.run(survey.refresh())
    assert serving(survey) == [True, False]
