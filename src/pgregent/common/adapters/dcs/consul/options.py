"""Options for connecting to Consul."""

import ssl
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsulOptions:
    """Patroni's section `consul`, with the Consul agent's address as "http://host:port"."""

    url: str
    token: str | None = field(repr=False)
    tls: ssl.SSLContext | None
    dc: str | None
    checks: tuple[str, ...]
    register_service: bool
    service_tags: tuple[str, ...]
    service_check_interval: str
    service_check_tls_server_name: str | None
