"""Helpers that test_adopt_writes.py shares with other tests."""

from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from pgregent.postgres.wal.control_file import controldata
from pgregent.setup.adoption.scope import Scope
from tests.rigs.dcs.etcd_servers import EtcdServer
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import Host
from tests.setup.adoption.stopped_hosts import stopped_host, stopped_standby

PAUSED = {"synchronous_mode": True, "pause": True}
FOLLOWING = {**PAUSED, "standby_cluster": {"restore_command": "false"}}
SYNC = {"leader": "a", "sync_standby": "b"}


@pytest.fixture
def primary(etcd: EtcdServer, servers: pg.Servers) -> Host:
    host = stopped_host(etcd, servers, "a")
    control = controldata(servers.bin_dir, host.data_dir)
    status = {"optime": control.checkpoint_lsn}
    host.put(initialize=str(control.system_identifier), config=PAUSED, sync=SYNC, status=status)
    return host


@pytest.fixture
def standby(primary: Host, servers: pg.Servers) -> Host:
    return stopped_standby(primary.etcd, servers, "b")


def interrupt_after(monkeypatch: pytest.MonkeyPatch, step: Callable[..., Awaitable[None]]) -> None:
    async def interrupted(*arguments: Any) -> None:
        await step(*arguments)
        raise SystemExit(9)

    monkeypatch.setattr(Scope, step.__name__, interrupted)
