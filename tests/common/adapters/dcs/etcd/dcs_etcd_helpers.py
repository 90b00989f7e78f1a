"""Helpers that test_dcs_etcd.py shares with other tests."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

from pgregent.common.adapters.dcs.etcd.store import EtcdDcs, EtcdOptions
from pgregent.common.ports.dcs import CasDone
from pgregent.core.errors import Unavailable
from pgregent.member.agent.open_dcs import etcd_options
from pgregent.member.config.sections.etcd import Etcd3
from tests.rigs.dcs.etcd_servers import EtcdServer, to_base64
from tests.rigs.waiting import eventually

PREFIX = "/service/demo/pgregent"
KEY = f"{PREFIX}/register"
PASSWORD = "s3cret-w0rd"


def configured(**section: object) -> EtcdOptions:
    """Return the options for this section `etcd3`."""
    given = {k: str(v) if isinstance(v, Path) else v for k, v in section.items()}
    return etcd_options(Etcd3.model_validate(given))


@asynccontextmanager
async def client(*hosts: str, name: str = "node1", **options: object) -> AsyncGenerator[EtcdDcs]:
    dcs = await EtcdDcs(configured(hosts=hosts, **options), name).open()
    try:
        yield dcs
    finally:
        await dcs.close()


async def settle(dcs: EtcdDcs, value: bytes) -> None:
    """Succeed with a CAS, which settles the earlier ones."""

    async def write() -> bool:
        version = (await dcs.read(PREFIX))[KEY].version
        return isinstance(await dcs.cas(KEY, version, value), CasDone)

    await eventually("a CAS succeeds", write, ignoring=Unavailable)


def enable_users(server: EtcdServer, prefix: str = "/service/") -> None:
    """root, and `agent`, who may use what is below the prefix only."""
    for user in ("root", "agent"):
        server.ask("auth/user/add", {"name": user, "password": PASSWORD})
    for role in ("root", "ha"):
        server.ask("auth/role/add", {"name": role})
    key, end = to_base64(prefix), to_base64(f"{prefix[:-1]}0")
    permission = {"permType": "READWRITE", "key": key, "range_end": end}
    server.ask("auth/role/grant", {"name": "ha", "perm": permission})
    server.ask("auth/user/grant", {"user": "root", "role": "root"})
    server.ask("auth/user/grant", {"user": "agent", "role": "ha"})
    server.ask("auth/enable", {})
