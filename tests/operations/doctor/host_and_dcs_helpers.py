"""Helpers that test_host_and_dcs.py shares with other tests."""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from pgregent.common.messages.status import ProcessIds
from pgregent.core import codec
from pgregent.member.agent.settings import build_server_config
from pgregent.member.api.access import Access
from pgregent.member.api.status import status
from pgregent.member.config.load import load
from pgregent.member.health.findings import Finding
from pgregent.operations.doctor.dcs_health import DcsHealth
from pgregent.operations.doctor.facts import Cluster, Facts
from pgregent.operations.doctor.gather import gather_facts
from pgregent.operations.doctor.report import run_checks
from pgregent.setup.hosts.proxy_choice import what_is_open
from tests.rigs.api.members import REGISTER, node, primary
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.ports import free_port

ROLE = {"username": "postgres", "password": "secret"}


def gather(place: Path, sections: Mapping[str, Any]) -> Facts:
    """Return the facts of a member with this configuration, as a command receives them."""
    postgresql = {
        "listen": f"127.0.0.1:{free_port()}",
        "data_dir": str(place / "data"),
        "authentication": {"superuser": ROLE, "replication": ROLE},
    }
    usual = {"scope": "demo", "name": "n1", "restapi": {"listen": "127.0.0.1:8008"}}
    file = place / "agent.yml"
    file.write_text(yaml.safe_dump({**usual, "postgresql": postgresql, **sections}))
    config = load(file, {}).config
    server = build_server_config(config, config.bootstrap.dcs, bin_dir_of(18), None)
    access = Access(config.restapi, list)
    facts = asyncio.run(
        gather_facts(
            config,
            server,
            primary(),
            access,
            lambda: load(file, {}),
            dcs_health=DcsHealth(config),
            what_is_open=what_is_open,
        )
    )
    return codec.decode(Facts, codec.encode(facts), "the facts")


def findings(place: Path, kind: str, **sections: Any) -> list[Finding]:
    own = status(node(primary()), ProcessIds)
    cluster = Cluster(own, REGISTER, {"n1": own}, {}, {"n1": gather(place, sections)})
    return [one for one in run_checks(cluster) if one.kind.startswith(kind)]
