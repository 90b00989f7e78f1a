"""Options for connecting to ZooKeeper, validated as far as possible without a connection."""

import importlib.util
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from kazoo.security import ACL, Id, Permissions  # pyright: ignore[reportMissingTypeStubs]

from pgregent.adapters.dcs.address import addresses
from pgregent.adapters.dcs.tls import client_context
from pgregent.adapters.dcs.zookeeper.sasl import Login
from pgregent.core.errors import Refused

PORT = 2181
SCHEMES = ("world", "auth", "digest", "ip", "sasl", "x509")
PERMISSIONS = ("CREATE", "READ", "WRITE", "DELETE", "ADMIN", "ALL")


@dataclass(frozen=True, slots=True)
class ZookeeperOptions:
    """Patroni's section `zookeeper`.

    hosts: "host:port", "host" (port 2181) or "[IPv6]:port". cacert: the system's CAs if None.
    verify: check the server's certificate and host name. set_acls: principal -> PERMISSIONS on new
    znodes; as in Patroni the scheme is x509, unless the principal names one ("digest:user:hash").
    auth_data: scheme -> credential ("user:password" for "digest", and for "sasl", which uses
    DIGEST-MD5). session_timeout_s: the server limits it to between 2 and 20 ticks.
    """

    hosts: tuple[str, ...]
    use_ssl: bool = False
    cacert: Path | None = None
    cert: Path | None = None
    key: Path | None = None
    key_password: str | None = field(default=None, repr=False)
    verify: bool = True
    set_acls: Mapping[str, tuple[str, ...]] = field(default_factory=dict[str, tuple[str, ...]])
    auth_data: Mapping[str, str] = field(default_factory=dict[str, str], repr=False)
    session_timeout_s: float = 10.0


def servers(options: ZookeeperOptions) -> tuple[str, ...]:
    """Return every server as host:port. Raises Refused."""
    return addresses("zookeeper.hosts", options.hosts, PORT, "zoo")


def acl(options: ZookeeperOptions) -> list[Any] | None:
    """Return the ACL for new znodes; None: open to everybody. Raises Refused."""
    entries: list[Any] = []
    for principal, permissions in options.set_acls.items():
        wanted = {permission.upper() for permission in permissions}
        if not wanted or wanted - set(PERMISSIONS):
            raise Refused(
                f"zookeeper.set_acls, {principal}: found {', '.join(permissions) or 'nothing'}, "
                f"expected some of {', '.join(PERMISSIONS)}"
            )
        scheme, colon, rest = principal.partition(":")
        if not colon or scheme not in SCHEMES:
            scheme, rest = "x509", principal
        entries.append(ACL(_bits(wanted), Id(scheme, rest)))
    return entries or None


def _bits(permissions: set[str]) -> int:
    if "ALL" in permissions:
        return Permissions.ALL
    return sum(getattr(Permissions, permission) for permission in permissions)


def auth(options: ZookeeperOptions) -> list[tuple[str, str]]:
    """Return the credentials that are sent unchanged: all except those of SASL."""
    return [(scheme, given) for scheme, given in options.auth_data.items() if scheme != "sasl"]


def login(options: ZookeeperOptions) -> Login | None:
    """Return the user for SASL, None without SASL. Raises Refused."""
    if "sasl" not in options.auth_data:
        return None
    user, _, password = options.auth_data["sasl"].partition(":")
    if not user or not password:
        raise Refused("zookeeper.auth_data: expected user:password for the scheme sasl")
    if not user.isascii():
        raise Refused(
            f"zookeeper.auth_data: found the user {user!r} for the scheme sasl, expected ASCII: "
            "rename the user in the server's JAAS file"
        )
    if importlib.util.find_spec("puresasl") is None:
        raise Refused(
            "zookeeper.auth_data: the scheme sasl needs the package pure-sasl: run "
            "pip install pgregent[zookeeper]"
        )
    return Login(user, password)


def tls(options: ZookeeperOptions) -> ssl.SSLContext | None:
    """Return a TLS context that reloads changed files; None without TLS. Raises Refused."""
    if not options.use_ssl:
        return None
    if (options.cert is None) != (options.key is None):
        raise Refused("zookeeper: found only one of cert and key, expected both or neither")
    files, password = (options.cacert, options.cert, options.key), options.key_password or ""
    return client_context("zookeeper", *files, password=password, verify=options.verify)
