"""Options for connecting to ZooKeeper, validated as far as possible without a connection."""

import importlib.util
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import reduce
from typing import Any

from kazoo.security import ACL, Id, Permissions  # pyright: ignore[reportMissingTypeStubs]

from pgregent.common.adapters.dcs.zookeeper.sasl import Login
from pgregent.core.errors import Refused

SCHEMES = ("world", "auth", "digest", "ip", "sasl", "x509")


@dataclass(frozen=True, slots=True)
class ZookeeperOptions:
    """Patroni's section `zookeeper`.

    hosts: every server as host:port. set_acls: principal -> permissions on new znodes, by kazoo's
    names; as in Patroni the scheme is x509, unless the principal names one ("digest:user:hash").
    auth_data: scheme -> credential ("user:password" for "digest", and for "sasl", which uses
    DIGEST-MD5).
    """

    hosts: tuple[str, ...]
    tls: ssl.SSLContext | None = None
    set_acls: Mapping[str, tuple[str, ...]] = frozendict()
    auth_data: Mapping[str, str] = field(default=frozendict(), repr=False)


def acl(options: ZookeeperOptions) -> list[Any] | None:
    """Return the ACL for new znodes; None: open to everybody."""
    entries: list[Any] = []
    for principal, permissions in options.set_acls.items():
        bits = reduce(int.__or__, (int(getattr(Permissions, name)) for name in permissions))
        scheme, colon, rest = principal.partition(":")
        if not colon or scheme not in SCHEMES:
            scheme = "x509"
            rest = principal
        entries.append(ACL(bits, Id(scheme, rest)))
    return entries or None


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
            "pip install pgregent[zookeeper]",
            "missing_package",
        )
    importlib.import_module("puresasl.client")  # Now, because each login runs on the agent's loop.
    return Login(user=user, password=password)
