"""An etcd cluster with a member on each host."""

import json
import urllib.request
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tests.rigs.chaos.net import Host, on
from tests.rigs.cluster.command import clean_environment
from tests.rigs.waiting import until

_NO_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def host_environment(**added: str) -> dict[str, str]:
    """Return the environment of a program on a host, from where no HTTP proxy is in reach."""
    found = clean_environment(**added)
    return {name: value for name, value in found.items() if not name.lower().endswith("_proxy")}


def request(host: Host, port: int, method: str, path: str, body: object = None) -> bytes:
    """Send an HTTP request from the host to itself. Raises OSError unless it succeeds."""
    data = None if body is None else json.dumps(body).encode()
    url, headers = f"http://{host.address}:{port}{path}", {"Content-Type": "application/json"}
    prepared = urllib.request.Request(url, data, headers, method=method)
    with on(host), _NO_PROXY.open(prepared, timeout=5) as answer:
        return answer.read()


@dataclass(frozen=True, slots=True)
class Etcd:
    """The caller runs each member's `command` on its host."""

    hosts: Sequence[Host]
    port: int = 2379
    peer_port: int = 2380

    @property
    def addresses(self) -> list[str]:
        """The value of an agent's etcd3.hosts."""
        return [f"{host.address}:{self.port}" for host in self.hosts]

    def command(self, host: Host, data_dir: Path) -> tuple[str, ...]:
        peers = {each.name: f"http://{each.address}:{self.peer_port}" for each in self.hosts}
        peer, client = peers[host.name], f"http://{host.address}:{self.port}"
        return (
            *("etcd", f"--name={host.name}", f"--data-dir={data_dir}"),
            *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
            *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
            f"--initial-cluster={','.join(f'{name}={url}' for name, url in peers.items())}",
        )

    def leader(self) -> Host | None:
        """Return the leader's host, if all members answer and agree on it."""
        with suppress(OSError):
            members, leaders = zip(*map(self._status, self.hosts), strict=True)
            if len(set(leaders)) == 1 and leaders[0] in members:
                return self.hosts[members.index(leaders[0])]
        return None

    def move_leader(self, host: Host) -> None:
        """Make this host's member the leader. Raises AssertionError."""

        def is_moved() -> bool:
            if (leader := self.leader()) not in (None, host):
                with suppress(OSError):
                    body = {"targetID": self._status(host)[0]}
                    request(leader, self.port, "POST", "/v3/maintenance/transfer-leadership", body)
            return self.leader() == host

        until(f"etcd's leader is on {host.name}", is_moved, timeout=60)

    def rotate_leader(self, turn: int, primary: str) -> Host:
        """Give the leader to each standby's host, then to the one named `primary`, as `turn` counts
        up. Return that host."""
        hosts = sorted(self.hosts, key=lambda host: host.name == primary)
        self.move_leader(chosen := hosts[turn % len(hosts)])
        return chosen

    def _status(self, host: Host) -> tuple[str, str | None]:
        """Return the id of the host's member, and that of its leader."""
        status = json.loads(request(host, self.port, "POST", "/v3/maintenance/status", {}))
        return status["header"]["member_id"], status.get("leader")
