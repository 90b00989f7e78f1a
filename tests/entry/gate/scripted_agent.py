"""A web server that answers a gate as the test says, also in ways that no healthy agent would."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress

from aiohttp import web

from pgregent.core.codec import encode
from pgregent.core.routing.route_reports import NUMBER_HEADER, PATH, RouteReport
from tests.entry.gate.stage import LOOPBACK
from tests.rigs.ports import free_port


class ScriptedAgent:
    """Without a `report`, it has not joined a cluster."""

    def __init__(self, report: RouteReport | None) -> None:
        self.report = report
        self.port = free_port()
        self.url = f"http://{LOOPBACK}:{self.port}"
        self.status = 200
        self.number = ""
        self.requests: list[dict[str, str]] = []
        self.streams: set[object] = set()
        """Clear this to end the open streams."""

    async def answer(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(dict(request.query))
        if self.status != 200:
            return web.Response(status=self.status, headers={"Location": f"{self.url}/elsewhere"})
        response = web.StreamResponse(headers={NUMBER_HEADER: self.number})
        self.streams.add(stream := object())
        sent = None
        with suppress(ConnectionError):
            await response.prepare(request)
            while stream in self.streams:
                line = encode(self.report) if self.report and self.report != sent else b""
                sent = self.report
                await response.write(line + b"\n")
                await asyncio.sleep(0.01)
        self.streams.discard(stream)
        return response


@asynccontextmanager
async def scripted_agent(report: RouteReport | None = None) -> AsyncGenerator[ScriptedAgent]:
    agent = ScriptedAgent(report)
    application = web.Application()
    application.router.add_get(PATH, agent.answer)
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, LOOPBACK, agent.port).start()
    try:
        yield agent
    finally:
        agent.streams.clear()
        await runner.cleanup()
