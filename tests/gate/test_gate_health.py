"""A gate's /health tells a load balancer whether its clients reach the primary."""

import asyncio
import socket
from typing import Any

import pytest
from aiohttp.test_utils import TestClient, TestServer

from pgregent.adapters.entry.route_feed import RouteFeed
from pgregent.core.routing.routes import Routes
from pgregent.gate import health as health_module
from pgregent.gate.cluster import FollowedCluster
from pgregent.gate.health import GateHealth
from pgregent.gate.proxy.server import Gate
from tests.rigs.api.members import LOOPBACK
from tests.rigs.waiting import eventually


async def test_a_gate_is_healthy_only_while_it_reaches_a_primary(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def status_with(*problems: str) -> int:
        """Return the status once the gate reports exactly these problems."""

        async def status() -> int | None:
            async with client.get("/health") as response:
                body: dict[str, Any] = await response.json()
                return response.status if tuple(body["problems"]) == problems else None

        return await eventually(f"the problems are {problems}", status)

    monkeypatch.setattr(health_module, "_LOOK_S", 0.001)
    gate = Gate()
    cluster = FollowedCluster([], RouteFeed(gate.set_routes))
    health = GateHealth(gate, cluster, name="gate", cacert=None)
    checks = asyncio.create_task(health.run())
    try:
        async with TestClient(TestServer(health.application(), host=LOOPBACK)) as client:
            assert await status_with("no_primary") == 503
            with socket.socket() as primary, socket.socket() as standby:
                for server in (primary, standby):
                    server.bind((LOOPBACK, 0))  # It refuses connections until it listens.
                gate.set_routes(Routes(primary=primary.getsockname(), term=1))
                assert await status_with("unreachable") == 503, "healthy without its primary"
                primary.listen()
                assert await status_with() == 200
                standbys = (standby.getsockname(),)
                gate.set_routes(Routes(primary=primary.getsockname(), term=1, standbys=standbys))
                assert await status_with("unreachable") == 200
    finally:
        checks.cancel()
        await asyncio.wait([checks])
