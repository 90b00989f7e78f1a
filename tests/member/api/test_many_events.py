"""Tests that requests for many events, which anybody may send, leave the agent's loop free."""

import asyncio
import threading
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from pgregent.common.messages.events import EVENTS_PATH
from pgregent.member.api.events import MAX_LIMIT, Events
from pgregent.member.api.server import application
from pgregent.member.config.public_texts import PublicTexts
from tests.rigs.api.events import GivenEvents
from tests.rigs.api.members import node, primary, served

EVENTS = [{"ts": ts, "event": "follow", "why": f"event {ts}", "term": 1} for ts in range(MAX_LIMIT)]


class WatchedTexts(PublicTexts):
    def __init__(self) -> None:
        super().__init__()
        self.threads: set[int] = set()

    def mask(self, text: str) -> str:
        self.threads.add(threading.get_ident())
        return super().mask(text)


async def test_many_events_are_not_prepared_on_the_loop() -> None:
    texts = WatchedTexts()
    events = Events(node(primary(), texts=texts), GivenEvents(EVENTS), None)
    assert len(await events.older(MAX_LIMIT)) == MAX_LIMIT
    async with TestClient(TestServer(application(events.routes()))) as client:
        answer = await client.get(EVENTS_PATH, params={"limit": MAX_LIMIT})
        assert (await answer.json())["events"] == EVENTS
    assert texts.threads
    assert threading.get_ident() not in texts.threads


async def test_requests_for_all_members_events_take_turns() -> None:
    steps: list[str] = []

    class OwnEvents(GivenEvents):
        def read(self, limit: int) -> Sequence[Any]:
            steps.append("read")
            return super().read(limit)

    async def answer(_: web.Request) -> web.Response:
        steps.append("asked")
        return web.json_response({"events": EVENTS[:1]})

    subject = node(primary())
    events = Events(subject, OwnEvents(EVENTS), None)
    async with served(node(primary()), [web.get(EVENTS_PATH, answer)]) as port:
        for peer in subject.state.peers.values():
            assert peer.record is not None
            peer.record = replace(peer.record, api_url=f"http://127.0.0.1:{port}/patroni")
        found = await asyncio.gather(*(events.older(1) for _ in range(3)))
    assert [len(one) for one in found] == [3, 3, 3]
    assert steps == ["asked", "asked", "read"] * 3
