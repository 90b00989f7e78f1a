"""Generates each node's agent.yml. After that, the file belongs to the user."""

import re
from typing import Any

import yaml

from pgregent.common.ports.time_limits import timeout_factor
from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.member.config.schema import Pgregent
from pgregent.operations.client.cluster_dir import HOST, REPLICATION_USER, SUPERUSER, ClusterDir
from pgregent.postgres.conf import wal_sizes

REST_USER = "admin"
# With a larger factor, `suspect_after` and `lease` would exceed their maximums.
_TIMERS_FACTOR_MAX = 60.0
_HEADER = "# Made by `pgregent up`, which keeps your changes. Do not change ports and paths.\n"


def agent_yaml(cluster: ClusterDir, name: str) -> str:
    """Return the text of a node's agent.yml. It contains passwords: write it with mode 0600."""
    node = cluster.node(name)
    sites = {"synchronous_cross_site": "prefer_remote", "sites": sorted(set(cluster.sites))}
    size = [{"wal-segsize": cluster.wal_segment_size}] if cluster.wal_segment_size else []
    timeout = {"failover_timeout": cluster.failover_timeout} if cluster.failover_timeout else {}
    content: dict[str, Any] = {
        "scope": cluster.scope,
        "name": name,
        **({"site": node.site} if node.site else {}),
        "restapi": {
            **_listening(node.rest_port),
            # Every local user can reach 127.0.0.1, and anyone who can change parameters can run
            # programs as PostgreSQL's user.
            "authentication": _role(REST_USER, cluster.secret("restapi")),
        },
        "local": {"path": str(cluster.dcs_file)},
        "bootstrap": {
            "dcs": {
                "synchronous_mode": "quorum",
                "synchronous_node_count": 1,
                **timeout,
                **(sites if node.site else {}),
                "postgresql": {
                    "use_pg_rewind": True,
                    "use_slots": True,
                    "parameters": {
                        "max_connections": 200,
                        "max_wal_senders": 20,
                        "max_replication_slots": 20,
                        "wal_keep_size": "128MB",
                        "max_slot_wal_keep_size": "1GB",
                        **wal_sizes.for_small_segments(cluster.wal_segment_size),
                    },
                },
            },
            "initdb": [{"encoding": "UTF8"}, {"locale": "C.UTF-8"}, "data-checksums", *size],
            "pg_buffercache": True,
        },
        "postgresql": {
            **_listening(node.port),
            "data_dir": str(cluster.data_dir(name)),
            "bin_dir": cluster.server.run_dir,
            "authentication": {
                "superuser": _role(SUPERUSER, cluster.secret("superuser")),
                "replication": _role(REPLICATION_USER, cluster.secret("replication")),
            },
            "parameters": {"unix_socket_directories": ""},
            "pg_hba": [
                f"host replication {REPLICATION_USER} {HOST}/32 scram-sha-256",
                DYNAMIC_HBA,
                f"host all all {HOST}/32 scram-sha-256",
            ],
        },
        "pgregent": {
            **_lengthened_timers(),
            "peers": {n.name: f"{HOST}:{n.rest_port}" for n in cluster.nodes if n.name != name},
        },
    }
    return _HEADER + yaml.safe_dump(content, sort_keys=False, allow_unicode=True)


def set_bin_dir(text: str, bin_dir: str) -> str:
    """Return the text of an agent.yml with only bin_dir changed."""
    line = yaml.safe_dump({"bin_dir": bin_dir}, width=10_000).strip()
    return re.sub(r"(?m)^(\s+)bin_dir:.*$", lambda found: found[1] + line, text)


def _lengthened_timers() -> dict[str, float]:
    """Return the timers for a slow machine. Without a factor, the keys are left out, because
    setting them also changes when an asynchronous cluster fails over."""
    factor = min(timeout_factor(), _TIMERS_FACTOR_MAX)
    default = Pgregent()
    if factor == 1:
        return {}
    return {"suspect_after": default.suspect_after * factor, "lease": default.lease * factor}


def _listening(port: int) -> dict[str, str]:
    return {"listen": f"{HOST}:{port}", "connect_address": f"{HOST}:{port}"}


def _role(username: str, password: str) -> dict[str, str]:
    return {"username": username, "password": password}
