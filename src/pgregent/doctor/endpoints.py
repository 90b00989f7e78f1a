"""The routes of `pgregent doctor`. Its checks are imported, and work, only on request."""

import ssl
from dataclasses import replace
from functools import partial
from typing import Any

from aiohttp import web

from pgregent.api.node import Node
from pgregent.api.responses import json_errors
from pgregent.api.shared import Shared, Work
from pgregent.api.signed.route import Served, signed_route
from pgregent.core import codec
from pgregent.doctor.messages import GatherFacts, RunProbes
from pgregent.ports.keyring import Key

FACTS_FRESH_S = 0.5
PAGE_FRESH_S = 10.0
"""Seconds for which all requests get the same answer. Anyone may request the page's."""


def routes(
    node: Node, key: Key, tls: ssl.SSLContext | None, gather: Work, probe: Work
) -> list[web.RouteDef]:
    """`gather` returns this member's `core.doctor.facts.Facts`, and `probe` its `Probes`."""
    page = Shared(partial(_public_report, node, key, tls), PAGE_FRESH_S)

    async def post(work: Shared, _: object) -> web.Response:
        return web.Response(body=codec.encode(await work.get()), content_type="application/json")

    async def get_report(_: web.Request) -> web.Response:
        return web.json_response(await page.get())

    return [
        signed_route(key, Served(GatherFacts, partial(post, Shared(gather, FACTS_FRESH_S)))),
        signed_route(key, Served(RunProbes, partial(post, Shared(probe, 0.0)))),
        web.get("/pgregent/doctor", json_errors(get_report), allow_head=False),
    ]


async def _public_report(node: Node, key: Key, tls: ssl.SSLContext | None) -> dict[str, Any]:
    from pgregent.doctor.checks.backups import summarize
    from pgregent.doctor.examine import examine
    from pgregent.doctor.findings import KINDS
    from pgregent.doctor.report import report
    from pgregent.web_page.resources import resources

    agents = {n: at for n, r in node.records.items() if (at := codec.api_address(r.api_url))}
    # Anyone may request this report, so it starts no server and tries no login.
    findings, cluster = await examine(agents, key, tls, probe=False)
    # pgBackRest's errors name the repository's address, and values from its configuration.
    text = "could not read the backup repository"
    findings = [replace(f, text=text) if f.kind == "repository_unreadable" else f for f in findings]
    private = (name for name, kind in KINDS.items() if kind.private)
    document = report(node.scope, findings, private)
    document["resources"] = resources(cluster) if cluster else None
    return {**document, "backups": summarize(cluster), "at": round(node.state.epoch, 1)}
