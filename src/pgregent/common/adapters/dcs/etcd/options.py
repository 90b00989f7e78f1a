"""Options for connecting to etcd."""

import ssl
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class EtcdOptions:
    """Patroni's section `etcd3`. `hosts` has the given servers as host:port. `login` is a user
    and its password."""

    hosts: tuple[str, ...]
    tls: ssl.SSLContext | None = None
    login: tuple[str, str] | None = field(default=None, repr=False)
    use_proxies: bool = False

    @property
    def scheme(self) -> str:
        return "https" if self.tls else "http"

    @property
    def may_learn(self) -> bool:
        """Whether other addresses than the given ones may be used. Without TLS, a password goes
        only where the operator has sent it: that may be a tunnel, or this host."""
        return not self.use_proxies and (self.tls is not None or self.login is None)

    @property
    def urls(self) -> tuple[str, ...]:
        """The URL of each given server, without a slash at the end."""
        return tuple(f"{self.scheme}://{host}" for host in self.hosts)
