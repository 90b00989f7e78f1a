"""Starts the DCS that both clusters of a scenario share."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Any

from tests.rigs.dcs import consul_servers, etcd_servers, kubernetes_servers
from tests.rigs.server_process import ServerProcess

Running = tuple[ServerProcess, Mapping[str, Any]]
"""The server, and its section in the members' files."""


@contextmanager
def _etcd() -> Iterator[Running]:
    with etcd_servers.running() as server:
        yield server, {"etcd3": {"host": server.host}}


@contextmanager
def _consul() -> Iterator[Running]:
    with consul_servers.running() as servers:
        yield servers[0], {"consul": {"host": servers[0].host}}


@contextmanager
def _kubernetes() -> Iterator[Running]:
    with kubernetes_servers.running() as server:
        yield server, {"kubernetes": dict(server.new_namespace().settings)}


@dataclass(frozen=True, slots=True)
class Store:
    running: Callable[[], AbstractContextManager[Running]]
    needs: tuple[str, ...]
    has_patroni: bool = True
    """Whether a cluster on it can be adopted from Patroni."""


STORES = {
    "etcd": Store(_etcd, ("etcd",)),
    "consul": Store(_consul, ("micromamba",)),
    "kubernetes": Store(_kubernetes, kubernetes_servers.NEEDS, has_patroni=False),
}
