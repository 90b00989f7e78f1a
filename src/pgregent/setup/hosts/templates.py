"""The text of each file in a host's folder.

The templates leave the proxies open, as a cluster from release 0.7 may; `proxy_files` closes them.
"""

import json
import shlex
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from pgregent.core.errors import Refused
from pgregent.entry import haproxy, pgbouncer
from pgregent.member.config import strict_mode
from pgregent.member.config.downtime import hold_seconds
from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.member.config.load import check_config, format_errors
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.types import HostPort
from pgregent.member.config.yaml_document import Finding
from pgregent.member.config.yaml_edit import overlay
from pgregent.postgres.conf import wal_sizes
from pgregent.setup.hosts import cluster_file, hba_lines, keepalived, pgbackrest, proxy_files, sites
from pgregent.setup.hosts.cluster_file import Cluster, Upstream
from pgregent.setup.hosts.layouts import LAYOUTS
from pgregent.setup.hosts.services import (
    CA,
    DCS_CA,
    DCS_PEM,
    ETC,
    HOST_PEM,
    KEEPALIVED,
    MANIFEST,
    MEMBERS,
    PGBACKREST,
    POOLER_HBA,
    POOLER_PORT,
    POSTGRESQL_PORT,
    READ_ONLY_PORT,
    READ_WRITE_PORT,
    REST_PORT,
    SERVER_CA,
    SHELL,
    WATCH_ENV,
    Manifest,
)

SLOT_LIMIT = "10GB"
_SOCKETS = "/var/run/postgresql"
_CA = ETC / CA
_PEM = ETC / HOST_PEM
_USERLIST = "; The agent adds the line of {}, and keeps it up to date.\n"


def host_files(cluster: Cluster, name: str, tls: Mapping[str, str]) -> dict[str, str]:
    """Return the files of a host's folder. `tls` has the texts of its certificates' files. Raises
    Refused."""
    members = [*cluster.members] if name in cluster.members else []
    manifest = Manifest(
        scope=cluster.scope,
        cluster_id=cluster.id,
        name=name,
        address=cluster.hosts[name],
        services=cluster.services(name),
        members=members,
        layout=cluster.layout,
        pgbackrest=bool(members and cluster.pgbackrest),
        virtual_ip=cluster.virtual_ip,
        local_reads=bool(members) and cluster.local_reads,
        closed_proxies=cluster.closed_proxies,
        standby_of=cluster.standby_of,
    )
    agent = _with_shared_keys(_agent(cluster, name), cluster)
    config = _checked(agent)
    dcs = config.bootstrap.dcs
    if cluster.standby_of and dcs.failover_timeout is None:
        dcs = dcs.model_copy(update={"failover_timeout": cluster.standby_of.failover_timeout})
    hold = hold_seconds(config.pgregent, dcs)
    texts = {
        MANIFEST: manifest.text(),
        **{file: tls.get(file, "") for file in (CA, HOST_PEM, DCS_CA, DCS_PEM, SERVER_CA)},
        **dict.fromkeys(("etcd.pem", "zookeeper.pem"), tls.get(_dcs_pem(cluster).name, "")),
        SHELL: _shell(cluster, name),
        "agent.yml": agent,
        PGBACKREST: pgbackrest.render(cluster.pgbackrest, config),
        "etcd.env": _etcd(cluster, name),
        "zoo.cfg": _zookeeper(cluster, name),
        "haproxy.cfg": _haproxy(cluster, hold),
        KEEPALIVED: keepalived.render(cluster, name),
        "pgbouncer.ini": _pgbouncer(hold, cluster.superuser),
        "userlist.txt": _USERLIST.format(cluster.superuser),
        **{f"{MEMBERS}/{member}.yml": _member(cluster, member) for member in members},
    }
    if name in cluster.dcs_hosts:
        texts["myid"] = f"{cluster.dcs_hosts.index(name) + 1}\n"
    if manifest.local_reads:
        texts[WATCH_ENV] = f"WATCH_OPTIONS=--site={cluster.host_sites[name]}\n"
    if members and cluster.closed_proxies:
        texts = _with_closed_proxies(texts, cluster, manifest)
    return {file: texts[file] for file in manifest.files()}


