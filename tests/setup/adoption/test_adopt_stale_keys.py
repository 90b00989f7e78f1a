"""Tests `pgregent adopt` when the DCS still has the keys of stopped Patroni processes."""

import asyncio

import pytest

from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.setup.adoption.adopt_one_host_helpers import CONFIG, Host, etcd, host, servers

pytestmark = pytest.mark.needs("etcd")

__all__ = ["etcd", "host", "servers"]


def key(port: int, postgres: str = "127.0.0.1") -> dict[str, str]:
    """What Patroni writes at members/NAME."""
    rest = f"http://127.0.0.1:{port}/patroni"
    return {"api_url": rest, "conn_url": f"postgres://{postgres}:5432/postgres"}


@pytest.mark.postgresql(18)
async def test_adopted_once_all_patronis_are_stopped(host: Host) -> None:
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1") as rest:
        port = rest.sockets[0].getsockname()[1]
        host.put(leader="a", members__a=key(free_port()), members__b=key(port))
        await host.assert_refused("adopt", "Patroni still runs in this scope: found the keys of b;")
    done = await host.run("adopt")
    assert done.code == 0 and host.register() is not None, done.message
    assert [host.value(k) for k in ("leader", "members/a", "members/b")] == [None] * 3


async def test_an_address_that_leads_to_this_machine_proves_nothing(host: Host) -> None:
    host.put(members__b=key(free_port(), postgres="10.0.0.2"))
    await host.assert_refused("adopt", "Patroni still runs in this scope: found the keys of b;")


@pytest.mark.postgresql(14)
async def test_a_standby_with_another_members_file(host: Host, servers: pg.Servers) -> None:
    standby = Host(host.etcd, await servers.standby("b", host.server))
    assert (await host.run("adopt")).code == 0
    standby.write(name="c")
    await standby.assert_refused("adopt", "belongs to member b, according to its primary_conninfo")


@pytest.mark.postgresql(17)
async def test_what_changes_at_a_standby_is_shown_before_the_primary_is_adopted(
    host: Host, servers: pg.Servers
) -> None:
    standby = Host(host.etcd, await servers.standby("b", host.server))
    done = await standby.run("adopt", "--check")
    assert done.code == 0, done.message
    assert done.out.startswith("b can be adopted as a standby; nothing was changed\n")
    assert "pg_hba.conf that will be dropped:\n  nothing\n" in done.out
    assert not standby.state_dir.exists()


async def test_what_changes_is_shown_while_patroni_runs(host: Host) -> None:
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1") as rest:
        host.put(leader="a", members__a=key(rest.sockets[0].getsockname()[1]))
        host.put(config={**CONFIG, "failsave_mode": True})
        before = host.revision()
        done = await host.run("adopt", "--check")
    assert done.code == 0 and host.revision() == before and not host.state_dir.exists()
    shown = done.out.splitlines()
    assert shown[0] == "a can be adopted as the primary; nothing was changed"
    assert {"  work_mem: 4MB -> 8MB", "  shared_buffers: 16MB -> 128MB"} < set(shown), done.out
    assert "failsave_mode" in shown[shown.index("settings that will be ignored:") + 1], done.out
    host.put(sync={"leader": "b"})
    await host.assert_refused("adopt", "Patroni's last primary is b")
