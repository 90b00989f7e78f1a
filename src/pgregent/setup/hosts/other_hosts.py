"""The servers that a host's files name, and requests to them with that host's certificate."""

import contextlib
import errno
import http.client
import json
import re
import socket
import ssl
from collections.abc import Callable, Collection, Generator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from pgregent.common.adapters.tls_reload import new_context
from pgregent.common.messages.status import Status, read_status
from pgregent.common.utilities.attempts import attempts
from pgregent.common.utilities.tcp_ports import accepts
from pgregent.core.errors import Refused, Unavailable
from pgregent.setup.hosts.merge import read_text
from pgregent.setup.hosts.services import (
    CA,
    HOST_PEM,
    MEMBERS,
    REST_PORT,
    SERVICES,
    Manifest,
    dcs_files,
)

AGENT = "agent"
ETCD = "etcd"
ZOOKEEPER = "zookeeper"
TIMEOUT_S = 3.0
_START_S = 60.0
_NOBODY_THERE = (errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ENETUNREACH)
_DCS_FILES = {
    ETCD: ("etcd.env", r"=https://(\S+?):2380\b", 2379),
    ZOOKEEPER: ("zoo.cfg", r"\bserver\.\d+=(\S+):2888\b", 2181),
}


@dataclass(frozen=True, slots=True, order=True, kw_only=True)
class Server:
    service: str
    address: str
    port: int

    def __str__(self) -> str:
        return f"{'the agent' if self.service == AGENT else self.service} on {self.address}"


def find_servers(host: Manifest, folder: Path) -> list[Server]:
    """Return the agents and the DCS servers, with this host's. `folder` may be ETC."""
    found: set[Server] = set()
    for name in host.members:
        text = read_text(folder / MEMBERS / f"{name}.yml") or ""
        # An edited file that is invalid is reported by the watchers.
        with contextlib.suppress(yaml.YAMLError, LookupError, TypeError, ValueError):
            member = yaml.safe_load(text)
            found.add(_server(AGENT, member["restapi"]["listen"]))
            service, section = (ETCD, "etcd3") if "etcd3" in member else (ZOOKEEPER, ZOOKEEPER)
            found.update(_server(service, one) for one in member[section]["hosts"])
    for service, (file, pattern, port) in _DCS_FILES.items():
        if service in host.services:
            addresses = re.findall(pattern, read_text(folder / file) or "")
            found.update(
                Server(service=service, address=one.strip("[]"), port=port) for one in addresses
            )
    return sorted(found)


def find_upstream_agents(host: Manifest) -> list[Server]:
    """Return the first site's agents, if this is a host of a second site."""
    upstream = host.standby_of
    addresses = upstream.hosts.values() if upstream and not upstream.is_plain_server else ()
    return [Server(service=AGENT, address=one, port=REST_PORT) for one in addresses]


def _server(service: str, text: object) -> Server:
    address, _, port = str(text).rpartition(":")
    return Server(service=service, address=address.strip("[]"), port=int(port))


def ask[S, T](servers: Collection[S], question: Callable[[S], T]) -> dict[S, T]:
    """Return each server's answer. All are asked at once."""
    with ThreadPoolExecutor() as pool:
        return dict(zip(servers, pool.map(question, servers), strict=True))


def listens(server: Server) -> bool:
    return accepts((server.address, server.port), TIMEOUT_S)


@contextlib.contextmanager
def connect(server: Server, folder: Path) -> Generator[ssl.SSLSocket]:
    """Connect with the folder's certificates. Raises OSError, and for TLS its subclass SSLError."""
    tls = new_context()
    # With TLS 1.3, a server rejects a client's certificate only after the handshake.
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    ca, pem = (folder / CA, folder / HOST_PEM) if server.service == AGENT else dcs_files(folder)
    tls.load_verify_locations(ca)
    tls.load_cert_chain(pem, password="")
    with (
        socket.create_connection((server.address, server.port), TIMEOUT_S) as plain,
        tls.wrap_socket(plain, server_hostname=server.address) as link,
    ):
        yield link