def _with_closed_proxies(
    texts: Mapping[str, str], cluster: Cluster, host: Manifest
) -> dict[str, str]:
    closing = proxy_files.Closing(
        host=host,
        superuser=cluster.superuser,
        replicator=cluster.replicator,
        members=_admitted_addresses(cluster),
        certified=cluster.members.values() if cluster.agents_show_certificates else (),
    )
    if closing.certified:
        texts = {file: proxy_files.with_certificate(file, text) for file, text in texts.items()}
    closed = {file: closing.close(file, text) for file, text in texts.items()}
    return closed | {POOLER_HBA: closing.pooler_hba()}


def _quoted(value: str | bool | list[str] | HostPort) -> str:
    """Return the value as YAML."""
    return json.dumps(value, ensure_ascii=False, default=str)


def _dcs_ca(cluster: Cluster) -> Path:
    return ETC / DCS_CA if cluster.has_dcs_ca else _CA


def _dcs_pem(cluster: Cluster) -> Path:
    return ETC / DCS_PEM if cluster.has_dcs_ca else _PEM


def _dcs_servers(cluster: Cluster, port: int) -> dict[str, str]:
    return {name: str(HostPort(cluster.hosts[name], port)) for name in cluster.dcs_hosts}


def _dcs_section(cluster: Cluster) -> str:
    section, port, tls = {
        "etcd": ("etcd3", 2379, "protocol: https"),
        "zookeeper": ("zookeeper", 2181, "use_ssl: true"),
    }[cluster.dcs]
    return f"""\
{section}:
  hosts: {_quoted([*_dcs_servers(cluster, port).values()])}
  {tls}
  cacert: {_dcs_ca(cluster)}
  cert: {_dcs_pem(cluster)}
  key: {_dcs_pem(cluster)}"""


def _site_line(cluster: Cluster, name: str) -> str:
    return f"site: {_quoted(cluster.host_sites[name])}\n" if cluster.host_sites else ""


def _admitted_addresses(cluster: Cluster) -> list[str]:
    """Return the addresses of the members, and of the first site's."""
    members = [*cluster.members.values()]
    if cluster.standby_of and not cluster.standby_of.is_plain_server:
        members += cluster.standby_of.hosts.values()
    return members


def _hba(cluster: Cluster) -> str:
    def lines(addresses: Iterable[str], *logins: str) -> str:
        return "".join(f"    - {line}\n" for line in hba_lines.admit(addresses, *logins))

    members = _admitted_addresses(cluster)
    replication = f"replication {cluster.replicator}"
    tools = (
        "    # For backup tools, which run as postgres and connect through the Unix socket.\n"
        "    - local all postgres peer\n"
    )
    clients = proxy_files.CLIENTS
    if not cluster.dynamic_pg_hba:
        return tools + clients + lines(members, "all all", replication)
    clients += lines(members, "all all")
    first = "    # The agents' roles come first, so that no other line can lock them out.\n"
    first += lines(members, *hba_lines.of_agents(cluster.superuser, cluster.replicator))
    dynamic = (
        "    # The lines of `pgregent edit-config --add-hba` go here.\n"
        f"    - {_quoted(DYNAMIC_HBA)}\n"
    )
    if not cluster.own_roles:
        return tools + first + dynamic + clients
    # An existing server may listen on all addresses. Its own rules decide about all other roles.
    first += lines(("127.0.0.1", "::1"), f"all {cluster.superuser}", replication)
    return first + dynamic + tools + (clients if cluster.pgbouncer else "")


