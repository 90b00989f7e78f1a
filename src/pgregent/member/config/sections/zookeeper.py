"""The section `zookeeper`."""

from collections.abc import Mapping
from typing import Annotated, Self

from pydantic import Field, model_validator

from pgregent.member.config.sections.base import (
    AbsolutePath,
    Flag,
    Secret,
    Section,
    Text,
    config_error,
)
from pgregent.member.config.types import HOSTS, PERMISSIONS, HostPort

_TLS_ONLY = ("cacert", "cert", "key", "key_password")


class Zookeeper(Section):
    """The DCS is a ZooKeeper ensemble."""

    hosts: Annotated[tuple[HostPort, ...], HOSTS] = Field(
        description="all ZooKeeper servers: a list, or `host1:2181,host2:2181`; default port: 2181"
    )
    use_ssl: Flag = Field(default=False, description="connect with TLS")
    cacert: AbsolutePath | None = Field(
        default=None, description="the CA file used to verify ZooKeeper; default: the system's CAs"
    )
    cert: AbsolutePath | None = Field(default=None, description="the client certificate file")
    key: AbsolutePath | None = Field(default=None, description="the private key file of cert")
    key_password: Secret | None = Field(default=None, description="the private key's password")
    verify: Flag = Field(
        default=True, description="verify the servers' TLS certificates and host names"
    )
    set_acls: Mapping[Text, Annotated[tuple[str, ...], PERMISSIONS]] = Field(
        default={},
        description="ACLs of the cluster's keys: maps a principal (x509, or with its scheme as in "
        "`digest:user:hash`) to a list of READ, WRITE, CREATE, DELETE, ADMIN, ALL; by default "
        "everyone has all permissions",
    )
    auth_data: Mapping[Text, Secret] = Field(
        default={},
        description="credentials by authentication scheme, as in `digest: user:password`",
    )

    @property
    def connect_string(self) -> str:
        """The servers as "host:port,host:port"."""
        return ",".join(str(host) for host in self.hosts)

    @model_validator(mode="after")
    def _tls_keys_have_tls(self) -> Self:
        for name in _TLS_ONLY:
            if getattr(self, name) is not None and not self.use_ssl:
                raise config_error(name, f"`use_ssl: true` as well, or no {name}")
        if (self.cert is None) != (self.key is None):
            raise config_error("key" if self.key is None else "cert", "cert and key together")
        if self.key_password is not None and self.key is None:
            raise config_error("key", "the key that key_password belongs to")
        return self
