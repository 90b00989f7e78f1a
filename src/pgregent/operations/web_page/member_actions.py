"""The route of the web page's dialogs. Its first request imports the code of the commands."""

import asyncio
import importlib
from functools import partial
from typing import Any

from aiohttp import web

from pgregent.common.client.client import Client
from pgregent.common.utilities.threads import start_thread
from pgregent.member.api.body import invalid_value, read_object
from pgregent.member.api.node import Node
from pgregent.member.api.responses import json_errors
from pgregent.member.api.signed.route import Served, respond

PATH = "/ui/action"


def routes(node: Node, client: Client) -> list[web.RouteDef]:
    """Return the route for the requests in `action_requests.py`. It responds 409 with the reason if
    an agent refuses, and 503 if one is unreachable or the operation has failed."""

    async def act(request: web.Request) -> web.Response:
        if request.content_type != "application/json":
            # Browsers send this content type across origins only after a preflight request.
            raise web.HTTPUnsupportedMediaType(reason="expected application/json")
        body = await read_object(request)
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.web_page.operations")
        from pgregent.operations.web_page.operations import ANSWERS, target_of

        by_action = {kind.action: kind for kind in ANSWERS}
        if (kind := by_action.get(str(body.get("action")))) is None:
            raise invalid_value("action", body.get("action"), f"one of {', '.join(by_action)}")
        answer = partial(ANSWERS[kind], target_of(node, client))

        async def answer_in_thread(asked: Any) -> object:
            return await start_thread(partial(answer, asked), "web page")

        return await respond(Served(kind, answer_in_thread), body)

    return [web.post(PATH, json_errors(act))]
