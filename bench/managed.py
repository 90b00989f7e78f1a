"""A cluster of `pgregent up` with chosen parameters, controlled through its REST API.

Starting a command takes half a second of CPU time, which a round can neither wait for nor spare.
"""

import base64
import json
import re
import urllib.error
import urllib.request
from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import asdict
from pathlib import Path
from typing import Any

import yaml

from bench.damping import NO_DAMPING
from bench.timeout import SHORT_TIMEOUT
from bench.workloads import create_archive
from pgregent.common.adapters.faults import frozen
from pgregent.operations.client.cluster_processes import member_processes
from pgregent.setup.up.agent_file import REST_USER
from pgregent.setup.up.plan import UpOptions
from pgregent.setup.up.prepare import prepare
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.nodes import NodeProcesses
from tests.rigs.waiting import until

_SHORT_LEASE = re.compile(r"^pgregent_short_lease_standbys\S* (\d+)$", re.MULTILINE)
_TIMEOUT_S = 120.0


class ManagedCluster(Cluster):
    """Starts with synchronous replication, and damps no failover. Use as a context manager."""

    def __init__(
        self, bin_dir: Path, nodes: int, parameters: Mapping[str, str], segment_mb: int = 16
    ) -> None:
        super().__init__(bin_dir, nodes)
        options = UpOptions(nodes=nodes, bin_dir=bin_dir, entry_port=0, port_base=0)
        self._files, lock = prepare(self.dir, options)
        lock.release()
        for node in self._files.nodes:
            create_archive(self._files.data_dir(node.name))
            file = self._files.agent_file(node.name)
            content = yaml.safe_load(file.read_text())
            content["bootstrap"]["dcs"]["postgresql"]["parameters"].update(parameters)
            content["bootstrap"]["dcs"].update(NO_DAMPING | SHORT_TIMEOUT)
            content["bootstrap"]["initdb"].append({"wal-segsize": str(segment_mb)})
            file.write_text(yaml.safe_dump(content))

    def node(self, name: str) -> NodeProcesses:
        return NodeProcesses(**asdict(member_processes(self._files, name)))

    def restarting_afterwards(self, name: str) -> AbstractContextManager[object]:
        """Return a block in which this member's agent is killed, and not started again."""
        return frozen([self.up_pid])

    def logs(self) -> list[Path]:
        return [*super().logs(), *map(self._files.events_file, self.members)]

    def request(self, name: str, method: str, path: str, body: object = None) -> str:
        """Return the answer of a member's agent. Raises RuntimeError if it refuses."""
        login = base64.b64encode(f"{REST_USER}:{self._files.secret('restapi')}".encode()).decode()
        request = urllib.request.Request(
            f"{self.members[name].api_url}{path}",
            None if body is None else json.dumps(body).encode(),
            {"Authorization": f"Basic {login}", "Content-Type": "application/json"},
            method=method,
        )
        try:
            with urllib.request.urlopen(request, timeout=_TIMEOUT_S) as answer:
                return answer.read().decode()
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{method} {path}: {error.code} {error.read().decode()}") from None

    def configure(self, **changes: object) -> None:
        """Change the dynamic configuration."""
        self.request(next(iter(self.members)), "PATCH", "/config", changes)

    def register(self, name: str) -> dict[str, Any]:
        """Return the register as this member knows it; {} if it does not answer."""
        return self.status(name).get("register") or {}

    def wait_redundant(self, synchronous: bool) -> str:
        """Wait until every standby streams and could be promoted in this mode; return the
        primary."""
        primary = self.wait_healthy(_TIMEOUT_S, every=0.1)

        def is_complete(name: str) -> bool:
            sets = self.register(name).get("rules", [])
            found = [(each["k"] > 0, len(each["members"])) for each in sets]
            return found == [(synchronous, len(self.members) - 1)]

        everywhere = lambda: all(map(is_complete, self.members))  # noqa: E731
        until("all standbys are in the register", everywhere, timeout=_TIMEOUT_S)
        return primary

    def has_short_lease(self, primary: str) -> bool | None:
        """Return whether every standby can use the short lease; None without that metric."""
        found = _SHORT_LEASE.search(self.request(primary, "GET", "/metrics"))
        return int(found[1]) == len(self.members) - 1 if found else None

    def wait_short_lease(self, primary: str) -> None:
        """Wait until the short lease is in force, if the primary reports it."""
        in_force = lambda: self.has_short_lease(primary) is not False  # noqa: E731
        until("every standby can use the short lease", in_force, timeout=30)
