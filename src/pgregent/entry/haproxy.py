"""Generates haproxy.cfg: how clients are routed and held, and how members are checked.

HAProxy sends its health checks to one of its own frontends. The frontend answers from
`WATCH_TABLE`, which `pgregent haproxy watch` fills; without an entry it asks the member's agent.
Entries expire after `WATCH_EXPIRES_S`, so a watcher that has stopped has no influence.
"""

import math
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.adapters.dns import is_address
from pgregent.core.errors import Refused
from pgregent.entry.connections import keepalive_count

PRIMARY = "primary"
REPLICA = "replica"
"""The listeners; each server in them is checked under /LISTENER/NAME."""
WATCH_TABLE = "watch"
WATCH_EXPIRES_S = 2.0
CONNECT_MS = 80
"""Also the interval between two attempts of a held client, and so its extra delay."""
HOLD_S_MAX = 600.0
CLIENTS_MAX = 1000
_SOCKET_PATH_BYTES_MAX = 97  # HAProxy appends to it while it binds
_ALWAYS_THERE = ("*", "127.0.0.1")
_ADDRESS = re.compile(r"[A-Za-z0-9_.:*-]+")


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """A member: where its PostgreSQL and its agent's REST API are reached."""

    name: str
    host: str
    port: int
    api_host: str
    api_port: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """What to listen on, and how long a client is held (`hold`, 0 to 600 s)."""

    port: int = 5432
    ro_port: int = 5433
    listen: tuple[str, ...] = ()
    """The IP addresses for clients, which the host need not have yet; empty for all."""
    stats_ports: tuple[int, ...] = (7000,)
    stats_listen: str = "127.0.0.1"
    """The IP address of the statistics, which have no login; `*` for all."""
    check_port: int = 7001
    """On 127.0.0.1: the port that HAProxy sends its own checks to."""
    socket: str = "/run/haproxy/admin.sock"
    """The runtime API: an absolute path, or host:port."""
    hold: float = 15.0
    ipv6: bool = False
    """Accept clients over IPv6, too; HAProxy does not start with this on a kernel without IPv6."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tls:
    """How to connect to agents that use TLS. `ca_file` verifies their certificates (None: no
    verification); `crt` is HAProxy's optional client certificate. HAProxy verifies host names, not
    IP addresses."""

    ca_file: str | None
    crt: str | None = None


def render(nodes: Iterable[Node], entry: Entry, tls: Tls | None = None) -> str:
    """Return the text of haproxy.cfg. Raises Refused if HAProxy would not start with it."""
    nodes = tuple(nodes)
    _check(nodes, entry)
    sections = [
        _global(entry, tls),
        _defaults(entry),
        _stats(entry),
        _listener(PRIMARY, entry.port, entry),
        *(_server(node, entry) for node in nodes),
        _HOLDER,
        _listener(REPLICA, entry.ro_port, entry),
        *(_server(node, entry) for node in nodes),
        *(_fallback(node) for node in nodes),
        _HOLDER,
        _checks(entry),
        *(_agent(node, tls) for node in nodes),
        _TABLE,
    ]
    return "".join(sections)


def bind_lines(addresses: Iterable[str], port: int) -> str:
    """Return the lines that listen on these addresses. On Linux, `transparent` needs no privilege
    to bind an address that arrives later."""
    return "".join(
        f"    bind {_joined(one, port)}{' transparent' * (one not in _ALWAYS_THERE)}\n"
        for one in addresses
    )


def with_pooler(text: str, address: str, port: int) -> str:
    """Add to haproxy.cfg that it listens at `address` for this host's PgBouncer."""
    text = text.replace(_maxconn(listeners=2), _maxconn(listeners=3), 1)
    section = f"""\
listen pooler from tcp
    # PgBouncer itself cannot listen on an address that arrives after its start.
{bind_lines([address], port)}\
    maxconn {CLIENTS_MAX}
    timeout connect 1s
    server pgbouncer 127.0.0.1:{port}

"""
    return text.replace("frontend checks ", f"{section}frontend checks ", 1)


def _maxconn(*, listeners: int) -> str:
    """Return the global limit, which leaves room for health checks when all listeners are full."""
    return f"    maxconn {listeners * CLIENTS_MAX + 500}\n"


