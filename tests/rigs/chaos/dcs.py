"""Describes each DCS of a chaos cluster: how to start its servers, and how to find their leader."""

import json
import socket
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.security import make_acl

from tests.rigs import conda
from tests.rigs.dcs.zookeeper_servers import JAR, JARS, JAVA_OPTIONS, MAIN

_ZOOKEEPER_PORT, ETCD_PORT, _CONSUL_PORT, _KUBERNETES_PORT = 2181, 2379, 8500, 6443
_ANSWER_S = 0.5


def _zookeeper(folder: Path, number: int, addresses: Sequence[str]) -> list[str]:
    (folder / "data").mkdir(parents=True)
    lines: dict[str, object] = {
        "tickTime": 500,
        "initLimit": 20,
        "syncLimit": 6,
        "maxSessionTimeout": 60000,
        "dataDir": folder / "data",
        "4lw.commands.whitelist": "srvr",
        "maxClientCnxns": 0,
        "clientPort": _ZOOKEEPER_PORT,
        "clientPortAddress": addresses[number],
    }
    if len(addresses) > 1:
        (folder / "data" / "myid").write_text(f"{number + 1}\n")
        lines |= {f"server.{i}": f"{a}:2888:3888" for i, a in enumerate(addresses, 1)}
    (folder / "zoo.cfg").write_text("".join(f"{k}={v}\n" for k, v in lines.items()))
    class_path = f"{JAR}:{JARS}/netty-codec.jar:{JARS}/netty-resolver.jar"
    return ["java", *JAVA_OPTIONS, "-cp", class_path, MAIN, str(folder / "zoo.cfg")]


def _zookeeper_leads(address: str) -> bool:
    with (
        suppress(OSError),
        socket.create_connection((address, _ZOOKEEPER_PORT), _ANSWER_S) as sock,
    ):
        sock.sendall(b"srvr")
        answer = b""
        while chunk := sock.recv(4096):
            answer += chunk
        return b"\nMode: leader" in answer or b"\nMode: standalone" in answer
    return False


def _zookeeper_refuses(address: str, base: str, refuses: bool) -> None:
    client = KazooClient(f"{address}:{_ZOOKEEPER_PORT}")
    client.start(timeout=10)
    try:
        acl = make_acl("world", "anyone", read=True, admin=True, all=not refuses)
        members = [f"{base}/members/{name}" for name in client.get_children(f"{base}/members")]
        for path in (f"{base}/register", f"{base}/members", *members):
            client.set_acls(path, [acl])
    finally:
        client.stop()
        client.close()


def _etcd_refuses(address: str, base: str, refuses: bool) -> None:
    connection = HTTPConnection(address, ETCD_PORT, timeout=10)
    try:
        action = "ACTIVATE" if refuses else "DEACTIVATE"
        body = json.dumps({"action": action, "alarm": "NOSPACE", "memberID": "1"})
        connection.request("POST", "/v3/maintenance/alarm", body)
        answer = connection.getresponse()
        assert answer.status == 200, answer.read()
    finally:
        connection.close()


def _etcd(folder: Path, number: int, addresses: Sequence[str]) -> list[str]:
    peers = [f"http://{address}:2380" for address in addresses]
    client = f"http://{addresses[number]}:{ETCD_PORT}"
    options = {
        "name": number,
        "data-dir": folder,
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peers[number],
        "initial-advertise-peer-urls": peers[number],
        "initial-cluster": ",".join(f"{i}={peer}" for i, peer in enumerate(peers)),
        # The default since etcd 3.5: a member that was cut off does not depose the leader.
        "pre-vote": "true",
        "logger": "zap",
        "auto-compaction-retention": "10m",
    }
    return ["etcd", *(f"--{k}={v}" for k, v in options.items())]


def _etcd_leads(address: str) -> bool:
    connection = HTTPConnection(address, ETCD_PORT, timeout=_ANSWER_S)
    try:
        connection.request("POST", "/v3/maintenance/status", b"{}")
        status = json.loads(connection.getresponse().read())
        return "leader" in status and status["leader"] == status["header"]["member_id"]
    except OSError, HTTPException:
        return False
    finally:
        connection.close()


def _consul(folder: Path, number: int, addresses: Sequence[str]) -> list[str]:
    config = {
        "node_name": folder.name,
        "server": True,
        "bootstrap_expect": len(addresses),
        "retry_join": addresses,
        "retry_interval": "200ms",
        "data_dir": str(folder / "data"),
        "bind_addr": addresses[number],
        "client_addr": addresses[number],
        "disable_update_check": True,
        "performance": {"raft_multiplier": 1},
        "autopilot": {"cleanup_dead_servers": False},
    }
    folder.mkdir()
    (file := folder / "consul.json").write_text(json.dumps(config))
    return [str(conda.bin_dir(conda.CONSUL) / "consul"), "agent", "-config-file", str(file)]


