"""The services of a host, and the file in a host's folder that lists them."""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Self

from pydantic import TypeAdapter, ValidationError

from pgregent.core.errors import Refused
from pgregent.setup.hosts.cluster_file import HostName, Upstream
from pgregent.setup.hosts.layouts import LayoutName

ETC = Path("/etc/pgregent")
MANIFEST = "host.json"
CA = "ca.crt"
HOST_PEM = "host.pem"
DCS_CA = "dcs-ca.crt"
DCS_PEM = "dcs.pem"
"""A second site uses these two for its DCS, and CA and HOST_PEM for everything else."""
SERVER_CA = "server-ca.crt"
"""The CAs of PostgreSQL, in a cluster that follows a plain server: its own, and that server's."""
SHELL = "env"
PGBACKREST = "pgbackrest.conf"
KEEPALIVED = "keepalived.conf"
WATCH_ENV = "haproxy-watch.env"
"""Further options of the HAProxy watcher. Its unit also runs without this file."""
POOLER_HBA = "pgbouncer-hba.conf"
MEMBERS = "members"
"""A directory with what the watchers need of each member's file."""
POSTGRESQL_PORT = 5432
REST_PORT = 8008
POOLER_PORT = 6432
ETCD_PORT = 2379
READ_WRITE_PORT = 5435
READ_ONLY_PORT = 5436
STATS_PORT = 7000
RELOAD = "reload"
RESTART = "restart"


def dcs_files(folder: Path) -> tuple[Path, Path]:
    """Return the CA and the certificate with which a host's folder reaches the DCS."""
    if (folder / DCS_PEM).exists():
        return folder / DCS_CA, folder / DCS_PEM
    return folder / CA, folder / HOST_PEM


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """A systemd unit in the directory `system`."""

    unit: str
    user: str
    files: tuple[str, ...] = ()
    """Its files in ETC, which only `user` can read."""
    after_change: Mapping[str, str] = frozendict()
    """What it needs after a change of each file or directory."""
    ports: tuple[int, ...] = ()
    programs: Mapping[str, str] = frozendict()
    """The files that it runs, each with Debian's package."""


SERVICES = {
    # etcd reads its certificate for each connection.
    "etcd": Service(
        unit="pgregent-etcd",
        user="etcd",
        files=("etcd.env", "etcd.pem"),
        after_change=dict.fromkeys(("etcd.env", CA, DCS_CA), RESTART),
        ports=(ETCD_PORT, 2380),
        programs={"/usr/bin/etcd": "etcd-server"},
    ),
    "zookeeper": Service(
        unit="pgregent-zookeeper",
        user="zookeeper",
        files=("zoo.cfg", "myid", "zookeeper.pem"),
        after_change=dict.fromkeys(("zoo.cfg", "myid", "zookeeper.pem", CA, DCS_CA), RESTART),
        ports=(2181, 2888, 3888),
        programs={"/usr/share/zookeeper/bin/zkServer.sh": "zookeeper"},
    ),
    "agent": Service(
        unit="pgregent",
        user="postgres",
        files=("agent.yml",),
        after_change=dict.fromkeys(("agent.yml", HOST_PEM, DCS_PEM), RELOAD),
        ports=(POSTGRESQL_PORT, REST_PORT),
    ),
    "haproxy": Service(
        unit="pgregent-haproxy",
        user="haproxy",
        files=("haproxy.cfg",),
        after_change=dict.fromkeys(("haproxy.cfg", CA), RELOAD),
        ports=(READ_WRITE_PORT, READ_ONLY_PORT, STATS_PORT, 7001),
        programs={"/usr/sbin/haproxy": "haproxy"},
    ),
    "haproxy-watch": Service(
        unit="pgregent-haproxy-watch",
        user="postgres",
        files=(),
        after_change=dict.fromkeys((MEMBERS, WATCH_ENV), RESTART),
    ),
    "pgbouncer": Service(
        unit="pgregent-pgbouncer",
        user="postgres",
        files=("pgbouncer.ini", "userlist.txt"),
        after_change=dict.fromkeys(
            ("pgbouncer.ini", "userlist.txt", POOLER_HBA, HOST_PEM, CA), RELOAD
        ),
        ports=(POOLER_PORT,),
        programs={"/usr/sbin/pgbouncer": "pgbouncer"},
    ),
    "pgbouncer-watch": Service(
        unit="pgregent-pgbouncer-watch", user="postgres", files=(), after_change={MEMBERS: RESTART}
    ),
    "keepalived": Service(
        unit="pgregent-keepalived",
        user="root",
        files=(KEEPALIVED,),
        after_change={KEEPALIVED: RELOAD},
        programs={"/usr/sbin/keepalived": "keepalived", "/usr/bin/curl": "curl"},
    ),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Manifest:
    """Whose folder this is. A folder that was copied over an older one can have further files."""

    scope: str
    cluster_id: str
    name: str
    address: str
    services: list[str]
    members: list[HostName]
    layout: LayoutName = "debian"
    pgbackrest: bool = False
    virtual_ip: str | None = None
    local_reads: bool = False
    closed_proxies: bool = False
    standby_of: Upstream | None = None

    @classmethod
    def parse(cls, text: str, file: Path) -> Self:
        """Parse the text of a manifest. Raises Refused."""
        try:
            found = TypeAdapter(cls).validate_json(text)
        except ValidationError:
            raise Refused(
                f"{file} is damaged: copy it again from the folder of `init`", "damaged_file"
            ) from None
        if unknown := set(found.services) - SERVICES.keys():
            raise Refused(f"{file}: unknown service {min(unknown)!r}: upgrade pgregent here")
        return found

    def text(self) -> str:
        values = asdict(self)
        for key in ("local_reads", "closed_proxies"):
            if not values[key]:
                # The file of an earlier release stays the same.
                del values[key]
        del values["standby_of"]
        if self.standby_of is not None:
            values["standby_of"] = self.standby_of.model_dump(exclude_defaults=True)
        return json.dumps(values, indent=2) + "\n"

    def files(self) -> dict[str, str | None]:
        """Return the folder's files, each with the user who may read it; None for everybody."""
        found: dict[str, str | None] = {MANIFEST: None, CA: None}
        reader = "postgres" if self.members else "root"
        found |= dict.fromkeys((HOST_PEM, SHELL), reader)
        if (upstream := self.standby_of) is not None:
            is_plain = upstream.is_plain_server
            found |= {SERVER_CA: None} if is_plain else {DCS_CA: None, DCS_PEM: reader}
        if self.pgbackrest:
            found[PGBACKREST] = "postgres"
        if self.local_reads:
            found[WATCH_ENV] = None
        if self.closed_proxies and "pgbouncer" in self.services:
            found[POOLER_HBA] = "postgres"
        for service in (SERVICES[name] for name in self.services):
            found |= dict.fromkeys(service.files, service.user)
        return found | {f"{MEMBERS}/{name}.yml": "postgres" for name in self.members}
