"""Options for connecting to Consul."""

import ssl
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.adapters.dcs.tls import client_context


@dataclass(frozen=True, slots=True)
class ConsulOptions:
    """Patroni's section `consul`, with the Consul agent's address as "http://host:port"."""

    url: str
    token: str | None = field(repr=False)
    verify: bool
    cacert: Path | None
    cert: Path | None
    key: Path | None
    dc: str | None
    checks: tuple[str, ...]
    register_service: bool
    service_tags: tuple[str, ...]
    service_check_interval: str
    service_check_tls_server_name: str | None


def tls_context(options: ConsulOptions) -> ssl.SSLContext | None:
    """Return a TLS context that reloads changed files; None for plain HTTP. Raises Refused."""
    if not options.url.startswith("https:"):
        return None
    return client_context(
        "consul", options.cacert, options.cert, options.key, verify=options.verify
    )