def key_file_of(crt: Path) -> Path:
    """Return where HAProxy expects a private key that is not in the certificate file."""
    return crt.with_suffix(".key") if crt.suffix == ".crt" else crt.with_name(f"{crt.name}.key")


def socket_address(socket: str, option: str = "--socket") -> tuple[str, int] | str:
    """Parse the runtime API's address into (host, port) or a path. Raises Refused."""
    if socket.startswith("/"):
        if len(socket.encode()) > _SOCKET_PATH_BYTES_MAX or re.search(r"\s|[\"'\\#$]", socket):
            raise Refused(
                f"{option}: found {socket!r}, expected at most {_SOCKET_PATH_BYTES_MAX} bytes "
                "without spaces and quotes"
            )
        return socket
    host, _, port = socket.rpartition(":")
    if not _ADDRESS.fullmatch(host) or not port.isdecimal() or not 1 <= int(port) <= 65535:
        raise Refused(f"{option}: found {socket!r}, expected an absolute path or host:port")
    return host, int(port)


def _check(nodes: tuple[Node, ...], entry: Entry) -> None:
    if not nodes:
        raise Refused("no members given: name each agent's YAML file")
    if not 0 <= entry.hold <= HOLD_S_MAX:
        raise Refused(f"--hold: found {entry.hold:g}, expected 0 to {HOLD_S_MAX:g} seconds")
    ports = {"--port": entry.port, "--ro-port": entry.ro_port, "--check-port": entry.check_port}
    ports |= {f"--stats-port {port}": port for port in entry.stats_ports}
    used: dict[int, str] = {}
    for option, port in ports.items():
        if port in used:
            raise Refused(f"{option}: port {port} is already used by {used[port]}: choose another")
        used[port] = option
    socket_address(entry.socket)
    listening = (
        *(("--listen", one) for one in entry.listen),
        ("--stats-listen", entry.stats_listen),
    )
    for option, address in listening:
        if address != "*" and not is_address(address):
            raise Refused(f"{option}: found {address!r}, expected an IP address or *")
    for node in nodes:
        for host in (node.host, node.api_host):
            if not _ADDRESS.fullmatch(host) or "*" in host:
                raise Refused(f"{node.name}: found the address {host!r}, expected one host")


def _global(entry: Entry, tls: Tls | None) -> str:
    match socket_address(entry.socket):
        case str(path):
            socket = f"{path} mode 660 level admin"
        case (host, port):
            socket = f"{host}:{port} level admin"
    has_crt_suffix = tls is not None and tls.crt is not None and tls.crt.endswith(".crt")
    key = "    ssl-load-extra-del-ext\n" * has_crt_suffix
    return f"""\
# Written by `pgregent haproxy config`.
global
{_maxconn(listeners=2)}\
    stats socket {socket}
    stats timeout 30s
{key}
resolvers names
    # A member that was restarted may have a new address.
    parse-resolv-conf
    accepted_payload_size 8192
    timeout resolve 1s
    timeout retry 500ms
    # Keep the last address of a name that no longer resolves: health checks detect a wrong one.
    hold nx 20d
    hold other 20d
    hold refused 20d
    hold timeout 20d
    hold valid 1s

"""


def _defaults(entry: Entry) -> str:
    return f"""\
defaults tcp
    mode tcp
    timeout connect {CONNECT_MS}ms
    timeout client 30m
    timeout server 30m
    # Do not close idle sessions: TCP keepalives detect dead peers.
    timeout tunnel 20d
    timeout client-fin 30s
    timeout check 1s
    option clitcpka
    clitcpka-idle 10s
    clitcpka-intvl 5s
    clitcpka-cnt 3
    option srvtcpka
    srvtcpka-idle 10s
    srvtcpka-intvl 5s
    # Sessions wait for a frozen host for as long as new connections are held.
    srvtcpka-cnt {keepalive_count(entry.hold)}

defaults http
    mode http
    timeout connect 500ms
    timeout client 30s
    timeout server 900ms
    timeout check 1s
    retries 0

defaults agent from http
    option httpchk OPTIONS /liveness
    http-check expect rstatus .
    http-request set-path /%[path,field(2,/)]
    http-response set-var(txn.answered) bool(true)
    # Sessions survive a restart of the agent; they are closed if it does not respond for 3 s.
    http-after-response set-status 404 unless {{ var(txn.answered) -m bool }} || {{ nbsrv lt 1 }}

"""


