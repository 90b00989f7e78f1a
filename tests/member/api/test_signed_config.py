"""Tests how the REST API authenticates and validates signed requests to change the configuration,
and how it handles concurrent changes."""

import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from pgregent.common.client.client import Client
from pgregent.common.messages.configuration import ShowConfig
from pgregent.common.messages.signing import EDIT_CONFIG, HEADER, RELOAD, SHOW_CONFIG, sign
from pgregent.common.ports.keyring import AgentKeys, Keyring
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.dynamic_config import DynamicConfig
from pgregent.member.api.signed.config import SignedConfig
from pgregent.member.config.load import parse_dynamic
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.waiting import LIMIT_S

KEY = b"the cluster's key"
DCS_KEY = "/service/demo/config"
INITIAL = {"synchronous_mode": True, "postgresql": {"parameters": {"work_mem": "8MB"}}}
CHANGED = {"synchronous_mode": "quorum", "ttl": 20}


@dataclass
class Agent:
    dcs: MemoryDcs
    port: int = 0
    reloads: list[Exception | Sequence[str]] = field(
        default_factory=list[Exception | Sequence[str]]
    )
    """The outcomes of the next reloads."""

    async def reload(self) -> Sequence[str]:
        end = self.reloads.pop(0)
        if isinstance(end, Exception):
            raise end
        return end

    async def ask(self, path: str, asked: Any, key: bytes = KEY) -> tuple[int, Any]:
        body = asked if isinstance(asked, bytes) else json.dumps(asked).encode()
        if path == SHOW_CONFIG:
            reply = await Client(key).post("n1", (LOOPBACK, self.port), ShowConfig(), LIMIT_S)
            return reply.status, reply.document
        limit = aiohttp.ClientTimeout(total=LIMIT_S)
        async with (
            aiohttp.ClientSession(timeout=limit) as session,
            session.post(
                f"http://{LOOPBACK}:{self.port}{path}",
                data=body,
                headers={HEADER: sign(key, path, body)},
            ) as answer,
        ):
            return answer.status, await answer.json()

    async def stored(self) -> Any:
        return json.loads((await self.dcs.read(DCS_KEY))[DCS_KEY].value)


@pytest.fixture
async def there(tmp_path: Path) -> AsyncIterator[Agent]:
    made = Agent(MemoryDcs())
    stored = DynamicConfig(made.dcs, DCS_KEY, tmp_path, parse_dynamic(json.dumps(INITIAL), "f").dcs)
    await stored.load(lambda _: None)
    async with contextlib.AsyncExitStack() as stack:
        routes = SignedConfig(KEY, stored, made.reload).routes()
        made.port = await stack.enter_async_context(served(node(primary()), routes))
        yield made


async def test_a_key_counts_as_soon_as_the_members_file_has_it(tmp_path: Path) -> None:
    """Members that have the new key already make this one read its file once a second."""
    in_file, agent = [KEY], Agent(MemoryDcs(), reloads=[[]])
    stored = DynamicConfig(agent.dcs, DCS_KEY, tmp_path, parse_dynamic("{}", "f").dcs)
    keyring = Keyring(AgentKeys.weak(KEY), lambda: AgentKeys.weak(in_file[-1]))
    routes = SignedConfig(keyring, stored, agent.reload).routes()
    async with served(node(primary()), routes) as agent.port:
        assert (await agent.ask(RELOAD, {}, b"new"))[0] == 401
        in_file.append(b"new")
        assert (await agent.ask(RELOAD, {}, b"new"))[0] == 200


async def test_a_change_of_the_version_that_was_shown_is_stored(there: Agent) -> None:
    code, shown = await there.ask(SHOW_CONFIG, {})
    assert (code, shown["config"]) == (200, INITIAL)
    asked = {"config": CHANGED, "version": shown["version"]}
    assert await there.ask(EDIT_CONFIG, asked) == (200, {"stored": True})
    assert await there.stored() == CHANGED


async def test_a_change_of_an_older_version_is_refused_also_when_it_is_sent_again(
    there: Agent,
) -> None:
    _, shown = await there.ask(SHOW_CONFIG, {})
    first = {"config": CHANGED, "version": shown["version"]}
    await there.ask(EDIT_CONFIG, first)
    _, now = await there.ask(SHOW_CONFIG, {})
    await there.ask(EDIT_CONFIG, {"config": INITIAL, "version": now["version"]})
    code, answer = await there.ask(EDIT_CONFIG, first)
    assert (code, answer["code"]) == (409, "config_changed")
    assert await there.stored() == INITIAL


async def test_an_invalid_configuration_is_rejected(there: Agent) -> None:
    _, shown = await there.ask(SHOW_CONFIG, {})
    asked = {"config": {**CHANGED, "ttl": "long"}, "version": shown["version"]}
    code, answer = await there.ask(EDIT_CONFIG, asked)
    assert (code, answer["code"]) == (422, "invalid_value")
    assert "ttl: " in answer["error"] and '"long"' in answer["error"]
    assert await there.stored() == INITIAL


async def test_an_unreachable_dcs(there: Agent) -> None:
    there.dcs.set_unavailable()
    for path, asked in ((SHOW_CONFIG, {}), (EDIT_CONFIG, {"config": CHANGED, "version": 1})):
        code, answer = await there.ask(path, asked)
        assert (code, answer["error"].startswith("dcs: ")) == (503, True)


@pytest.mark.parametrize("path", [SHOW_CONFIG, EDIT_CONFIG, RELOAD])
async def test_a_request_with_another_key_is_rejected(there: Agent, path: str) -> None:
    there.reloads = [["it was reloaded"]]
    asked = {"config": CHANGED, "version": 1}
    assert (await there.ask(path, asked, b"another"))[0] == 401
    assert (await there.stored(), there.reloads) == (INITIAL, [["it was reloaded"]])


@pytest.mark.parametrize(
    "asked",
    [
        b"",
        {"config": CHANGED},
        {"config": [], "version": 1},
        {"config": CHANGED, "version": "1"},
        {"config": CHANGED, "version": True},
    ],
)
async def test_a_body_that_is_not_understood(there: Agent, asked: Any) -> None:
    code, answer = await there.ask(EDIT_CONFIG, asked)
    is_config_valid = isinstance(asked, dict) and asked["config"] == CHANGED
    assert code == 400 and (" version:" if is_config_valid else " config:") in answer["error"]
    assert await there.stored() == INITIAL


@pytest.mark.parametrize(
    ("end", "code", "answer"),
    [
        (["name was changed"], 200, {"remarks": ["name was changed"]}),
        (Refused("a.yml:1: x: y\na.yml:2: z"), 422, {"error": "a.yml:1: x: y; a.yml:2: z"}),
        (Unavailable("postgres", "gone"), 503, {"error": "postgres: gone"}),
    ],
)
async def test_a_reload_reports_its_result(there: Agent, end: Any, code: int, answer: Any) -> None:
    there.reloads = [end]
    assert await there.ask(RELOAD, {}) == (code, answer)
