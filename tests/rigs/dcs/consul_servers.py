"""Runs real Consul servers for tests, on loopback and in temporary folders."""

import json
import tempfile
import urllib.error
import urllib.request
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from pgregent.common.adapters.dcs.consul.service import service_name
from pgregent.member.config.sections.consul import Consul
from tests.rigs import conda
from tests.rigs.places import fast_parent
from tests.rigs.ports import free_port
from tests.rigs.server_process import ServerProcess
from tests.rigs.suites import per_file
from tests.rigs.waiting import LIMIT_S

_ADMIN = str(uuid.uuid4())
ACL = {
    "primary_datacenter": "dc1",
    "acl": {
        "enabled": True,
        "default_policy": "deny",
        "enable_key_list_policy": True,
        "tokens": {"master": _ADMIN, "agent": _ADMIN},
    },
}
"""The options that enable ACLs."""


class ConsulServer(ServerProcess):
    """One Consul server and its folder. `options` are added to its configuration file."""

    def __init__(self, folder: Path, options: Mapping[str, Any] | None = None) -> None:
        self.name = f"consul-{folder.name}"
        self.port, self.serf_port, self.https_port = free_port(), free_port(), free_port()
        self.host = f"127.0.0.1:{self.port}"
        self.url = f"http://{self.host}"
        self.last_policy = ""
        """The name of the policy of the newest token."""
        ports = {"http": self.port, "server": free_port(), "serf_lan": self.serf_port}
        if "cert_file" in (options or {}):
            ports["https"] = self.https_port
        config = {
            "node_name": self.name,
            "server": True,
            "bootstrap_expect": 1,
            "data_dir": "data",
            "bind_addr": "127.0.0.1",
            "ports": {**ports, "dns": -1, "serf_wan": -1},
            "disable_update_check": True,
            "performance": {"raft_multiplier": 1},
            "session_ttl_min": "1s",
            "autopilot": {"cleanup_dead_servers": False, "server_stabilization_time": "1s"},
            **(options or {}),
        }
        folder.mkdir()
        (folder / "consul.json").write_text(json.dumps(config))
        program = conda.bin_dir(conda.CONSUL) / "consul"
        super().__init__(folder, [str(program), "agent", "-config-file", "consul.json"])

    def section(self, **settings: object) -> Consul:
        return Consul.model_validate({"host": self.host, **settings})

    def ask_bytes(self, method: str, path: str, data: bytes | None = None) -> bytes | None:
        """Send a request as the administrator, and return the body, or None for status 404. Other
        failures raise OSError."""
        headers = {"X-Consul-Token": _ADMIN}
        request = urllib.request.Request(f"{self.url}/v1/{path}", data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=LIMIT_S) as answer:
                return answer.read()
        except urllib.error.HTTPError as error:
            with error:
                if error.code == 404:
                    return None
                raise OSError(f"{error}: {error.read()!r}") from None

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Send a request as `ask_bytes` does, with JSON in the request and in the response."""
        data = None if body is None else json.dumps(body).encode()
        return json.loads(self.ask_bytes(method, path, data) or "null")

    def is_ready(self) -> bool:
        """Return whether the server has a leader, and is in the catalog, as sessions require."""
        with suppress(OSError):
            return bool(self.ask("GET", f"catalog/node/{self.name}?consistent"))
        return False

    def is_healthy(self) -> bool:
        """Return whether Consul's autopilot reports all servers as healthy."""
        with suppress(OSError):
            return self.ask("GET", "operator/autopilot/health")["Healthy"]
        return False

    def is_leader(self) -> bool:
        return self.ask("GET", "agent/self")["Stats"]["consul"]["leader"] == "true"

    def new_token(self, rules: str) -> str:
        """Return a token with a policy of these rules, and nothing else."""
        self.last_policy = uuid.uuid4().hex
        policy = {"Name": self.last_policy, "Rules": rules}

        def create() -> bool:
            # After its start, Consul refuses this until it has left the legacy mode of its ACLs.
            with suppress(OSError):
                return bool(self.ask("PUT", "acl/policy", policy))
            return False

        self.wait_for(create)
        return self.ask("PUT", "acl/token", {"Policies": [{"Name": policy["Name"]}]})["SecretID"]

    def destroy_sessions(self) -> None:
        for session in self.ask("GET", "session/list"):
            self.ask("PUT", f"session/destroy/{session['ID']}")


def documented_policy(scope: str) -> str:
    """Return the rules of the manual's ACL policy."""
    page = (Path(__file__).parents[3] / "docs" / "consul.md").read_text()
    lines = page.partition("## ACL policy")[2].partition("\n## ")[0].splitlines(keepends=True)
    rules = "".join(line for line in lines if line.startswith("    "))
    return rules.replace("/demo/", f"/{scope}/").replace('"demo"', f'"{service_name(scope)}"')


@contextmanager
def running(
    count: int = 3, options: Mapping[str, Any] | None = None
) -> Iterator[list[ConsulServer]]:
    """Run servers that form one datacenter, and yield them once they have a leader."""
    servers: list[ConsulServer] = []
    with tempfile.TemporaryDirectory(prefix="pgregent-consul-", dir=fast_parent()) as folder:
        try:
            for number in range(1, count + 1):
                join = [f"127.0.0.1:{server.serf_port}" for server in servers]
                own = {"bootstrap_expect": count, "retry_join": join, "retry_interval": "100ms"}
                servers.append(ConsulServer(Path(folder) / str(number), {**own, **(options or {})}))
                servers[-1].start()
            for server in servers:
                server.wait_ready()
            yield servers
        finally:
            for server in servers:
                server.kill()


def shared() -> list[ConsulServer]:
    """Return the three servers that the tests of a file share, after deleting all keys."""
    servers = per_file.get(running)
    servers[0].ask("DELETE", "kv/?recurse")
    return servers
