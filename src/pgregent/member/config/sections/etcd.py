"""The section `etcd3`."""

from typing import Annotated, Self
from urllib.parse import SplitResult, unquote, urlsplit

from pydantic import Field, model_validator

from pgregent.member.config.sections.base import (
    AbsolutePath,
    Flag,
    Secret,
    Section,
    Text,
    config_error,
)
from pgregent.member.config.types import (
    ETCD_HOST,
    ETCD_HOSTS,
    ETCD_PORT,
    HostPort,
    choice,
    split_url,
)

_TLS_ONLY = ("cacert", "cert", "key")
_URL = "a URL, as in `https://etcd1:2379`"


class Etcd3(Section):
    """The DCS is an etcd cluster, through its v3 API."""

    hosts: Annotated[tuple[HostPort, ...], ETCD_HOSTS] = Field(
        default=(),
        description="etcd's members: a list, or `host1:2379,host2:2379`; default port: 2379",
    )
    host: Annotated[HostPort, ETCD_HOST] | None = Field(
        default=None, description="a single member, instead of hosts"
    )
    url: Secret | None = Field(
        default=None,
        description="a single member as `https://user:password@host:port`, instead of hosts, "
        "protocol, username and password",
    )
    use_proxies: Flag = Field(
        default=False,
        description="use only the given addresses, and do not [learn etcd's other "
        "servers](configuration.md#etcds-servers)",
    )
    protocol: Annotated[str, choice("http", "https")] = Field(
        default="http", description="`https`: connect with TLS"
    )
    username: Text | None = Field(default=None, description="the etcd user name")
    password: Secret | None = Field(default=None, description="the user's password")
    cacert: AbsolutePath | None = Field(
        default=None, description="the CA file used to verify etcd; default: the system's CAs"
    )
    cert: AbsolutePath | None = Field(default=None, description="the client certificate file")
    key: AbsolutePath | None = Field(
        default=None, description="the private key file, if cert does not contain the key"
    )
    compact: Flag = Field(
        default=True,
        description="[compact etcd's history](troubleshooting.md#the-dcs-refuses-writes) when it "
        "nears its quota; this affects all users of etcd",
    )

    @property
    def _url(self) -> SplitResult | None:
        return None if self.url is None else urlsplit(self.url.get_secret_value())

    @property
    def members(self) -> tuple[HostPort, ...]:
        if parts := self._url:
            return (HostPort(parts.hostname or "", parts.port or ETCD_PORT),)
        return self.hosts if self.host is None else (self.host,)

    @property
    def scheme(self) -> str:
        return self._url.scheme if self._url else self.protocol

    @property
    def login(self) -> tuple[str, str] | None:
        """The user and the password, if there is one."""
        if (parts := self._url) and "@" in parts.netloc:
            return unquote(parts.username or ""), unquote(parts.password or "")
        if self.username is None or self.password is None:
            return None
        return self.username, self.password.get_secret_value()

    @property
    def connect_string(self) -> str:
        """The members as "http://host:port,http://host:port"."""
        return ",".join(f"{self.scheme}://{member}" for member in self.members)

    @model_validator(mode="after")
    def _check_consistency(self) -> Self:
        if not self.hosts and self.host is None and self.url is None:
            raise config_error("hosts", "etcd's members, as in `[etcd1:2379, etcd2:2379]`")
        if self.url is not None and not _is_usable(self.url.get_secret_value()):
            raise config_error("url", _URL)
        in_url = self.url is not None and "@" in self.url.get_secret_value()
        for name in ("username", "password"):
            if in_url and getattr(self, name) is not None:
                raise config_error(
                    name, "only one user name and password, but url also contains them"
                )
        if (self.username is None) != (self.password is None):
            absent = "username" if self.username is None else "password"
            raise config_error(absent, "username and password together")
        for name in _TLS_ONLY:
            if getattr(self, name) is not None and self.scheme != "https":
                raise config_error(name, f"`protocol: https` as well, or no {name}")
        if self.key is not None and self.cert is None:
            raise config_error("cert", "the certificate that key belongs to")
        return self


def _is_usable(url: str) -> bool:
    if (parts := split_url(url)) is None:
        return False
    has_login = "@" not in url or bool(parts.username and parts.password)
    is_plain = parts.path in ("", "/") and not parts.query and not parts.fragment
    return parts.scheme in ("http", "https") and is_plain and has_login
