"""The section `standby_cluster` of the dynamic configuration: the upstream cluster."""

import re
from collections.abc import Mapping
from typing import Annotated, Self

from pydantic import BeforeValidator, Field, model_validator

from pgregent.common.utilities.parameter_names import RECOVERY_CONF
from pgregent.member.config.sections.base import Lines, Section, Text, config_error

_PORTS = re.compile(r"[0-9]{1,5}(,[0-9]{1,5})*")


def _ports(value: object) -> str:
    text = str(value).replace(" ", "") if type(value) in (str, int) else ""
    if not _PORTS.fullmatch(text) or not all(1 <= int(port) <= 65535 for port in text.split(",")):
        raise ValueError("a port from 1 to 65535, or one for each host as in `5432,5433`")
    return text


def _hosts(value: object) -> str:
    hosts = [host.strip() for host in value.split(",")] if isinstance(value, str) else []
    if not hosts or not all(re.fullmatch(r"[^\s,/@]+", host) for host in hosts):
        raise ValueError("a host, or all hosts of the upstream cluster as in `db1,db2`")
    return ",".join(hosts)


def has_port(hosts: object) -> bool:
    """True if one of these hosts is written with a port, which libpq takes for a part of its name.
    Only a change is refused for that, because such a value may be stored already."""
    return bool(re.search(r"(^|,)[^:,]+:[0-9]+(,|$)", str(hosts).replace(" ", "")))


def _slot(value: object) -> str:
    if not isinstance(value, str) or not re.fullmatch("[a-z0-9_]{1,63}", value):
        raise ValueError("the name of a slot: 1 to 63 of a-z, 0-9 and _")
    return value


class StandbyCluster(Section):
    """The upstream cluster of a standby cluster. Applies if host or restore_command is set."""

    host: Annotated[str, BeforeValidator(_hosts)] | None = Field(
        default=None,
        description="the upstream cluster's primary, or all of its members as in `db1,db2`; makes "
        "this a read-only standby cluster, for example for disaster recovery",
    )
    port: Annotated[str, BeforeValidator(_ports)] = Field(
        default="5432", description="the upstream PostgreSQL port, or one per host"
    )
    primary_slot_name: Annotated[str, BeforeValidator(_slot)] | None = Field(
        default=None,
        description="a physical slot in the upstream cluster (see `slots`); without one, its "
        "wal_keep_size or an archive must retain enough WAL",
    )
    create_replica_methods: Lines = Field(
        default=(),
        description="which of each member's postgresql.create_replica_methods to use while this is "
        "a standby cluster",
    )
    restore_command: Text | None = Field(
        default=None,
        description="a command that fetches WAL from the upstream cluster's archive; without "
        "`host`, it is the only source of WAL",
    )
    archive_cleanup_command: Text | None = Field(
        default=None, description="as in postgresql.recovery_conf"
    )
    recovery_min_apply_delay: Text | None = Field(
        default=None, description="as in postgresql.recovery_conf"
    )

    @model_validator(mode="after")
    def _each_host_has_a_port(self) -> Self:
        ports = self.port.count(",") + 1
        if ports not in (1, (self.host or "").count(",") + 1):
            raise config_error("port", "one port, or one for each host")
        return self

    @property
    def is_configured(self) -> bool:
        """True if the section names an upstream cluster."""
        return self.host is not None or self.restore_command is not None

    @property
    def recovery(self) -> Mapping[str, str]:
        """The recovery parameters that this section sets."""
        given = {name: getattr(self, name) for name in RECOVERY_CONF}
        return {name: str(text) for name, text in given.items() if text is not None}
