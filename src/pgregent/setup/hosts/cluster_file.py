"""cluster.yml: the hosts, choices and passwords from which `init` generates all folders."""

import ipaddress
import re
import secrets
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Any, Literal, cast, get_args

import yaml
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, PlainValidator, ValidationError

from pgregent.common.utilities.atomic_files import list_dir
from pgregent.common.utilities.postgresql_versions import MAJORS
from pgregent.core.errors import Refused
from pgregent.core.types.settings import site_key
from pgregent.member.config import strict_mode
from pgregent.member.config.closest_name import did_you_mean
from pgregent.member.config.dynamic import FailoverTimeout
from pgregent.member.config.files import read_document
from pgregent.member.config.load import format_errors, refusal
from pgregent.member.config.sections.backup import BackupSchedule
from pgregent.member.config.sections.base import Name
from pgregent.member.config.types import SECRET
from pgregent.member.config.yaml_document import Document
from pgregent.setup.hosts.layouts import LayoutName

NAME = "cluster.yml"
DEFAULT_SEGMENT_MB = 16
_DCS_SERVERS = 3
_LABEL = "[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
_BACKUP_SCHEDULE = {"full": "0 1 * * 0", "diff": "0 1 * * 1-6", "test": "0 4 * * 0"}
_HEADER = """\
# After a change, run `pgregent init` again.
# The keys are in cluster-file.md of the manual, whose folder `pgregent --help` names.
# Keys under `agent` go into every member's agent.yml. For example, to let HAProxy hold new
# connections for a minute:
#   agent: {pgregent: {hold_timeout: 60}}
"""
_NOT_SHARED = (
    "scope",
    "name",
    "restapi.listen",
    "restapi.connect_address",
    "restapi.authentication",
    "postgresql.listen",
    "postgresql.connect_address",
    "pgregent.key",
    "pgregent.peers",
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


def _site(value: object) -> str:
    """Validate a site's name so strictly that it needs no quotes in a command or a unit."""
    if not isinstance(value, str):
        raise ValueError(f"found {value!r}, expected a site's name in quotes")
    if not re.fullmatch("[A-Za-z0-9][A-Za-z0-9_.-]{0,62}", value):
        raise ValueError(
            f"found {value!r}, expected a site's name of at most 63 letters, digits, '_', '-' and "
            "'.' that begins with a letter or digit"
        )
    return value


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


def _segment_size(value: object) -> int:
    if type(value) is not int or value not in (1, 2, 4, 8, 16, 32, 64):
        raise ValueError(f"found {value!r}, expected megabytes as a power of two from 1 to 64")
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


class Upstream(BaseModel):
    """What a second site follows: the cluster of another directory, or else a plain server."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    directory: str | None = None
    """The first site's directory, relative to this one. `init` takes `hosts` from there."""
    hosts: dict[HostName, Annotated[str, AfterValidator(_address)]] = Field(min_length=1)
    port: Annotated[int, Field(ge=1, le=65535)] = 5432
    slot: Annotated[str, Field(pattern="^[a-z0-9_]{1,63}$")]
    """The physical slot through which either site streams from the other."""
    shares_archive: bool = False
    failover_timeout: FailoverTimeout | None = None

    @property
    def is_plain_server(self) -> bool:
        return self.directory is None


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
    pg_version: Annotated[int, Field(ge=min(MAJORS), le=max(MAJORS))] | None = None
    wal_segment_size: Annotated[int, PlainValidator(_segment_size)] = DEFAULT_SEGMENT_MB
    failover_timeout: FailoverTimeout | None = None
    synchronous_mode_strict: bool = False
    """`init` sets this only when it creates the file, so that a cluster keeps its mode."""
    virtual_ip: Annotated[str, AfterValidator(_address)] | None = None
    host_sites: dict[HostName, Annotated[str, PlainValidator(_site)]] = {}
    """The site of every host, or of none."""
    local_reads: bool = False
    dynamic_pg_hba: bool = False
    closed_proxies: bool = False
    """`init` sets this only when it creates the file. In an older cluster, `install` asks."""
    existing_server: HostName | None = None
    own_roles: bool = False
    """The data comes from the operator's own server, whose roles and access rules stay."""
    standby_of: Upstream | None = None
    pgbackrest: Options = {}
    backup_schedule: BackupSchedule = BackupSchedule()
    agent: dict[str, Any] = {}

    @property
    def members(self) -> dict[str, str]:
        """The addresses of the hosts that run PostgreSQL."""
        return {name: address for name, address in self.hosts.items() if name != self.witness}

    @property
    def has_dcs_ca(self) -> bool:
        """Whether the DCS has a CA of its own, because the servers' CA is the first site's."""
        return self.standby_of is not None and not self.standby_of.is_plain_server

    @property
    def agents_show_certificates(self) -> bool:
        """A second site has no certificates for clients, and a server may trust its own CA."""
        return self.closed_proxies and not self.own_roles and self.standby_of is None

    @property
    def superuser(self) -> str:
        """The agents' superuser."""
        return "pgregent" if self.own_roles or self.closed_proxies else "postgres"

    @property
    def replicator(self) -> str:
        return "pgregent_replicator" if self.own_roles or self.closed_proxies else "replicator"

    @property
    def hosts_by_site(self) -> dict[str, list[str]]:
        """The hosts of each site, under the first spelling of its name."""
        spellings: dict[str, str] = {}
        found: dict[str, list[str]] = {}
        for name in self.hosts:
            if site := self.host_sites.get(name):
                found.setdefault(spellings.setdefault(site_key(site), site), []).append(name)
        return found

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


@dataclass(frozen=True, slots=True, kw_only=True)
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
    local_reads: bool = False
    wal_segment_size: int | None = None
    failover_timeout: float | None = None
    existing_server: str | None = None
    standby_of: str | None = None
    standby_of_server: str | None = None
    server_ca: str | None = None


def read(directory: Path) -> Cluster | None:
    """Return the directory's cluster, or None if it is missing or empty. Raises Refused."""
    file = directory / NAME
    if list_dir(directory, NAME):
        return _validate(read_document(file), str(file))
    if directory.is_file() or list_dir(directory):
        raise Refused(
            f"{directory} is not empty, and has no {NAME}: choose another --output",
            "foreign_directory",
        )
    return None


def apply(
    request: Request, before: Cluster | None, file: Path, derived: Mapping[str, Any] | None = None
) -> Cluster:
    """Return the cluster that results from the request. `derived` has the keys that a second site
    gets from its upstream. Raises Refused."""
    given, sites = _parse_hosts(request.hosts, before.hosts if before else {})
    values = _new(request, given, sites) if before is None else before.model_dump()
    values |= derived or {}
    for key in ("scope", "dcs", "witness", "layout", "wal_segment_size", "existing_server"):
        value = getattr(request, key)
        option = key.replace("_", "-")
        if value not in (None, values[key]):
            raise Refused(
                f"--{option}: found {value}, but {file} has {values[key] or 'none'}: for another "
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
        if name == values["existing_server"]:
            values["existing_server"] = None
    values["host_sites"] = _with_sites(values["hosts"], values["host_sites"], sites, file)
    values["local_reads"] |= request.local_reads
    if request.local_reads and not values["host_sites"]:
        raise Refused("--local-reads needs sites: give each host one, as in db1=192.0.2.11@a")
    values["pgbouncer"] |= request.pgbouncer
    chosen = {
        "pg_version": request.pg_version,
        "virtual_ip": request.virtual_ip,
        "failover_timeout": request.failover_timeout,
    }
    values |= {key: value for key, value in chosen.items() if value is not None}
    if request.pgbackrest is not None:
        if not request.pgbackrest.startswith("/"):
            raise Refused(f"--pgbackrest: found {request.pgbackrest!r}, expected an absolute path")
        if not values.get("pgbackrest"):
            # A cluster that uses pgBackRest already may have a schedule of the operator's own.
            values["backup_schedule"] = dict(_BACKUP_SCHEDULE)
        options = values.get("pgbackrest") or {"repo1-retention-full": 2, "start-fast": True}
        values["pgbackrest"] = {**options, "repo1-path": request.pgbackrest}
    values["aliases"] = [*dict.fromkeys((*values["aliases"], *request.aliases))]
    return _validate(Document(value=values), "the command line")


def _parse_hosts(
    arguments: tuple[str, ...], known: Mapping[str, str]
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the hosts' addresses and sites. NAME@SITE suffices for a host in `known`."""
    found: dict[str, str] = {}
    sites: dict[str, str] = {}
    for argument in arguments:
        host, at, site = argument.partition("@")
        name, equals, address = host.partition("=")
        if at and not equals and name in known:
            address = known[name]
        elif at and not equals:
            raise Refused(
                f"found {argument!r}, expected NAME=ADDRESS@SITE for a new host, as in "
                "db1=192.0.2.11@a"
            )
        elif not equals:
            raise Refused(f"found {argument!r}, expected NAME=ADDRESS, as in db1=192.0.2.11")
        if name in found:
            raise Refused(f"{name} is given twice: each host needs its own name")
        try:
            found[_host_name(name)] = _address(address)
            if at:
                sites[name] = _site(site)
        except ValueError as error:
            raise Refused(f"{argument}: {error}") from None
    return found, sites


def _with_sites(
    hosts: Mapping[str, str], stored: Mapping[str, str], given: Mapping[str, str], file: Path
) -> dict[str, str]:
    """Return the site of each of `hosts`, or nothing if none has one. Raises Refused."""
    for name, site in given.items():
        if site_key(site) != site_key(stored.get(name, site)):
            raise Refused(
                f"{name}: found site {site}, but {file} has {stored[name]}: if the host's site has "
                "changed, edit host_sites in that file",
                "cluster_mismatch",
            )
    named = {**given, **stored}
    sites = {name: named[name] for name in hosts if name in named}
    if sites and (missing := [name for name in hosts if name not in sites]):
        raise Refused(
            f"found no site for {', '.join(missing)}, but other hosts have one: give every host a "
            f"site, as in {missing[0]}={hosts[missing[0]]}@{next(iter(sites.values()))}"
        )
    return sites


def spread_servers(cluster: Cluster) -> list[str]:
    """Return the hosts that a new cluster would choose for the DCS, but keep current ones."""
    hosts = dict.fromkeys((*cluster.dcs_hosts, *cluster.hosts))
    return _choose_servers(hosts, cluster.host_sites, cluster.witness)


def _choose_servers(
    hosts: Collection[str], sites: Mapping[str, str], witness: str | None
) -> list[str]:
    """Choose the witness, then each time the first host of the sites with the fewest servers."""
    site_of = {name: site_key(sites.get(name, "")) for name in hosts}
    chosen = [name for name in hosts if name == witness]
    while len(chosen) < _DCS_SERVERS:
        used = [site_of[name] for name in chosen]
        free = {name: used.count(site_of[name]) for name in hosts if name not in chosen}
        chosen.append(min(free, key=free.__getitem__))
    return [name for name in hosts if name in chosen]


def _new(request: Request, hosts: dict[str, str], sites: Mapping[str, str]) -> dict[str, Any]:
    if len(hosts) < _DCS_SERVERS:
        raise Refused(
            f"found {len(hosts)} hosts, expected at least three, as in db1=192.0.2.11 "
            "db2=192.0.2.12 db3=192.0.2.13: a failover needs a majority of the DCS servers. One "
            "host can be a --witness without PostgreSQL"
        )
    return {
        "scope": "main" if request.scope is None else request.scope,
        "id": f"pgregent-{secrets.token_hex(6)}",
        "hosts": dict(hosts),
        "witness": request.witness,
        "dcs": request.dcs or "etcd",
        "dcs_hosts": _choose_servers(hosts, sites, request.witness),
        "host_sites": {},
        "local_reads": False,
        "dynamic_pg_hba": True,
        "closed_proxies": True,
        "synchronous_mode_strict": len(hosts.keys() - {request.witness}) >= strict_mode.MEMBERS_MIN,
        "existing_server": request.existing_server,
        "own_roles": request.existing_server is not None,
        "pgbouncer": False,
        "aliases": [],
        "layout": request.layout or "debian",
        "wal_segment_size": request.wal_segment_size or DEFAULT_SEGMENT_MB,
        "passwords": {key: secrets.token_hex(16) for key in Passwords.model_fields},
    }


def _describe(error: Any) -> str:
    if error["type"] == "extra_forbidden":
        *section, key = error["loc"]
        model: Any = Cluster.model_fields[section[0]].annotation if section else Cluster
        model = next(iter(get_args(model)), model)
        return f"unknown key{did_you_mean(str(key), model.model_fields)}"
    if error["type"] == "string_type":
        return "expected text: put it in quotes"
    return re.sub("^Value error, (?=found|expected)", "", error["msg"])


def _validate(document: Document, where: str) -> Cluster:
    # Not a warning as in agent.yml: when `init` rewrites the file, the first value is lost.
    twice = [replace(one, text=f"{one.text}: merge the two") for one in document.duplicates]
    if errors := document.errors or twice:
        raise refusal(where, errors)
    try:
        cluster = Cluster.model_validate(document.value)
    except ValidationError as error:
        # Pydantic's own text would show the passwords.
        found = [document.finding(e["loc"], _describe(e)) for e in error.errors()]
        raise Refused(format_errors(where, found).replace("Value error,", "expected")) from None
    addresses = list(cluster.hosts.values())
    servers = cluster.dcs_hosts
    shared = cluster.virtual_ip
    sites = cluster.host_sites
    unmatched = ", ".join(sorted(sites.keys() ^ cluster.hosts.keys()))
    upstream = cluster.standby_of.hosts if cluster.standby_of else {}
    checks = (
        ("hosts", len(set(addresses)) == len(addresses), "a different address for each host"),
        ("hosts", len({":" in a for a in addresses}) == 1, "only IPv4 or only IPv6 addresses"),
        (
            "hosts",
            cluster.hosts.keys().isdisjoint(upstream)
            and {*addresses}.isdisjoint(upstream.values()),
            "other names and addresses than those of the upstream's hosts",
        ),
        (
            "existing_server",
            not (upstream and cluster.existing_server),
            "none in a standby cluster, which copies its upstream's data",
        ),
        (
            "virtual_ip",
            shared is None
            or (shared not in addresses and (":" in shared) == any(":" in a for a in addresses)),
            "an address in the hosts' subnet that none of them has",
        ),
        (
            "existing_server",
            cluster.existing_server in (None, *cluster.members),
            "one of the hosts that run PostgreSQL",
        ),
        ("witness", cluster.witness in (None, *servers), "one of the hosts that run the DCS"),
        (
            "dcs_hosts",
            len(cluster.hosts.keys() & servers) == len(servers) >= _DCS_SERVERS,
            "at least three of the hosts, each once",
        ),
        ("dcs", cluster.layout != "rpm" or cluster.dcs == "etcd", "etcd: ZooKeeper has no RPM"),
        (
            "host_sites",
            not (sites and unmatched),
            f"the same names as under hosts: add or remove {unmatched}",
        ),
        (
            "backup_schedule",
            bool(cluster.pgbackrest) or cluster.backup_schedule == BackupSchedule(),
            "no schedule without `pgbackrest`: remove it, and run `pgregent init --pgbackrest`",
        ),
        ("local_reads", bool(sites) or not cluster.local_reads, "false without host_sites"),
    )
    for key, holds, expected in checks:
        if not holds:
            raise Refused(document.finding((key,), f"expected {expected}").format(where))
    own = [*_NOT_SHARED]
    if sites:
        own.append("site")
    if cluster.failover_timeout is not None:
        own.append("bootstrap.dcs.failover_timeout")
    for keys in (("agent", *key.split(".")) for key in own):
        if document.has(keys):
            raise Refused(document.finding(keys, "`init` sets this key: remove it").format(where))
    return cluster
