"""The section `consul`."""

import re
from typing import Annotated, Self

from pydantic import BeforeValidator, Field, model_validator

from pgregent.member.config.sections.base import (
    AbsolutePath,
    Flag,
    Name,
    Secret,
    Section,
    Text,
    config_error,
)
from pgregent.member.config.types import (
    CONSUL_HOST,
    CONSUL_PORT,
    LINES,
    HostPort,
    choice,
    integer,
    matching,
    split_url,
)
from pgregent.member.config.yaml_document import NO_EFFECT


def _split(value: object) -> object:
    """Accept Patroni's `a,b` and `'a','b'` of environment variables."""
    if isinstance(value, str):
        return [word.strip().strip("'\"") for word in value.split(",")]
    return value


def _url(value: object) -> str:
    """Return the URL without its path, which Patroni ignores too."""
    parts = split_url(value)
    if parts is None or parts.scheme not in ("http", "https") or "@" in parts.netloc:
        raise ValueError("a URL without a user, as in `https://127.0.0.1:8501`")
    return f"{parts.scheme}://{HostPort(str(parts.hostname), parts.port or CONSUL_PORT)}"


_Words = Annotated[tuple[str, ...], LINES, BeforeValidator(_split)]
_Interval = Annotated[str, matching(r"(?=.*[1-9])(\d+(\.\d+)?(ms|s|m|h))+", "a time, as in `5s`")]


class Consul(Section):
    """The DCS is Consul, through the Consul agent of this host."""

    host: Annotated[HostPort, CONSUL_HOST] = Field(
        default=HostPort("127.0.0.1", CONSUL_PORT), description="the Consul agent of this host"
    )
    port: Annotated[int, integer(1, 65535)] | None = Field(
        default=None, description="overrides the port in host"
    )
    scheme: Annotated[str, choice("http", "https")] = Field(
        default="http", description="`https`: connect with TLS"
    )
    url: Annotated[str, BeforeValidator(_url)] | None = Field(
        default=None, description="`https://host:port`, instead of host, port and scheme"
    )
    token: Secret | None = Field(default=None, description="the ACL token")
    verify: Flag = Field(default=True, description="verify Consul's TLS certificate and host name")
    cacert: AbsolutePath | None = Field(
        default=None, description="the CA file used to verify Consul; default: the system's CAs"
    )
    cert: AbsolutePath | None = Field(default=None, description="the client certificate file")
    key: AbsolutePath | None = Field(
        default=None, description="the private key file, if cert does not contain the key"
    )
    dc: Name | None = Field(
        default=None,
        description="the datacenter that stores the keys, the same for all members; default: that "
        "of the Consul agent",
    )
    consistency: Annotated[str, choice("default", "consistent", "stale")] = Field(
        default="consistent",
        description=f"{NO_EFFECT}: reads are always consistent, because they renew the primary's "
        "lease",
    )
    checks: _Words = Field(
        default=(), description="health checks whose failure removes this member's Patroni keys"
    )
    register_service: Flag = Field(
        default=False, description="register a service named after `scope`, tagged with the role"
    )
    service_tags: _Words = Field(default=(), description="further tags of the service")
    service_check_interval: _Interval = Field(
        default="5s", description="how often Consul checks the member's role"
    )
    service_check_tls_server_name: Text | None = Field(
        default=None,
        description="the name that Consul's role check expects in the REST API's certificate; "
        "Consul 1.7 rejects this key",
    )

    @property
    def connect_string(self) -> str:
        """The Consul agent as "http://host:port"."""
        return (
            self.url or f"{self.scheme}://{HostPort(self.host.host, self.port or self.host.port)}"
        )

    @property
    def uses_tls(self) -> bool:
        return self.connect_string.startswith("https:")

    @model_validator(mode="after")
    def _check_consistency(self) -> Self:
        for name in ("cacert", "cert", "key"):
            if getattr(self, name) is not None and not self.uses_tls:
                raise config_error(name, f"`scheme: https` as well, or no {name}")
        if self.key is not None and self.cert is None:
            raise config_error("cert", "the certificate that key belongs to")
        if self.token is not None and not re.fullmatch("[!-~]+", self.token.get_secret_value()):
            raise config_error("token", "the token's SecretID, without spaces")
        return self
