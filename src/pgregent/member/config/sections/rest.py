"""The sections `restapi` (access to the agent's port) and `ctl` (connections to other agents)."""

import ipaddress
import re
from collections.abc import Mapping
from typing import Annotated, Literal, Self, cast

from pydantic import BeforeValidator, Field, model_validator

from pgregent import __version__
from pgregent.member.config.sections.base import (
    RELOADED,
    AbsolutePath,
    Flag,
    Secret,
    Section,
    Text,
    config_error,
)
from pgregent.member.config.types import choice, integer, seconds
from pgregent.member.config.yaml_document import NO_EFFECT

TIMEOUT = seconds(1, 86400)
_HOST_NAME = re.compile(r"(?!-)[A-Za-z0-9-]{1,63}(\.[A-Za-z0-9-]{1,63})*\.?")
_SERVER: Mapping[str, Mapping[str, str]] = {
    "original": {},
    "productonly": {"Server": "pgregent"},
    "minimal": {"Server": f"pgregent/{__version__}"},
}
_HEADER_NAME = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]{1,200}")


def _allowlist(value: object) -> tuple[str, ...]:
    """Parse a list, or Patroni's comma-separated string: `10.0.0.0/8,host`."""
    expected = "a list of addresses, networks and host names, as in `[127.0.0.1, 10.0.0.0/8]`"
    items = cast(object, value.split(",") if isinstance(value, str) else value)
    if not isinstance(items, list | tuple):
        raise ValueError(expected)
    return tuple(_network(item, expected) for item in cast(list[object], items))


def _network(item: object, expected: str) -> str:
    text = item.strip().strip("'\"") if isinstance(item, str) else ""
    try:
        ipaddress.ip_network(text, strict=False)
    except ValueError:
        if not _HOST_NAME.fullmatch(text) or re.fullmatch(r"[0-9.]+", text):
            raise ValueError(expected) from None
    return text


def _headers(value: object) -> Mapping[str, str]:
    expected = "a mapping of header to value, as in `X-Frame-Options: DENY`"
    if not isinstance(value, dict):
        raise ValueError(expected)
    headers = cast(dict[object, object], value).items()
    for name, text in headers:
        is_name = isinstance(name, str) and _HEADER_NAME.fullmatch(name)
        if not is_name or type(text) not in (str, int) or not str(text).isprintable():
            raise ValueError(expected)
    return {str(name): str(text) for name, text in headers}


Headers = Annotated[Mapping[str, str], BeforeValidator(_headers)]


class BasicAuth(Section):
    """A user name and its password."""

    username: Text = Field(description="the user name for HTTP basic authentication; no colon")
    password: Secret = Field(description="the password for HTTP basic authentication")

    @model_validator(mode="after")
    def _has_no_colon(self) -> Self:
        if ":" in self.username:
            raise config_error("username", "a name without a colon")
        return self


class RestSecurity(Section):
    """Authentication, TLS and access control of the agent's port."""

    authentication: Annotated[BasicAuth | None, RELOADED] = Field(
        default=None, description="the credentials required for write requests"
    )
    certfile: AbsolutePath | None = Field(
        default=None,
        description="the server certificate file; enables TLS for REST and between agents, so all "
        "members need one",
    )
    keyfile: AbsolutePath | None = Field(
        default=None, description="the private key file, if certfile does not contain the key"
    )
    keyfile_password: Secret | None = Field(default=None, description="the private key's password")
    cafile: AbsolutePath | None = Field(
        default=None,
        description="the CA file used to verify clients and other members; by default, members are "
        "verified against the system's CAs",
    )
    ciphers: Text | None = Field(
        default=None, description="the ciphers for TLS 1.2 and older, in OpenSSL's notation"
    )
    verify_client: Annotated[
        Literal["none", "optional", "required"], choice("none", "optional", "required")
    ] = Field(
        default="none",
        description="`required`: every request needs a client certificate; `optional`: only write "
        "requests do",
    )
    allowlist: Annotated[tuple[str, ...], BeforeValidator(_allowlist), RELOADED] = Field(
        default=(), description="addresses, networks and host names that may send write requests"
    )
    allowlist_include_members: Annotated[Flag, RELOADED] = Field(
        default=False, description="also allow write requests from the members' addresses"
    )
    http_extra_headers: Annotated[Headers, RELOADED] = Field(
        default={}, description="headers added to every response, as `name: value`"
    )
    https_extra_headers: Annotated[Headers, RELOADED] = Field(
        default={},
        description="headers added to every TLS response; they override http_extra_headers",
    )

    server_tokens: Annotated[
        Literal["original", "productonly", "minimal"],
        choice("original", "productonly", "minimal"),
        RELOADED,
    ] = Field(
        default="original",
        description="the Server header: `productonly` sends pgregent's name, `minimal` also its "
        "version",
    )
    handshake_timeout: Annotated[float | None, TIMEOUT] = Field(
        default=None, description="seconds that a client has for the TLS handshake; default: 10"
    )
    request_timeout: Annotated[float | None, TIMEOUT] = Field(
        default=None,
        description="seconds that a client has to send a request's headers, also on an idle "
        "connection; default: 10. It has as long to send the body, but at least 2 s, and to read "
        "the response, but at least 5 s. Long operations and streams are not limited",
    )
    request_queue_size: Annotated[int, integer(0, 4096)] = Field(
        default=5, description=f"{NO_EFFECT}: connections are served concurrently"
    )
    thread_pool_size: Annotated[int, integer(5, 2**31)] = Field(
        default=5, description=f"{NO_EFFECT}: the REST API has no thread pool"
    )

    @property
    def extra_headers(self) -> Mapping[str, str]:
        """The headers to add to every response."""
        headers = {**_SERVER[self.server_tokens], **self.http_extra_headers}
        return headers if self.certfile is None else {**headers, **self.https_extra_headers}

    @property
    def scheme(self) -> str:
        return "http" if self.certfile is None else "https"

    @model_validator(mode="after")
    def _check_tls_keys(self) -> Self:
        if self.certfile is None:
            for name in ("keyfile", "keyfile_password", "ciphers"):
                if getattr(self, name) is not None:
                    raise config_error("certfile", f"the certificate that {name} belongs to")
            if self.verify_client != "none":
                raise config_error("certfile", "a certificate, because verify_client needs TLS")
        if self.verify_client != "none" and self.cafile is None:
            raise config_error("cafile", "a CA file, which verify_client needs to verify clients")
        return self


class Ctl(Section):
    """How agents and commands connect to other agents. The defaults come from `restapi`."""

    authentication: Annotated[BasicAuth | None, RELOADED] = Field(
        default=None, description="only for patronictl: pgregent signs its requests instead"
    )
    insecure: Flag = Field(
        default=False, description="do not verify the agents' TLS certificates and host names"
    )
    cacert: AbsolutePath | None = Field(
        default=None, description="the CA file used to verify agents; default: restapi.cafile"
    )
    certfile: AbsolutePath | None = Field(
        default=None, description="the client certificate file; default: restapi.certfile"
    )
    keyfile: AbsolutePath | None = Field(
        default=None, description="the private key file, if certfile does not contain the key"
    )
    keyfile_password: Secret | None = Field(default=None, description="the private key's password")

    @model_validator(mode="after")
    def _key_has_a_certificate(self) -> Self:
        for name in ("keyfile", "keyfile_password"):
            if getattr(self, name) is not None and self.certfile is None:
                raise config_error("certfile", f"the certificate that {name} belongs to")
        return self