def _listen(cluster: Cluster, address: str) -> str:
    own = _quoted(HostPort(address, POSTGRESQL_PORT))
    if not cluster.own_roles:
        return f"  listen: {own}"
    # An existing server has local clients, and so may each member that takes its place.
    both = _quoted(HostPort(f"{address},localhost", POSTGRESQL_PORT))
    return f"  listen: {both}\n  connect_address: {own}"


def _keys(values: Mapping[str, Any], indent: str) -> str:
    return "".join(f"{indent}{key}: {_quoted(value)}\n" for key, value in values.items())


def _dynamic(cluster: Cluster) -> str:
    """Return the lines of bootstrap.dcs. For a second site, `install` adds the upstream's."""
    upstream = cluster.standby_of
    strict = strict_mode.NEW_CLUSTER if cluster.synchronous_mode_strict else {}
    own = _keys({**strict, **sites.dynamic_keys(cluster)}, "    ")
    if upstream is not None:
        own += "    standby_cluster:\n" + _keys(_standby_cluster(cluster, upstream), "      ")
    if upstream is not None and not upstream.is_plain_server:
        return own
    return f"""\
    synchronous_mode: quorum
    synchronous_node_count: 1
{own}\
    postgresql:
      parameters:
        max_connections: 200
        wal_keep_size: 1GB
        # WAL kept for an unreachable member. A member that needs more is recloned.
        max_slot_wal_keep_size: {SLOT_LIMIT}
"""


def _standby_cluster(cluster: Cluster, upstream: Upstream) -> dict[str, Any]:
    section: dict[str, Any] = {
        "host": ",".join(upstream.hosts.values()),
        "port": upstream.port,
        "primary_slot_name": upstream.slot,
    }
    if upstream.shares_archive:
        section["restore_command"] = pgbackrest.restore_command(cluster.scope)
    return section


def _agent(cluster: Cluster, name: str) -> str:
    address = cluster.hosts[name]
    passwords = cluster.passwords
    peers = "".join(
        f"    {_quoted(member)}: {_quoted(HostPort(one, REST_PORT))}\n"
        for member, one in cluster.members.items()
    )
    auth_file = f"  pgbouncer_auth_file: {ETC}/userlist.txt\n" if cluster.pgbouncer else ""
    size = cluster.wal_segment_size
    initdb = "" if size == cluster_file.DEFAULT_SEGMENT_MB else f"  initdb: [wal-segsize: {size}]\n"
    if cluster.closed_proxies and not cluster.own_roles:
        initdb += "  peer_superuser: postgres\n"
    verification = f"      sslmode: verify-full\n      sslrootcert: {_CA}"
    if cluster.standby_of and cluster.standby_of.is_plain_server:
        # The server's certificate need not name its address.
        verification = f"      sslmode: verify-ca\n      sslrootcert: {ETC / SERVER_CA}"
    return f"""\
# Generated by `pgregent init`, which keeps your changes.
# The manual explains the keys: see /manual/configuration on any agent's REST port.
scope: {_quoted(cluster.scope)}
name: {_quoted(name)}
{_site_line(cluster, name)}
restapi:
  listen: {_quoted(HostPort(address, REST_PORT))}
  certfile: {_PEM}
  cafile: {_CA}
  authentication:
    username: pgregent
    password: {_quoted(passwords.restapi)}

{_dcs_section(cluster)}

# Only for a new cluster: `pgregent edit-config` changes these settings later.
bootstrap:
{initdb}  pg_buffercache: true
  dcs:
{_dynamic(cluster)}
postgresql:
{_listen(cluster, address)}
  data_dir: {LAYOUTS[cluster.layout].data_dir}
  authentication:
    superuser:
      username: {cluster.superuser}
      password: {_quoted(passwords.superuser)}
{verification}
    replication:
      username: {cluster.replicator}
      password: {_quoted(passwords.replication)}
{verification}
  parameters:
    ssl: "on"
    ssl_cert_file: {_PEM}
    ssl_key_file: {_PEM}
    unix_socket_directories: {_SOCKETS}
  pg_hba:
{_hba(cluster)}
pgregent:
  key: {_quoted(passwords.key)}
{auth_file}  peers:
{peers}
# This member's tags, as in {{nofailover: true}}.
tags: {{}}
"""


