"""Tests how `install` waits for a real agent, which a model of systemd restarts."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Unavailable
from pgregent.member.config.load import load_config
from pgregent.member.config.schema import AgentConfig
from pgregent.setup.hosts import agent_start, systemd
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.ports import free_port

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("root")]


class Service(ConfiguredCluster):
    """The unit of one member's agent."""

    sections: dict[str, Any]

    def enable(self, **sections: Any) -> AgentConfig:
        self.sections = sections
        self.start()
        return load_config(self.file("a"))

    def write_file(self, name: str, **sections: Any) -> None:
        super().write_file(name, **sections, **self.sections)

    def systemctl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        self.start_stopped()
        for file in self.base.glob("a/*/log.jsonl"):
            own(file)  # This agent runs as root, and the unit's as postgres.
        shown = {"--property=ActiveState": "active", "--property=MainPID": self._managers["a"].pid}
        return subprocess.CompletedProcess(arguments, 0, str(shown[arguments[2]]), "")


@pytest.fixture
def service(bin_dir: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Service]:
    with Service(bin_dir, ("a",)) as made:
        monkeypatch.setattr(systemd, "_systemctl", made.systemctl)
        # The agent's checks take longer than this.
        monkeypatch.setattr(systemd, "_SETTLE_S", 0.0)
        yield made


@pytest.mark.parametrize("may_wait", [False, True])
def test_an_agent_that_keeps_exiting_is_reported_with_its_error(
    service: Service, may_wait: bool
) -> None:
    service.postgresql = {"parameters": {"shared_preload_libraries": "no_such_library"}}
    with pytest.raises(Unavailable, match="no_such_library"):
        agent_start.wait_started(service.enable(), may_wait=may_wait)


def test_an_agent_starts_without_the_dcs(service: Service) -> None:
    service.store = {"etcd3": {"hosts": [f"{HOST}:{free_port()}"]}}
    agent_start.wait_started(service.enable())
    assert service.get("a", "/patroni")[1]["patroni"]["name"] == "a"


def test_an_agent_that_waits_for_a_conversion_has_started_only_until_then(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    service.store = {"etcd3": {"hosts": [f"{HOST}:{free_port()}"]}}
    peers = {"a": f"{HOST}:{service.rest['a']}", "b": f"{HOST}:{free_port()}"}
    config = service.enable(bootstrap={"existing_server": {"host": "b"}}, pgregent={"peers": peers})
    agent_start.wait_started(config, may_wait=True)
    monkeypatch.setattr(agent_start, "_START_S", 0.0)
    with pytest.raises(Unavailable, match="does not listen"):
        agent_start.wait_started(config)
