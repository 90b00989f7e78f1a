"""The routes of `pgregent doctor`. Its checks are imported, and work, only on request."""

import asyncio
import ssl
import time
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from aiohttp import web

from pgregent.api.body import read_signed
from pgregent.api.node import Node
from pgregent.api.responses import json_errors
from pgregent.api.signing import FACTS, PROBES
from pgregent.core import codec, explain
from pgregent.core.heartbeat import record_of
from pgregent.ports.keyring import Key

FACTS_FRESH_S = 0.5
PAGE_FRESH_S = 10.0
"""Seconds for which all requests get the same answer. Anyone may request the page's."""


class Shared:
    """Does some work once for all who ask while it runs, or up to `fresh_s` seconds later."""

    def __init__(self, work: Callable[[], Coroutine[Any, Any, object]], fresh_s: float) -> None:
        self._work, self._fresh_s = work, fresh_s
        self._task: asyncio.Task[object] | None = None
        self._stale_at = 0.0

    async def get(self) -> object:
        if self._task is None or (self._task.done() and time.monotonic() >= self._stale_at):
            self._task = asyncio.create_task(self._run())
        return await asyncio.shield(self._task)

    async def _run(self) -> object:
        try:
            return await self._work()
        finally:
            self._stale_at = time.monotonic() + self._fresh_s


class Doctor:
    """`gather` returns this member's `core.doctor.facts.Facts`, and `probe` its `Probes`."""

    def __init__(
        self,
        node: Node,
        key: Key,
        tls: ssl.SSLContext | None,
        gather: Callable[[], Coroutine[Any, Any, object]],
        probe: Callable[[], Coroutine[Any, Any, object]],
    ) -> None:
        self._node, self._key, self._tls = node, key, tls
        self._facts = Shared(gather, FACTS_FRESH_S)
        self._probes = Shared(probe, 0.0)
        self._page = Shared(self._public_report, PAGE_FRESH_S)

    def routes(self) -> list[web.RouteDef]:
        return [
            web.post(FACTS, partial(self._post, self._facts)),
            web.post(PROBES, partial(self._post, self._probes)),
            web.get("/pgregent/doctor", json_errors(self._get_report), allow_head=False),
        ]

    async def _post(self, work: Shared, request: web.Request) -> web.Response:
        await read_signed(request, self._key)
        return web.Response(body=codec.encode(await work.get()), content_type="application/json")

    async def _get_report(self, _: web.Request) -> web.Response:
        return web.json_response(await self._page.get())

    async def _public_report(self) -> dict[str, Any]:
        from pgregent.api.examine import examine
        from pgregent.core.doctor.findings import KINDS
        from pgregent.core.doctor.report import report

        state = self._node.state
        records = explain.all_records(state, record_of(state))
        agents = {n: at for n, r in records.items() if (at := codec.api_address(r.api_url))}
        # Anyone may request this report, so it starts no server and tries no login.
        findings = await examine(agents, self._key, self._tls, probe=False)
        private = (name for name, kind in KINDS.items() if kind.private)
        return {**report(self._node.scope, findings, private), "at": round(state.epoch, 1)}
