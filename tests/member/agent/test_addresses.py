"""Tests which addresses an agent publishes, admits and asks about."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.ports.dcs import Versioned
from pgregent.common.ports.keyring import AgentKeys, Keyring
from pgregent.core.codec import Keys, encode
from pgregent.core.errors import Unavailable
from pgregent.core.reports.dcs_majority import Ensemble
from pgregent.member.agent import dcs_servers
from pgregent.member.agent.authentication import build_access
from pgregent.member.agent.publish_address import address_publisher
from pgregent.postgres.connections.sql import Server
from tests.member.agent.parts import file
from tests.rigs.api.members import LOOPBACK, N1, N2, PRIMARY, STANDBY, primary, record

KEYS = Keys("/service/demo/pgregent")
BEFORE = replace(record(N1, PRIMARY), host="before", port=6000)


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        (encode(BEFORE), ("before", 6000)),
        (encode(replace(BEFORE, incarnation=replace(N1, id="earlier"))), (LOOPBACK, 7000)),
        (encode(replace(BEFORE, host="")), (LOOPBACK, 7000)),
        (b"damaged", (LOOPBACK, 7000)),
    ],
    ids=["known", "another-incarnation", "no-host", "damaged"],
)
def test_a_new_address_is_published_only_once_the_server_listens_on_it(
    stored: bytes, expected: tuple[str, int]
) -> None:
    state = primary()
    publish = address_publisher(state, KEYS, {KEYS.member("n1"): Versioned(stored, 1)})
    for old, address in ((Server("*", 7000), expected), (None, (LOOPBACK, 5432))):
        publish(old)
        assert (state.settings.host, state.settings.port) == address


def test_the_hosts_of_all_members_servers_and_agents_count_as_members() -> None:
    state = primary()
    state.durable = replace(state.durable, api_urls={"n2": "http://api2:8008/patroni", "n3": ""})
    records = {"n2": replace(record(N2, STANDBY), host="db2")}
    agent: Any = SimpleNamespace(state=state, records=lambda: records)
    access = build_access(file(), agent, Keyring(AgentKeys.weak(b"key"), lambda: None), ["listed"])
    assert {*access.members()} >= {LOOPBACK, "db2", "api2", "listed"}


@pytest.mark.parametrize(
    ("section", "module"),
    [
        ({"etcd3": {"hosts": ["a:2379"]}}, "etcd"),
        ({"consul": {"host": "a:8500"}}, "consul"),
        ({"zookeeper": {"hosts": ["a:2181", "b:2181"]}}, "zookeeper"),
        ({"zookeeper": {"hosts": ["a:2181"]}}, ""),
    ],
)
async def test_a_forecast_asks_the_configured_kind_of_dcs(
    monkeypatch: pytest.MonkeyPatch, section: dict[str, Any], module: str
) -> None:
    is_down = False

    for name in ("etcd", "consul", "zookeeper"):

        async def survey(*_: object, name: str = name) -> Ensemble:
            if is_down:
                raise Unavailable("dcs", "no reply")
            return Ensemble.unchecked([name])

        monkeypatch.setattr(f"pgregent.common.adapters.dcs.{name}.health.survey", survey)
    config = file(local=None, **section)
    configured = Ensemble.unchecked(config.dcs_hosts)
    for expected in (Ensemble.unchecked([module]) if module else configured, configured):
        await (found := dcs_servers.dcs_survey(config)).refresh()
        assert found.ensemble == expected
        is_down = True
    assert dcs_servers.dcs_survey(file()).ensemble is None
