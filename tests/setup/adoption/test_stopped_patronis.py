"""A Patroni counts as stopped only if its own host refuses connections to its REST port."""

import json
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from pgregent.common.ports.dcs import Versioned
from pgregent.setup.adoption.stopped_patronis import find_stopped_patronis

BASE = "/service/demo"


@pytest.fixture
def rest() -> Iterator[socket.socket]:
    """Patroni's REST port, which refuses connections until a test calls `listen`."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


@pytest.fixture(autouse=True)
def _name_service(monkeypatch: pytest.MonkeyPatch) -> None:
    """The name "remote" is another host, and "debian" has a loopback address besides its own.
    Connections to both lead to 127.0.0.1, and no other name resolves."""
    resolve = socket.getaddrinfo
    known = {
        "127.0.0.1": ["127.0.0.1"],
        "remote": ["192.0.2.2"],
        "debian": ["192.0.2.2", "127.0.1.1"],
    }

    def answer(host: str, port: int | None, *more: Any) -> list[Any]:
        if host not in known:
            raise socket.gaierror(socket.EAI_NONAME, "unknown name")
        addresses = known[host] if port is None else ["127.0.0.1"]
        return [one for address in addresses for one in resolve(address, port, *more)]

    monkeypatch.setattr(socket, "getaddrinfo", answer)


def member_key(rest: socket.socket, rest_host: str, postgres_host: str) -> dict[str, str]:
    return {
        "api_url": f"http://{rest_host}:{rest.getsockname()[1]}/patroni",
        "conn_url": f"postgres://{postgres_host}:5432/postgres",
    }


async def is_stopped(key: object) -> bool:
    """Judge the member b. The member a holds the key `leader`, and has no key of its own."""
    entries = {f"{BASE}/members/b": Versioned(json.dumps(key).encode(), 1)}
    stopped = await find_stopped_patronis(entries, BASE, ("a", "b"))
    assert "a" not in stopped
    return "b" in stopped


@pytest.mark.parametrize("host", ["127.0.0.1", "remote"])
async def test_patroni_is_stopped_while_its_port_is_closed(rest: socket.socket, host: str) -> None:
    assert await is_stopped(member_key(rest, host, host))
    rest.listen()
    assert not await is_stopped(member_key(rest, host, host))


@pytest.mark.parametrize("host", ["127.0.0.1", "debian"])
async def test_a_closed_port_here_proves_nothing_about_another_host(
    rest: socket.socket, host: str
) -> None:
    assert not await is_stopped(member_key(rest, host, "remote"))


async def test_a_host_that_cannot_be_reached_proves_nothing(rest: socket.socket) -> None:
    assert not await is_stopped(member_key(rest, "unknown", "unknown"))


@pytest.mark.parametrize("missing", ["api_url", "conn_url"])
async def test_a_key_without_an_address_proves_nothing(rest: socket.socket, missing: str) -> None:
    key = member_key(rest, "remote", "remote")
    del key[missing]
    assert not await is_stopped(key)
