"""Helpers that test_key_ownership.py shares with other tests."""

from collections.abc import Awaitable, Callable

from pgregent.common.adapters.dcs.consul.store import ConsulDcs
from pgregent.common.adapters.dcs.etcd.store import EtcdDcs
from pgregent.common.adapters.dcs.zookeeper.store import ZookeeperDcs

Store = ConsulDcs | EtcdDcs | ZookeeperDcs
Connect = Callable[[], Awaitable[Store]]
