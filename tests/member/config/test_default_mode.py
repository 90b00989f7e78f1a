"""Tests which replication mode and failover timeout a file gives a new cluster."""

from typing import Any

import pytest
import yaml

from pgregent.core.timing import replaced_after
from pgregent.core.types.register import Incarnation, Register, SyncSet
from pgregent.member.agent.settings import fallback_dynamic_config, initial_dynamic_config
from pgregent.member.config.dynamic import document
from pgregent.member.config.load import check_config, parse_stored
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.timers import member_timing


def member_file(
    dcs: dict[str, Any] | None = None, parameters: dict[str, Any] | None = None, **sections: Any
) -> AgentConfig:
    login = {"username": "postgres", "password": "secret"}
    content = {
        "scope": "demo",
        "name": "n1",
        "restapi": {"listen": "192.0.2.1:8008"},
        "etcd3": {"hosts": "192.0.2.1:2379"},
        "postgresql": {
            "listen": "192.0.2.1:5432",
            "data_dir": "/data/main",
            "authentication": {"superuser": login, "replication": {**login, "username": "standby"}},
            "parameters": parameters or {},
        },
        **({} if dcs is None else {"bootstrap": {"dcs": dcs}}),
        **sections,
    }
    config, findings = check_config(yaml.safe_dump(content))
    assert config is not None, findings
    return config


def stored(config: AgentConfig) -> tuple[str, float | None]:
    """Return the mode and the timeout that other members read from the DCS."""
    dcs = parse_stored(document(initial_dynamic_config(config)), "the DCS").dcs
    return dcs.synchronous_mode, dcs.failover_timeout


@pytest.mark.parametrize(
    ("dcs", "expected"),
    [
        (None, ("quorum", 20.7)),
        ({"synchronous_mode": None}, ("quorum", 20.7)),
        ({"ttl": 60, "loop_wait": 5}, ("quorum", 55.7)),
        ({"ttl": 3600, "loop_wait": 0.1, "primary_silence_timeout": 3600}, ("quorum", 3600)),
        ({"failover_timeout": 4}, ("quorum", 4)),
        ({"primary_silence_timeout": 8}, ("quorum", 8)),
        ({"synchronous_mode": False}, ("off", None)),
        ({"synchronous_mode": True}, ("on", None)),
        ({"synchronous_mode": "quorum"}, ("quorum", None)),
    ],
)
def test_the_dynamic_keys(dcs: dict[str, Any] | None, expected: tuple[str, float | None]) -> None:
    assert stored(member_file(dcs)) == expected


@pytest.mark.parametrize(
    ("parameters", "mode"),
    [
        ({"synchronous_commit": "off"}, "off"),
        ({"synchronous_commit": False}, "off"),
        ({"synchronous_commit": "Local"}, "off"),
        ({"Synchronous_Commit": "local"}, "off"),
        ({"synchronous_standby_names": ""}, "off"),
        ({"synchronous_commit": "local", "synchronous_standby_names": "*"}, "off"),
        ({"synchronous_commit": True}, "quorum"),
        ({"synchronous_commit": "remote_write"}, "quorum"),
        ({"synchronous_standby_names": "ANY 1 (a, b)"}, "quorum"),
    ],
)
def test_parameters_choose_unless_the_mode_is_set(parameters: dict[str, Any], mode: str) -> None:
    assert stored(member_file(parameters=parameters))[0] == mode
    assert stored(member_file({"postgresql": {"parameters": parameters}}))[0] == mode
    assert stored(member_file({"synchronous_mode": True}, parameters))[0] == "on"


@pytest.mark.parametrize("name", ["synchronous_commit", "SYNCHRONOUS_COMMIT"])
def test_no_spelling_of_a_weak_commit_reaches_a_synchronous_cluster(name: str) -> None:
    config = member_file({"synchronous_mode": True}, {name: "local"})
    assert "synchronous_commit" not in config.postgresql.parameters


def test_a_members_own_parameter_overrides_the_shared_one() -> None:
    shared = {"postgresql": {"parameters": {"synchronous_commit": "off"}}}
    assert stored(member_file(shared, {"synchronous_commit": "on"}))[0] == "quorum"


@pytest.mark.parametrize(
    "sections",
    [
        {},
        {"pgregent": {"suspect_after": 40, "lease": 60}},
        {"pgregent": {"short_lease": False}},
        {"watchdog": {"mode": "required"}},
    ],
)
def test_a_stall_is_tolerated_as_long_as_in_asynchronous_mode(sections: dict[str, Any]) -> None:
    config = member_file(**sections)
    before = replaced_after(member_timing(config, config.bootstrap.dcs))
    now = replaced_after(member_timing(config, initial_dynamic_config(config)))
    assert now == pytest.approx(before, abs=0.01)


def test_a_stored_configuration_without_the_key_stays_asynchronous() -> None:
    assert parse_stored('{"ttl": 30}', "the DCS").dcs.synchronous_mode == "off"


@pytest.mark.parametrize(("k", "mode"), [(0, "off"), (1, "quorum")])
def test_a_cluster_that_has_lost_its_configuration_keeps_its_mode(k: int, mode: str) -> None:
    primary = Incarnation(name="n1", id="a")
    sync_set = SyncSet(primary=primary, k=k, members=(Incarnation(name="n2", id="b"),))
    register = Register(
        seq=9,
        round=0,
        term=1,
        primary=primary,
        sync_sets=(sync_set,),
        electing=False,
        system_id="1",
        terms=(),
    )
    assert fallback_dynamic_config(member_file(), register).synchronous_mode == mode
