"""Options for connecting to etcd."""

import ssl
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class EtcdOptions:
    """Patroni's section `etcd3`. `hosts` has every member as host:port; there is no discovery.
    `login` is a user and its password."""

    hosts: tuple[str, ...]
    tls: ssl.SSLContext | None = None
    login: tuple[str, str] | None = field(default=None, repr=False)

    @property
    def urls(self) -> tuple[str, ...]:
        """The URL of each member, without a slash at the end."""
        return tuple(f"{'https' if self.tls else 'http'}://{host}" for host in self.hosts)
