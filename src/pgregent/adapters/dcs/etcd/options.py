"""Options for connecting to etcd, validated as far as possible without a connection."""

import ssl
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.adapters.dcs.address import addresses
from pgregent.adapters.dcs.tls import client_context
from pgregent.core.errors import Refused

PORT = 2379


@dataclass(frozen=True, slots=True)
class EtcdOptions:
    """Patroni's section `etcd3`.

    hosts: every member, as "host:port", "host" (port 2379) or "[IPv6]:port"; there is no discovery.
    protocol: "http" or "https". cacert: the system's CAs if None; server certificates and host
    names are always verified. username and password: both or neither.
    """

    hosts: tuple[str, ...]
    protocol: str = "http"
    username: str | None = None
    password: str | None = field(default=None, repr=False)
    cacert: Path | None = None
    cert: Path | None = None
    key: Path | None = None


@dataclass(frozen=True, slots=True)
class Login:
    """A user in etcd, with the password."""

    username: str
    password: str = field(repr=False)


def urls(options: EtcdOptions) -> tuple[str, ...]:
    """Return the URL of each member, without a slash at the end. Raises Refused."""
    if options.protocol not in ("http", "https"):
        raise Refused(f"etcd3.protocol: found {options.protocol!r}, expected http or https")
    hosts = addresses("etcd3.hosts", options.hosts, PORT, "etcd1")
    return tuple(f"{options.protocol}://{host}" for host in hosts)


def login(options: EtcdOptions) -> Login | None:
    """Return the user, if there is one. Raises Refused."""
    if not options.username and not options.password:
        return None
    if not options.username or not options.password:
        raise Refused("etcd3: found only one of username and password, expected both or neither")
    return Login(options.username, options.password)


def tls(options: EtcdOptions) -> ssl.SSLContext | None:
    """Return a TLS context that reloads changed files; None for plain HTTP. Raises Refused."""
    if options.protocol != "https":
        return None
    return client_context("etcd3", options.cacert, options.cert, options.key)
