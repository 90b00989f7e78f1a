"""Chooses a chaos cluster's settings at random, and builds each member's configuration file."""

import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from tests.rigs.chaos.dcs import DCS

PASSWORD = "chaos"
REPLICATION_PASSWORD = "rep-chaos"
SCOPE = "chaos"
PORT = 5432
REST_PORT = 8008
HOLD_S = 15.0
_SUBNET = "192.0.2.0/24"


@dataclass(frozen=True, slots=True)
class Settings:
    """The size and the DCS of a chaos cluster, and the settings that vary between clusters."""

    nodes: int = 3
    dcs: str = "zookeeper"
    dcs_servers: int = 1
    count: int = 1
    """The value of `synchronous_node_count`."""
    strict: bool = False
    suspect_after: float = 1.0
    lease: float = 5.0
    standby_grace: float = 60.0
    use_pg_rewind: bool = True
    synchronous: bool = True
    default_timers: bool = False
    """Whether the files leave out `suspect_after` and `lease`."""
    layout: str = ""
    """A letter for each member's site. If it is set, each of three sites has a DCS server."""


def drawn(rng: random.Random, nodes: int | None = None, dcs: str | None = None) -> Settings:
    """Return random settings. `nodes` and `dcs` are also chosen at random unless they are given."""
    nodes = nodes or rng.choice((3, 3, 5))
    count = rng.choice((2, 2, 2, 1)) if nodes == 5 else 1
    dcs = dcs or rng.choice(("zookeeper", "zookeeper", "etcd"))
    return Settings(
        nodes=nodes,
        count=count,
        dcs=dcs,
        dcs_servers=rng.choice(DCS[dcs].sizes),
        strict=rng.random() < 0.3,
        suspect_after=rng.choice((0.5, 1.0, 1.0, 2.0)),
        standby_grace=rng.choice((1.0, 5.0, 60.0)),
        use_pg_rewind=rng.random() < 0.85,
    )


def in_sites(settings: Settings, layout: str) -> Settings:
    """Return settings, with the default timers, that let this layout survive the loss of any
    site."""
    count = min(settings.count, len(layout) - 1)
    strict = settings.strict and len(set(layout)) > 2
    return Settings(len(layout), settings.dcs, 3, count, strict, standby_grace=5.0, layout=layout)


def agent_yaml(
    settings: Settings,
    *,
    name: str,
    nodes: Mapping[str, str],
    dcs_servers: Sequence[str],
    base: Path,
    place: Path,
    bin_dir: Path,
) -> str:
    """Return the text of a member's configuration file. `nodes` and `dcs_servers` have the hosts'
    addresses, and `place` is the mount point of the member's disk."""
    address, dcs = nodes[name], DCS[settings.dcs]

    def listening(port: int) -> dict[str, str]:
        return {"listen": f"{address}:{port}", "connect_address": f"{address}:{port}"}

    timers = {"suspect_after": settings.suspect_after, "lease": settings.lease}
    content: dict[str, Any] = {
        "scope": SCOPE,
        "name": name,
        **({"site": settings.layout[[*nodes].index(name)]} if settings.layout else {}),
        "restapi": listening(REST_PORT),
        **dcs.section(dcs_servers, [*nodes].index(name), base),
        "bootstrap": {"dcs": _dynamic(settings)},
        "postgresql": {
            **listening(PORT),
            "data_dir": str(place / "data"),
            "bin_dir": str(bin_dir),
            "authentication": {
                "superuser": {"username": "postgres", "password": PASSWORD},
                "replication": {"username": "replicator", "password": REPLICATION_PASSWORD},
            },
            "parameters": {"unix_socket_directories": "", "shared_buffers": "32MB"},
            "pg_hba": [
                f"host all all {_SUBNET} scram-sha-256",
                f"host replication replicator {_SUBNET} scram-sha-256",
            ],
        },
        "pgregent": {
            "hold_timeout": HOLD_S,
            **({} if settings.default_timers else timers),
            "standby_grace": settings.standby_grace,
            "peers": {n: f"{a}:{REST_PORT}" for n, a in nodes.items() if n != name},
        },
        "log": {"level": "debug"},
    }
    return yaml.safe_dump(content, sort_keys=False)


def _dynamic(settings: Settings) -> dict[str, Any]:
    return {
        "synchronous_mode": "quorum" if settings.synchronous else "off",
        "synchronous_mode_strict": settings.strict,
        "synchronous_node_count": settings.count,
        **({"synchronous_cross_site": "prefer_remote"} if settings.layout else {}),
        "failover_damping_period": 0,
        "postgresql": {
            "use_pg_rewind": settings.use_pg_rewind,
            "use_slots": True,
            "parameters": {
                "max_connections": 100,
                "max_wal_senders": 20,
                "max_replication_slots": 20,
                "max_wal_size": "256MB",
                "wal_keep_size": "64MB",
                "max_slot_wal_keep_size": "512MB",
            },
        },
    }