def request(
    server: Server, folder: Path, path: str, body: object = None, timeout: float = TIMEOUT_S
) -> dict[str, Any] | None:
    """Return the server's document; with a `body`, the request is a POST. Return None only if no
    connection is accepted, as by an etcd that waits for its majority. Raises Unavailable."""
    client = http.client.HTTPConnection(server.address, server.port)
    link = None
    try:
        with connect(server, folder) as link:
            link.settimeout(timeout)
            client.sock = link
            text = None if body is None else json.dumps(body)
            client.request("POST" if text else "GET", path, text)
            return json.load(client.getresponse())
    except (OSError, ValueError, http.client.HTTPException) as error:
        is_silent = isinstance(error, TimeoutError) or getattr(error, "errno", 0) in _NOBODY_THERE
        if link is None and is_silent:
            return None
        remedy = f"See its log, check the certificates in {folder}, and repeat this command"
        raise Unavailable(str(server), f"the request {path} failed: {error}. {remedy}") from None


def _poll(server: Server, folder: Path, path: str) -> dict[str, Any]:
    """Return the server's document. An empty one does not prove that the server is down."""
    with contextlib.suppress(Unavailable):
        return request(server, folder, path) or {}
    return {}


def agent_status(server: Server, folder: Path) -> Status | None:
    """Return the agent's status; None if the agent gives none that this release can read."""
    with contextlib.suppress(Refused):
        return read_status(_poll(server, folder, "/pgregent/status"))
    return None


def is_primary(server: Server, folder: Path) -> bool:
    """Return whether the agent's PostgreSQL serves clients as the primary."""
    client = http.client.HTTPConnection(server.address, server.port)
    with contextlib.suppress(OSError, http.client.HTTPException), connect(server, folder) as link:
        client.sock = link
        client.request("GET", "/primary")
        return client.getresponse().status == http.HTTPStatus.OK
    return False


def dcs_role(server: Server, folder: Path) -> str:
    """Return ZooKeeper's mode, or "member" for etcd; empty unless the server has a majority."""
    if server.service == ETCD:
        return "member" if _poll(server, folder, "/health").get("health") == "true" else ""
    answer = b""
    with contextlib.suppress(OSError), connect(server, folder) as link:
        link.sendall(b"srvr")
        while chunk := link.recv(4096):
            answer += chunk
    mode = re.search(rb"(?m)^Mode: (leader|follower|standalone)", answer)
    return mode[1].decode() if mode else ""


def serving(servers: Collection[Server], folder: Path) -> list[Server]:
    """Return the DCS servers that have a majority. Raises Unavailable if they form two clusters."""
    roles = ask(servers, lambda server: dcs_role(server, folder))
    clusters: dict[str, list[str]] = {}
    for server, role in roles.items():
        if role == "member":
            answer = request(server, folder, "/v3/cluster/member/list", {})
            if answer and "header" in answer:
                name = f"cluster ID {int(answer['header']['cluster_id']):x}"
                clusters.setdefault(name, []).append(server.address)
        elif role in ("leader", "standalone"):
            clusters[f"leader {len(clusters) + 1}"] = [server.address]
    if len(clusters) > 1:
        found = "; ".join(f"{name} on {', '.join(hosts)}" for name, hosts in clusters.items())
        raise Unavailable(
            "dcs",
            f"its servers form separate clusters ({found}). Keep the cluster of the last `dcs "
            "rebuild`: stop all other servers, then run `pgregent dcs rejoin` on their hosts",
        )
    return [server for server, role in roles.items() if role]


def wait_serving(own: Server, others: Collection[Server], folder: Path) -> None:
    """Raise Unavailable unless this host's DCS server gets a majority, in the others' cluster."""
    if not any(dcs_role(own, folder) for _ in attempts(_START_S, every=0.3)):
        unit = SERVICES[own.service].unit
        why = f"it does not serve; see `journalctl -u {unit}` and the hosts' firewalls"
        raise Unavailable(unit, f"{why}, then repeat this command")
    serving([own, *others], folder)


def describe_dcs(servers: Collection[Server], folder: Path) -> str:
    """Say which servers are part of the DCS now. Raises Unavailable like `serving`."""
    found = serving(servers, folder)
    if not found:
        return "No DCS server reports a majority yet."
    missing = ", ".join(server.address for server in servers if server not in found)
    rest = f"; missing: {missing}" if missing else ""
    return f"The DCS has {len(found)} of its {len(servers)} servers{rest}."


def check_one_ensemble(others: list[Server], folder: Path) -> None:
    """Raise Refused if a ZooKeeper server that starts now could form a second DCS."""
    running = [one for one in others if one.service == ZOOKEEPER and listens(one)]
    alone = [one for one in running if dcs_role(one, folder) == "standalone"]
    if alone and len(running) > 1:
        raise Refused(
            f"{alone[0]} was rebuilt and runs alone, so this server and the one that waits for it "
            f"would form a second DCS: first run `pgregent dcs rejoin` on {alone[0].address}"
        )