def _consul_leads(address: str) -> bool:
    connection = HTTPConnection(address, _CONSUL_PORT, timeout=_ANSWER_S)
    try:
        connection.request("GET", "/v1/status/leader")
        return connection.getresponse().read().startswith(f'"{address}:'.encode())
    except OSError, HTTPException:
        return False
    finally:
        connection.close()


def _kubernetes(folder: Path, number: int, addresses: Sequence[str]) -> list[str]:
    """Return the command of one API server, which also starts its etcd."""
    (address,) = addresses
    folder.mkdir()
    (folder / "token").write_text("chaos")
    (folder / "tokens.csv").write_text("chaos,admin,admin,system:masters\n")
    for command in (
        "ecparam -name prime256v1 -genkey -noout -out tls.key",
        f"req -x509 -key tls.key -subj /CN=api -addext subjectAltName=IP:{address} -out tls.crt",
    ):
        subprocess.run(["openssl", *command.split()], cwd=folder, check=True)
    options = {
        "etcd-servers": f"http://{address}:{ETCD_PORT}",
        "advertise-address": address,
        "tls-cert-file": folder / "tls.crt",
        "token-auth-file": folder / "tokens.csv",
        "service-account-issuer": "https://kubernetes.default.svc",
        "service-cluster-ip-range": "10.96.0.0/24",
    }
    keys = ("tls-private-key", "service-account-key", "service-account-signing-key")
    options |= {f"{name}-file": folder / "tls.key" for name in keys}
    server = conda.bin_dir(conda.KUBERNETES) / "kube-apiserver"
    etcd = " ".join(_etcd(folder / "etcd", number, addresses))
    script = f'{etcd} & exec "$@"'
    return ["sh", "-c", script, "sh", str(server), *(f"--{k}={v}" for k, v in options.items())]


def _kubernetes_section(addresses: Sequence[str], _: int, base: Path) -> Mapping[str, object]:
    files = {"token_file": str(base / "dcs1" / "token"), "cacert": str(base / "dcs1" / "tls.crt")}
    url = f"https://{addresses[0]}:{_KUBERNETES_PORT}"
    return {"kubernetes": {"namespace": "default", "url": url, **files}}


@dataclass(frozen=True, slots=True)
class Dcs:
    """The functions and limits with which a chaos cluster runs one kind of DCS."""

    section: Callable[[Sequence[str], int, Path], Mapping[str, object]]
    """Returns the DCS section of a member's configuration, given the servers' addresses, the
    member's number, and the parent of the servers' folders."""
    command: Callable[[Path, int, Sequence[str]], list[str]]
    """Returns a server's command, given its folder, its index in the addresses, and the addresses
    of all servers. The folder is for the server's files, and does not exist yet."""
    leads: Callable[[str], bool]
    """Returns whether the server at an address is the leader, or standalone. It has 0.5 s to
    answer."""
    refuses: Callable[[str, str, bool], None] | None
    """Makes the DCS refuse writes (True) or accept them again (False), given a server's address and
    the path of the keys. It is None if the rig cannot do that with this DCS."""
    sizes: tuple[int, ...] = (1, 3)
    start_s: float = 0.0
    """The seconds that its servers need beyond etcd's to start or to elect a leader."""


DCS = {
    "zookeeper": Dcs(
        lambda servers, *_: {"zookeeper": {"hosts": [f"{s}:{_ZOOKEEPER_PORT}" for s in servers]}},
        _zookeeper,
        _zookeeper_leads,
        _zookeeper_refuses,
    ),
    "etcd": Dcs(
        lambda servers, *_: {"etcd3": {"hosts": [f"{s}:{ETCD_PORT}" for s in servers]}},
        _etcd,
        _etcd_leads,
        _etcd_refuses,
    ),
    # A member has one Consul agent. Here that is one of the servers.
    "consul": Dcs(
        lambda servers, number, _: {"consul": {"host": servers[number % len(servers)]}},
        _consul,
        _consul_leads,
        None,
        start_s=4.0,
    ),
    "kubernetes": Dcs(
        _kubernetes_section, _kubernetes, _etcd_leads, _etcd_refuses, sizes=(1,), start_s=10.0
    ),
}
