"""Serves the findings of `pgregent doctor` to the web page. The first request imports the checks.

Anyone may request this report, so it starts no costly work, and omits what would help an attacker.
"""

import asyncio
import importlib
import ssl
from dataclasses import asdict
from functools import partial
from typing import Any

from aiohttp import web

from pgregent.common.ports.keyring import Key
from pgregent.common.utilities.api_urls import api_address
from pgregent.member.api.node import Node
from pgregent.member.api.responses import json_errors
from pgregent.member.api.shared import Shared

FRESH_S = 10.0
"""Seconds for which all requests get the same report."""


def routes(node: Node, key: Key, tls: ssl.SSLContext | None) -> list[web.RouteDef]:
    shared = Shared(partial(_public_report, node, key, tls), FRESH_S)

    async def get_report(_: web.Request) -> web.Response:
        return web.json_response(await shared.get())

    return [web.get("/pgregent/doctor", json_errors(get_report), allow_head=False)]


async def _public_report(node: Node, key: Key, tls: ssl.SSLContext | None) -> dict[str, Any]:
    for module in ("doctor.examine", "doctor.public", "web_page.resources"):
        await asyncio.to_thread(importlib.import_module, f"pgregent.operations.{module}")
    from pgregent.operations.doctor.examine import examine_regularly
    from pgregent.operations.doctor.public import public_report
    from pgregent.operations.web_page.resources import resources

    agents = {n: at for n, r in node.records.items() if (at := api_address(r.api_url))}
    findings, cluster = await examine_regularly(agents, key, tls, {})
    return {
        **asdict(public_report(node.scope, findings, cluster)),
        "resources": resources(cluster) if cluster else None,
        "at": round(node.state.epoch, 1),
    }
