"""cluster.yml: the hosts, choices and passwords from which `init` generates all folders."""

import ipaddress
import re
import secrets
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Literal, cast

import yaml
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, PlainValidator, ValidationError

from pgregent.adapters.postgres.process.installation import MAJOR_MAX, MAJOR_MIN
from pgregent.config.files import read_document
from pgregent.config.load import format_errors
from pgregent.config.sections.base import Name
from pgregent.config.types import SECRET
from pgregent.config.yaml_document import Document
from pgregent.core.errors import Refused
from pgregent.hosts.layouts import LayoutName

NAME = "cluster.yml"
_DCS_SERVERS = 3
_LABEL = "[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
_HEADER = """\
# After a change, run `pgregent init` again. See docs/operations.md.
# Keys under `agent` go into every member's agent.yml. For example, HAProxy holds new connections
# for 15 s, which is shorter than an asynchronous failover (21 s). To hold them longer:
#   agent: {pgregent: {hold_timeout: 30}}
"""
_NOT_SHARED = (
    *("scope", "name", "restapi.listen", "restapi.connect_address", "restapi.authentication"),
    *("postgresql.listen", "postgresql.connect_address", "pgregent.key", "pgregent.peers"),
    "postgresql.authentication.superuser.password",
    "postgresql.authentication.replication.password",
)
"""Keys of agent.yml that follow from the other keys of cluster.yml."""
Option = str | float | bool | list["Option"]


def _host_name(text: str) -> str:
    if not re.fullmatch(_LABEL, text):
        raise ValueError(f"found {text!r}, expected a name of letters, digits and '-'")
    return text


def _address(text: str) -> str:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        raise ValueError(f"found {text!r}, expected an IP address, without a port") from None
    if address.is_loopback or address.is_unspecified or address.is_multicast or "%" in text:
        raise ValueError(f"found {text}, expected an address at which other hosts reach this one")
    return str(address)


def _alias(text: str) -> str:
    return text if re.fullmatch(rf"(\*\.)?{_LABEL}(\.{_LABEL})*", text) else _ip_alias(text)


def _ip_alias(text: str) -> str:
    try:
        return _address(text)
    except ValueError:
        raise ValueError(f"found {text!r}, expected a DNS name or an IP address") from None


def _printable(text: str) -> str:
    if not text.isprintable():
        raise ValueError("expected only printable characters")
    return text


def _option(value: object) -> Option:
    if isinstance(value, list):
        return [_option(one) for one in cast(list[object], value)]
    if not isinstance(value, str | int | float) or not str(value).isprintable() or value == "":
        raise ValueError("expected one line of text, a number, or a list of these")
    return value


def _option_name(text: str) -> str:
    if not re.fullmatch("[a-z][a-z0-9-]*", text) or re.match(r"pg\d*-", text):
        raise ValueError("expected an option of pgBackRest's section [global], such as repo1-path")
    return text


Options = dict[
    Annotated[str, AfterValidator(_option_name)], Annotated[Any, PlainValidator(_option)]
]
HostName = Annotated[str, AfterValidator(_host_name)]
Password = Annotated[str, SECRET, AfterValidator(_printable)]


