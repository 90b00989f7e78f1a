"""Opens the DCS that a configuration names, for agents and for commands.

The adapters are imported lazily: an agent needs only one, and has to restart fast. It opens that
one before its loop begins.
"""

import ssl
from typing import Any

from pgregent.common.adapters.dcs.network import NetworkDcs
from pgregent.common.adapters.dcs.tls import client_context
from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.dcs import Dcs
from pgregent.core.codec import Keys
from pgregent.core.errors import Refused
from pgregent.member.config.schema import DCS_SECTIONS, AgentConfig
from pgregent.member.config.sections.consul import Consul
from pgregent.member.config.sections.etcd import Etcd3
from pgregent.member.config.sections.kubernetes import Kubernetes
from pgregent.member.config.sections.zookeeper import Zookeeper
lazy from pgregent.common.adapters.dcs.consul.options import ConsulOptions
lazy from pgregent.common.adapters.dcs.consul.store import ConsulDcs
lazy from pgregent.common.adapters.dcs.etcd.compaction import Compactor
lazy from pgregent.common.adapters.dcs.etcd.options import EtcdOptions
lazy from pgregent.common.adapters.dcs.etcd.servers import FILE, Servers
lazy from pgregent.common.adapters.dcs.etcd.store import EtcdDcs
lazy from pgregent.common.adapters.dcs.kubernetes.options import KubernetesOptions, pod_server_url
lazy from pgregent.common.adapters.dcs.kubernetes.store import KubernetesDcs
lazy from pgregent.common.adapters.dcs.local import LocalDcs
lazy from pgregent.common.adapters.dcs.zookeeper.options import ZookeeperOptions
lazy from pgregent.common.adapters.dcs.zookeeper.store import ZookeeperDcs


async def open_dcs(
    config: AgentConfig, client: str, *, skip_dns: bool = False, is_agent: bool = False
) -> Dcs:
    """Open the DCS. `client` is a name that no other process uses. With `skip_dns`, do not wait for
    a slow name service or distant servers: the lease of a running PostgreSQL could expire. Only an
    agent learns etcd's other servers; a command uses what the member's agent has learned.

    The servers may be unreachable: calls then raise Unavailable until they respond. Raises
    Refused, and Unavailable if the file of `local` is locked.
    """
    if config.local is not None:
        return await LocalDcs.open(config.local.path)
    dcs = await _network_client(config, client, is_agent).open(wait_for_dns=not skip_dns)
    if not skip_dns:
        await dcs.await_distant_servers()
    return dcs


def _network_client(config: AgentConfig, client: str, is_agent: bool) -> NetworkDcs[Any]:
    if config.zookeeper is not None:
        return ZookeeperDcs(zookeeper_options(config.zookeeper), client)
    if config.etcd3 is not None:
        return EtcdDcs(etcd_options(config.etcd3), client, config.state_dir / FILE, learns=is_agent)
    if config.consul is not None:
        return ConsulDcs(options=consul_options(config.consul), base=config.dcs_path, client=client)
    if config.kubernetes is not None:
        return KubernetesDcs(
            options=kubernetes_options(config.kubernetes), scope=config.scope, client=client
        )
    raise Refused(f"no DCS is configured; expected one of {', '.join(DCS_SECTIONS)}")


def keep_etcd_compact(runner: Runner, section: Etcd3) -> None:
    Compactor(etcd_options(section)).start(runner)


def tls_context(dcs: Zookeeper | Etcd3 | Consul | Kubernetes | None) -> ssl.SSLContext | None:
    """Return a context that reloads changed files; None without TLS. Blocks, and raises Refused."""
    match dcs:
        case Zookeeper(use_ssl=True):
            password = dcs.key_password.get_secret_value() if dcs.key_password else ""
            files = dcs.cacert, dcs.cert, dcs.key
            return client_context("zookeeper", *files, password=password, verify=dcs.verify)
        case Etcd3(scheme="https"):
            return client_context("etcd3", dcs.cacert, dcs.cert, dcs.key)
        case Consul(uses_tls=True):
            return client_context("consul", dcs.cacert, dcs.cert, dcs.key, verify=dcs.verify)
        case Kubernetes():
            return client_context("kubernetes", dcs.cacert, None, None)
        case _:
            return None


def keys(config: AgentConfig) -> Keys:
    """Return the cluster's keys in the DCS."""
    return Keys(f"{config.dcs_path}/pgregent")


def zookeeper_options(zookeeper: Zookeeper) -> ZookeeperOptions:
    return ZookeeperOptions(
        hosts=tuple(str(host) for host in zookeeper.hosts),
        tls=tls_context(zookeeper),
        set_acls=zookeeper.set_acls,
        auth_data={k: v.get_secret_value() for k, v in zookeeper.auth_data.items()},
    )


def etcd_options(etcd: Etcd3) -> EtcdOptions:
    hosts = tuple(map(str, etcd.members))
    return EtcdOptions(hosts, tls_context(etcd), etcd.login, etcd.use_proxies)


def etcd_servers(etcd: Etcd3, dcs: Dcs | None) -> Servers:
    """Return the addresses that the client `dcs` uses; without a client, the given ones."""
    return dcs.servers if isinstance(dcs, EtcdDcs) else Servers(etcd_options(etcd))


def consul_options(consul: Consul) -> ConsulOptions:
    return ConsulOptions(
        url=consul.connect_string,
        token=consul.token.get_secret_value() if consul.token is not None else None,
        tls=tls_context(consul),
        dc=consul.dc,
        checks=consul.checks,
        register_service=consul.register_service,
        service_tags=consul.service_tags,
        service_check_interval=consul.service_check_interval,
        service_check_tls_server_name=consul.service_check_tls_server_name,
    )


def kubernetes_options(kubernetes: Kubernetes) -> KubernetesOptions:
    return KubernetesOptions(
        namespace=kubernetes.namespace,
        labels=kubernetes.labels,
        scope_label=kubernetes.scope_label,
        url=kubernetes.url or pod_server_url(),
        token_file=kubernetes.token_file,
        tls=tls_context(kubernetes),
    )