_HOLDER = """\
    # Refuses every connection: while no other server is up, this keeps clients waiting in retries.
    server :hold 127.0.0.1:1 backup

"""
# All sessions of one client host go to one standby: a cancel request comes on a connection of its
# own, and only the server that runs the query can act on it. The hash chooses the standby for a
# host's first sessions, which may come all at once. The table keeps that choice when a standby goes
# away or comes back, which changes the hash.
_ROUTING = {
    PRIMARY: "    balance leastconn\n",
    REPLICA: """\
    # Each client host uses one standby, so that a cancel request reaches the running query.
    balance source
    hash-type consistent
    stick-table type ipv6 size 100k expire 20d
    stick on src
""",
}
_TABLE = f"""
backend {WATCH_TABLE} from http
    stick-table type string len 128 size 1k expire {WATCH_EXPIRES_S:g}s store gpt0
"""


def _stats(entry: Entry) -> str:
    binds = "".join(bind_lines([entry.stats_listen], port) for port in entry.stats_ports)
    return f"listen stats from http\n{binds}    stats enable\n    stats uri /\n\n"


def _listener(name: str, port: int, entry: Entry) -> str:
    # At its start HAProxy considers every server up until its first check.
    startup_delay = """\
    tcp-request inspect-delay 300ms
    tcp-request content accept if { nbsrv lt 2 } || WAIT_END
""" * (name == PRIMARY)
    everywhere = f"    bind :::{port} v4v6\n" if entry.ipv6 else bind_lines(["*"], port)
    return f"""\
listen {name} from tcp
{bind_lines(entry.listen, port) or everywhere}\
    maxconn {CLIENTS_MAX}
{_ROUTING[name]}\
    # Hold a new connection for up to {entry.hold:g} s, retrying every {CONNECT_MS} ms.
    retries {math.ceil(entry.hold * 1000 / CONNECT_MS)}
    option redispatch 1
    option httpchk
    http-check send meth OPTIONS uri-lf /%[be_name]/%[srv_name]
    http-check expect status 200
    http-check disable-on-404
    default-server inter 100ms fastinter 25ms fall 2 rise 2 on-marked-down shutdown-sessions
{startup_delay}"""


def _server(node: Node, entry: Entry) -> str:
    address = _resolved(node.host, node.port)
    return f"    server {node.name} {address} check addr 127.0.0.1 port {entry.check_port}\n"


def _fallback(node: Node) -> str:
    address = _resolved(node.host, node.port)
    return (
        f"    server {node.name}:{PRIMARY} {address} track {PRIMARY}/{node.name} backup non-stick\n"
    )


def _joined(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _resolved(host: str, port: int) -> str:
    if is_address(host) or host == "localhost":  # DNS does not resolve localhost.
        return _joined(host, port)
    return f"{host}:{port} resolvers names resolve-prefer ipv4 init-addr libc,none"


def _checks(entry: Entry) -> str:
    answers = "".join(
        f"    http-request return status {code} if {{ path,table_gpt0({WATCH_TABLE}) eq {code} }}\n"
        for code in (200, 404, 503)
    )
    return f"""\
frontend checks from http
    bind 127.0.0.1:{entry.check_port}
    # 200: up. 404: no new sessions, existing ones stay. 503: down, sessions are closed.
{answers}\
    use_backend agent_%[path,field(3,/)]

"""


def _agent(node: Node, tls: Tls | None) -> str:
    address = _resolved(node.api_host, node.api_port)
    tls_options = "" if tls is None else _with_tls(tls, node.api_host)
    return f"""\
backend agent_{node.name} from agent
    server {node.name} {address} check inter 500ms fall 6 rise 1{tls_options}
"""


def _with_tls(tls: Tls, host: str) -> str:
    crt = "" if tls.crt is None else f" crt {tls.crt}"
    if tls.ca_file is None:
        return f" ssl verify none{crt}"
    name = "" if is_address(host) else f" verifyhost {host}"
    return f" ssl verify required ca-file {tls.ca_file}{name}{crt}"