class Passwords(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid")

    superuser: Password
    replication: Password
    restapi: Password
    key: Password


class Cluster(BaseModel):
    """`id` keeps a folder from being installed over another cluster of the same name."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    scope: Name
    id: Name
    hosts: dict[HostName, Annotated[str, AfterValidator(_address)]]
    witness: HostName | None
    dcs: Literal["etcd", "zookeeper"]
    dcs_hosts: list[HostName]
    pgbouncer: bool
    aliases: list[Annotated[str, AfterValidator(_alias)]]
    passwords: Passwords
    layout: LayoutName = "debian"
    pg_version: Annotated[int, Field(ge=MAJOR_MIN, le=MAJOR_MAX)] | None = None
    virtual_ip: Annotated[str, AfterValidator(_address)] | None = None
    pgbackrest: Options = {}
    agent: dict[str, Any] = {}

    @property
    def members(self) -> dict[str, str]:
        """The addresses of the hosts that run PostgreSQL."""
        return {name: address for name, address in self.hosts.items() if name != self.witness}

    @property
    def entry_names(self) -> list[str]:
        """The names and addresses that clients use, besides the hosts' own."""
        return [*self.aliases, *filter(None, [self.virtual_ip])]

    def services(self, name: str) -> list[str]:
        """Return what a host runs, in the order of starting."""
        pooler = ["pgbouncer", "pgbouncer-watch"] * self.pgbouncer
        entry = ["haproxy", "haproxy-watch", *pooler, *["keepalived"] * bool(self.virtual_ip)]
        member = ["agent", *entry] * (name in self.members)
        return [*[self.dcs] * (name in self.dcs_hosts), *member]

    def text(self) -> str:
        values = self.model_dump(exclude_defaults=True)
        return _HEADER + yaml.safe_dump(values, sort_keys=False, allow_unicode=True)


@dataclass(frozen=True, slots=True)
class Request:
    """The command line of `init`."""

    hosts: tuple[str, ...]
    scope: str | None
    dcs: str | None
    witness: str | None
    pgbouncer: bool
    aliases: tuple[str, ...]
    remove: tuple[str, ...]
    layout: str | None
    pg_version: int | None
    pgbackrest: str | None
    virtual_ip: str | None


def read(directory: Path) -> Cluster | None:
    """Return the directory's cluster, or None if it is missing or empty. Raises Refused."""
    file = directory / NAME
    if file.is_file():
        return _validate(read_document(file), str(file))
    if directory.exists() and (not directory.is_dir() or any(directory.iterdir())):
        raise Refused(
            f"{directory} is not empty, and has no {NAME}: choose another --output",
            "foreign_directory",
        )
    return None


def apply(request: Request, before: Cluster | None, file: Path) -> Cluster:
    """Return the cluster that results from the request. Raises Refused."""
    given = _parse_hosts(request.hosts)
    values = _new(request, given) if before is None else before.model_dump()
    fixed = {"scope": request.scope, "dcs": request.dcs, "witness": request.witness}
    fixed["layout"] = request.layout
    for key, value in fixed.items():
        if value not in (None, values[key]):
            raise Refused(
                f"--{key}: found {value}, but {file} has {values[key] or 'none'}: for another "
                "cluster, choose another --output",
                "cluster_mismatch",
            )
    for name, address in given.items():
        if values["hosts"].setdefault(name, address) != address:
            raise Refused(
                f"{name}: found {address}, but {file} has {values['hosts'][name]}: if the host's "
                "address has changed, edit that file",
                "cluster_mismatch",
            )
    for name in request.remove:
        if name in values["dcs_hosts"]:
            raise Refused(
                f"--remove: {name} runs a DCS server; first move it, as docs/operations.md says",
                "runs_dcs",
            )
        if values["hosts"].pop(name, None) is None:
            raise Refused(f"--remove: {name} is not one of the hosts in {file}", "unknown_member")
    values["pgbouncer"] |= request.pgbouncer
    chosen = {"pg_version": request.pg_version, "virtual_ip": request.virtual_ip}
    values |= {key: value for key, value in chosen.items() if value is not None}
    if request.pgbackrest is not None:
        if not request.pgbackrest.startswith("/"):
            raise Refused(f"--pgbackrest: found {request.pgbackrest!r}, expected an absolute path")
        options = values.get("pgbackrest") or {"repo1-retention-full": 2, "start-fast": True}
        values["pgbackrest"] = {**options, "repo1-path": request.pgbackrest}
    values["aliases"] = [*dict.fromkeys((*values["aliases"], *request.aliases))]
    return _validate(Document(values), "the command line")


def _parse_hosts(arguments: tuple[str, ...]) -> dict[str, str]:
    found: dict[str, str] = {}
    for argument in arguments:
        name, equals, address = argument.partition("=")
        if not equals:
            raise Refused(f"found {argument!r}, expected NAME=ADDRESS, as in db1=192.0.2.11")
        if name in found:
            raise Refused(f"{name} is given twice: each host needs its own name")
        try:
            found[_host_name(name)] = _address(address)
        except ValueError as error:
            raise Refused(f"{argument}: {error}") from None
    return found


def _new(request: Request, hosts: dict[str, str]) -> dict[str, Any]:
    if len(hosts) < _DCS_SERVERS:
        raise Refused(
            f"found {len(hosts)} hosts, expected at least three, as in db1=192.0.2.11 "
            "db2=192.0.2.12 db3=192.0.2.13: a failover needs a majority of the DCS servers. One "
            "host can be a --witness without PostgreSQL"
        )
    servers = sorted(hosts, key=lambda name: name != request.witness)[:_DCS_SERVERS]
    return {
        "scope": "main" if request.scope is None else request.scope,
        "id": f"pgregent-{secrets.token_hex(6)}",
        "hosts": dict(hosts),
        "witness": request.witness,
        "dcs": request.dcs or "etcd",
        "dcs_hosts": [name for name in hosts if name in servers],
        "pgbouncer": False,
        "aliases": [],
        "layout": request.layout or "debian",
        "passwords": {key: secrets.token_hex(16) for key in Passwords.model_fields},
    }


def _validate(document: Document, where: str) -> Cluster:
    if document.errors:
        raise Refused(format_errors(where, document.errors))
    try:
        cluster = Cluster.model_validate(document.value)
    except ValidationError as error:
        # Pydantic's own text would show the passwords.
        found = [
            document.finding(e["loc"], re.sub("^Value error, (?=found|expected)", "", e["msg"]))
            for e in error.errors()
        ]
        raise Refused(format_errors(where, found).replace("Value error,", "expected")) from None
    addresses, servers = list(cluster.hosts.values()), cluster.dcs_hosts
    shared = cluster.virtual_ip
    checks = (
        ("hosts", len(set(addresses)) == len(addresses), "a different address for each host"),
        ("hosts", len({":" in a for a in addresses}) == 1, "only IPv4 or only IPv6 addresses"),
        (
            "virtual_ip",
            shared is None
            or (shared not in addresses and (":" in shared) == any(":" in a for a in addresses)),
            "an address in the hosts' subnet that none of them has",
        ),
        ("witness", cluster.witness in (None, *servers), "one of the hosts that run the DCS"),
        (
            "dcs_hosts",
            len(cluster.hosts.keys() & servers) == len(servers) >= _DCS_SERVERS,
            "at least three of the hosts, each once",
        ),
        ("dcs", cluster.layout != "rpm" or cluster.dcs == "etcd", "etcd: ZooKeeper has no RPM"),
    )
    for key, holds, expected in checks:
        if not holds:
            raise Refused(document.finding((key,), f"expected {expected}").format(where))
    for keys in (("agent", *key.split(".")) for key in _NOT_SHARED):
        if document.has(keys):
            raise Refused(document.finding(keys, "`init` sets this key: remove it").format(where))
    return cluster