def _with_shared_keys(agent: str, cluster: Cluster) -> str:
    if cluster.pg_version is not None:
        bin_dir = LAYOUTS[cluster.layout].bin_dir.format(cluster.pg_version)
        agent = overlay(agent, {"postgresql": {"bin_dir": bin_dir}})
    if sizes := wal_sizes.for_small_segments(cluster.wal_segment_size):
        # The automatic value of wal_buffers is at most one segment.
        parameters = {**sizes, "wal_buffers": "16MB"}
        agent = overlay(agent, {"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}})
    if (timeout := cluster.failover_timeout) is not None:
        agent = overlay(agent, {"bootstrap": {"dcs": {"failover_timeout": timeout}}})
    if cluster.existing_server is not None:
        agent = overlay(
            agent, {"bootstrap": {"existing_server": {"host": cluster.existing_server}}}
        )
    if cluster.pgbackrest:
        schedule = cluster.backup_schedule.model_dump(exclude_none=True)
        keys = pgbackrest.agent_keys(cluster.scope, schedule, cluster.agent)
        if cluster.standby_of and cluster.standby_of.shares_archive:
            del keys["bootstrap"]  # The first site's present parameters apply.
        agent = overlay(agent, keys)
    return overlay(agent, cluster.agent)


def _checked(agent: str) -> AgentConfig:
    config, findings = check_config(agent)
    if config is None:
        errors = [
            Finding(line=0, key=f"agent.{found.key}".rstrip("."), text=found.text)
            for found in findings
        ]
        raise Refused(format_errors(cluster_file.NAME, errors))
    return config


def _member(cluster: Cluster, name: str) -> str:
    return f"""\
# What the watchers need to know of this member. Its agent reads agent.yml on its own host.
scope: {_quoted(cluster.scope)}
name: {_quoted(name)}
{_site_line(cluster, name)}restapi:
  listen: {_quoted(HostPort(cluster.hosts[name], REST_PORT))}
  certfile: {_PEM}
  cafile: {_CA}
{_dcs_section(cluster)}
postgresql:
  listen: {_quoted(HostPort(cluster.hosts[name], POSTGRESQL_PORT))}
  data_dir: {LAYOUTS[cluster.layout].data_dir}
  authentication:
    superuser: {{username: {cluster.superuser}}}
    replication: {{username: {cluster.replicator}}}
pgregent:
  key: {_quoted(cluster.passwords.key)}
"""


def _etcd(cluster: Cluster, name: str) -> str:
    clients, peers = (HostPort(cluster.hosts[name], port) for port in (2379, 2380))
    servers = ",".join(f"{one}=https://{at}" for one, at in _dcs_servers(cluster, 2380).items())
    tls = "".join(
        f"{prefix}_CERT_FILE={ETC}/etcd.pem\n{prefix}_KEY_FILE={ETC}/etcd.pem\n"
        f"{prefix}_TRUSTED_CA_FILE={_dcs_ca(cluster)}\n{prefix}_CLIENT_CERT_AUTH=true\n"
        for prefix in ("ETCD", "ETCD_PEER")
    )
    return f"""\
ETCD_NAME={name}
ETCD_DATA_DIR=/var/lib/pgregent-etcd
ETCD_LISTEN_CLIENT_URLS=https://{clients}
ETCD_ADVERTISE_CLIENT_URLS=https://{clients}
ETCD_LISTEN_PEER_URLS=https://{peers}
ETCD_INITIAL_ADVERTISE_PEER_URLS=https://{peers}
ETCD_INITIAL_CLUSTER={servers}
ETCD_INITIAL_CLUSTER_TOKEN={cluster.id}
{tls}\
# Without compaction, etcd keeps every version of every key, and rejects writes at its quota.
ETCD_AUTO_COMPACTION_MODE=periodic
ETCD_AUTO_COMPACTION_RETENTION=1h
"""


def _zookeeper(cluster: Cluster, name: str) -> str:
    tls = "".join(
        f"{prefix}.keyStore.type=PEM\n{prefix}.keyStore.location={ETC}/zookeeper.pem\n"
        f"{prefix}.trustStore.type=PEM\n{prefix}.trustStore.location={_dcs_ca(cluster)}\n"
        f"{prefix}.clientAuth=need\n"
        for prefix in ("ssl", "ssl.quorum")
    )
    servers = enumerate(_dcs_servers(cluster, 2888).values(), 1)
    return f"""\
# The leader is replaced after tickTime * syncLimit, which must exceed the hosts' longest stall.
tickTime=500
syncLimit=4
initLimit=20
dataDir=/var/lib/pgregent-zookeeper
autopurge.snapRetainCount=3
autopurge.purgeInterval=24
maxClientCnxns=0
admin.enableServer=false
4lw.commands.whitelist=srvr
secureClientPortAddress={cluster.hosts[name]}
secureClientPort=2181
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
sslQuorum=true
# Clients are authenticated by their certificates, wherever they are.
ssl.hostnameVerification=false
{tls}""" + "".join(f"server.{number}={at}:3888\n" for number, at in servers)


def _haproxy(cluster: Cluster, hold: float) -> str:
    nodes = [
        haproxy.Node(
            name=name, host=address, port=POSTGRESQL_PORT, api_host=address, api_port=REST_PORT
        )
        for name, address in cluster.members.items()
    ]
    entry = haproxy.Entry(
        port=READ_WRITE_PORT,
        ro_port=READ_ONLY_PORT,
        stats_listen="*",
        socket="/run/pgregent-haproxy/admin.sock",
        hold=hold,
        ipv6=":" in nodes[0].host,
    )
    return haproxy.render(nodes, entry, haproxy.Tls(ca_file=str(_CA)))


def _pgbouncer(hold: float, superuser: str) -> str:
    pooler = pgbouncer.Pooler(
        listen="*",
        port=POOLER_PORT,
        socket_dir=_SOCKETS,
        entry_host="127.0.0.1",
        entry_port=READ_WRITE_PORT,
        hold_timeout=hold,
        auth_file=f"{ETC}/userlist.txt",
        auth_user=superuser,
    )
    return f"""\
{pgbouncer.render(pooler).replace(pgbouncer.RESET, "")}
client_tls_sslmode = require
client_tls_cert_file = {_PEM}
client_tls_key_file = {_PEM}
server_tls_sslmode = verify-ca
server_tls_ca_file = {_CA}
"""


def _shell(cluster: Cluster, name: str) -> str:
    variables: dict[str, str] = {}
    if name in cluster.members:
        variables |= {"PGHOST": "127.0.0.1", "PGPORT": str(READ_WRITE_PORT)}
        variables |= {"PGUSER": cluster.superuser, "PGPASSWORD": cluster.passwords.superuser}
        if cluster.superuser != "postgres":
            variables["PGDATABASE"] = "postgres"
        variables |= {"PGSSLMODE": "verify-full", "PGSSLROOTCERT": str(_CA)}
    if cluster.dcs == "etcd":
        endpoints = ",".join(f"https://{at}" for at in _dcs_servers(cluster, 2379).values())
        variables |= {"ETCDCTL_ENDPOINTS": endpoints, "ETCDCTL_CACERT": str(_dcs_ca(cluster))}
        variables |= dict.fromkeys(("ETCDCTL_CERT", "ETCDCTL_KEY"), str(_dcs_pem(cluster)))
    lines = "".join(f"export {key}={shlex.quote(value)}\n" for key, value in variables.items())
    return f"# For psql and etcdctl: . {ETC / SHELL}\n{lines}"
