"""Tests that an agent stays available while as many gates as it accepts return to it."""

import asyncio
import os
import signal
import ssl
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.adapters import http
from pgregent.entry.gate.cluster import FollowedCluster
from pgregent.entry.gate.proxy.sockets import raise_descriptor_limit
from pgregent.entry.gate.route_streams import RouteStreams
from pgregent.entry.route_feed import RouteFeed
from pgregent.member.api.route_stream import MAX_GATES
from tests.rigs.certificates import Authority
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.faults import some
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import eventually

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("openssl"), pytest.mark.timing]

HEALTH_CHECK_S = 2.0
"""The default interval of HAProxy's checks, which is also their timeout."""


class ClusterWithTls(ConfiguredCluster):
    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir, ("n1",))
        self.authority = Authority(self.base)
        self._files = self.authority.issue("agent")
        for file in self._files:
            own(file)

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        document["restapi"] |= {"certfile": str(self._files[0]), "keyfile": str(self._files[1])}
        return document


async def test_health_checks_pass_while_all_gates_return(bin_dir: Path) -> None:
    def connected() -> int:
        return sum(bool(gate.reports) for gate in gates)

    async def passes() -> bool:
        async with http.session(tls, HEALTH_CHECK_S) as session:
            return (await session.get(f"{url}/primary")).status == 200

    async def are_all_back() -> bool:
        assert await passes()
        return connected() == MAX_GATES

    raise_descriptor_limit()
    with ClusterWithTls(bin_dir) as cluster:
        cluster.start()
        url = f"https://{HOST}:{cluster.rest['n1']}"
        tls = ssl.create_default_context(cafile=cluster.authority.file)
        await eventually("a primary", passes, ignoring=OSError)
        gates = [FollowedCluster([url], RouteFeed(lambda _: None)) for _ in range(MAX_GATES)]
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(RouteStreams(gate, tls).run()) for gate in gates]
            await eventually("all gates subscribe", lambda: connected() == MAX_GATES)
            os.kill(some(cluster.node("n1").agent, "agent"), signal.SIGUSR1)
            await eventually("the streams end", lambda: not connected())
            cluster.restart_agent("n1")
            await eventually("the agent is back", passes, ignoring=OSError)
            assert connected() < MAX_GATES / 2, "the gates did not back off"
            await eventually("all gates return", are_all_back)
            for task in tasks:
                task.cancel()
