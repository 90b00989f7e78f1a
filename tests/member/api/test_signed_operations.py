"""Tests that the REST API passes signed requests for operations to the core, and rejects those that
are replayed or have an invalid signature or body."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field, replace

import aiohttp
import pytest

from pgregent.common.messages.signing import (
    ACCEPT_LOSS,
    HEADER,
    RECREATE_REGISTER,
    REINITIALIZE,
    REMOVE,
    RESTART,
    SWITCHOVER,
    sign,
)
from pgregent.core.events import (
    AcceptLoss,
    Event,
    RecreateRegister,
    Reinitialize,
    Remove,
    Restart,
    Switchover,
)
from pgregent.core.state import State
from pgregent.core.state.dcs import RegisterLoss
from pgregent.member.api import body
from pgregent.member.api.status import run_id
from tests.member.api.switchover_helpers import operations
from tests.rigs.api.members import LOOPBACK, N2, node, primary, served, standby
from tests.rigs.waiting import LIMIT_S

KEY = b"the cluster's key"
ANOTHER = b"another one's key"


@dataclass
class Agent:
    """The real server, and the events that the requests posted."""

    port: int = 0
    code: str = ""
    """The code of the last response."""
    events: list[Event] = field(default_factory=list[Event])

    async def post(self, path: str, body: bytes, mac: str | None) -> tuple[int, str]:
        """The status and the error message."""
        headers = {} if mac is None else {HEADER: mac}
        url = f"http://{LOOPBACK}:{self.port}{path}"
        limit = aiohttp.ClientTimeout(total=LIMIT_S)
        async with (
            aiohttp.ClientSession(timeout=limit) as session,
            session.post(url, data=body, headers=headers) as answer,
        ):
            document = await answer.json()
            self.code = document.get("code", "")
            return answer.status, document.get("error", "")

    async def ask(self, path: str, asked: object) -> tuple[int, str]:
        """A request of somebody who holds the key."""
        body = asked if isinstance(asked, bytes) else json.dumps(asked).encode()
        return await self.post(path, body, sign(KEY, path, body))


@contextlib.asynccontextmanager
async def agent(state: State) -> AsyncIterator[Agent]:
    made = Agent()
    async with served(node(state), operations(node(state), made.events.append).routes()) as port:
        made.port = port
        yield made


def with_lost_register(state: State) -> State:
    """Mark the DCS as having lost the register."""
    state.dcs.loss = RegisterLoss(seq=0, beat=0)
    return state


async def test_accepted_requests_are_posted_to_the_core() -> None:
    async with agent(primary()) as asked:
        assert await asked.ask(SWITCHOVER, {"term": 3, "candidate": "n2"}) == (202, "")
        assert await asked.ask(SWITCHOVER, {"term": 3, "candidate": ""}) == (202, "")
        begun = asked.events
    async with agent(with_lost_register(primary())) as asked:
        assert await asked.ask(RECREATE_REGISTER, {"seq": 7}) == (202, "")
        begun += asked.events
        assert begun == [
            Switchover(term=3, candidate="n2"),
            Switchover(term=3, candidate=""),
            RecreateRegister(7),
        ]


async def test_a_restart_request_cannot_be_replayed() -> None:
    state = primary()
    state.server.opened, state.dcs.reads, state.dcs.read_at, state.process.started_at = (
        True,
        True,
        state.now,
        5.0,
    )
    async with agent(state) as asked:
        code, error = await asked.ask(RESTART, {"started_at": ""})
        assert (code, asked.code) == (409, "state_changed")
        assert asked.events == []
        assert await asked.ask(RESTART, {"started_at": run_id(state)}) == (202, "")
        state.dcs.reads = False
        code, error = await asked.ask(RESTART, {"started_at": run_id(state)})
        assert code == 409
        assert "the DCS is unavailable" in error
        assert asked.events == [Restart()]


async def test_a_reinitialize_request_cannot_be_replayed() -> None:
    state = standby()
    state.peer("n1").heard_at, state.dcs.reads = state.now, True
    async with agent(state) as asked:
        code, _ = await asked.ask(REINITIALIZE, {"incarnation": "an older one"})
        assert (code, asked.code) == (409, "state_changed")
        assert asked.events == []
        assert await asked.ask(REINITIALIZE, {"incarnation": state.me.id}) == (202, "")
        assert asked.events == [Reinitialize()]


async def test_accept_loss_and_remove() -> None:
    alone, serving = standby(), primary()
    for name in ("n1", "n3"):
        alone.peer(name).heard_at = alone.now - 60.0
    async with agent(alone) as asked:
        body = {"seq": 7, "missing": ["n1", "n3"]}
        code, error = await asked.ask(ACCEPT_LOSS, body)
        assert code == 409 and "no commits need to be lost" in error, "n2 is a synchronous standby"
        alone.durable = replace(alone.durable, incarnation=replace(N2, id="recloned"))
        assert await asked.ask(ACCEPT_LOSS, body) == (202, "")
        assert asked.events == [AcceptLoss(7, ("n1", "n3"))]
    serving.peer("n3").heard_at = serving.now - 60.0
    async with agent(serving) as asked:
        code, error = await asked.ask(REMOVE, {"name": "n3", "beat": 4})
        assert code == 409 and "n3 has sent a heartbeat in the meantime" in error
        assert await asked.ask(REMOVE, {"name": "n3", "beat": 5}) == (202, "")
        assert asked.events == [Remove("n3", 5)]


GOOD = json.dumps({"term": 3, "candidate": "n2"}).encode()
OTHER_BODY = json.dumps({"term": 3, "candidate": "n3"}).encode()


@pytest.mark.parametrize(
    "mac",
    [
        pytest.param(None, id="unsigned"),
        pytest.param("", id="empty"),
        pytest.param(sign(ANOTHER, SWITCHOVER, GOOD), id="another key"),
        pytest.param(sign(KEY, RECREATE_REGISTER, GOOD), id="another path"),
        pytest.param(sign(KEY, SWITCHOVER, OTHER_BODY), id="another body"),
        pytest.param(sign(KEY, SWITCHOVER, GOOD)[:-1], id="cut"),
        pytest.param("é" * 64, id="not ASCII"),
    ],
)
async def test_a_request_without_a_valid_signature_is_rejected(mac: str | None) -> None:
    async with agent(primary()) as asked:
        code, _ = await asked.post(SWITCHOVER, GOOD, mac)
        assert (code, asked.events) == (401, [])


async def test_a_mac_that_is_not_even_text() -> None:
    async with agent(primary()) as asked:
        mac = b"Pgregent-MAC: \xff\xfe\r\n"
        answer = await raw(asked.port, mac + b"Content-Length: %d\r\n" % len(GOOD), GOOD)
        assert answer.startswith(b"HTTP/1.1 401 ")


async def raw(port: int, headers: bytes, body: bytes) -> bytes:
    """Send a request with exactly these bytes as its body, and return the raw response."""
    reader, writer = await asyncio.open_connection(LOOPBACK, port)
    try:
        head = f"POST {SWITCHOVER} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"
        writer.write(head.encode() + headers + b"\r\n" + body)
        async with asyncio.timeout(LIMIT_S):
            return await reader.read()
    finally:
        writer.close()


@pytest.mark.parametrize(
    ("path", "asked"),
    [
        (SWITCHOVER, b""),
        (SWITCHOVER, b"{"),
        (SWITCHOVER, b"\xff"),
        (SWITCHOVER, b"[" * 100_000),
        (SWITCHOVER, [3, "n2"]),
        (SWITCHOVER, {"term": 3}),
        (SWITCHOVER, {"term": "third", "candidate": "n2"}),
        (SWITCHOVER, {"term": None, "candidate": "n2"}),
        (SWITCHOVER, {"term": True, "candidate": "n2"}),
        (SWITCHOVER, {"term": 3, "candidate": None}),
        (ACCEPT_LOSS, {"seq": 7, "missing": "n1"}),
        (REMOVE, {"name": "n3", "beat": "5"}),
        (RECREATE_REGISTER, {}),
        (RECREATE_REGISTER, b'{"seq": Infinity}'),
        (RECREATE_REGISTER, {"seq": 7.5}),
    ],
)
async def test_a_body_that_is_not_understood(path: str, asked: object) -> None:
    async with agent(with_lost_register(primary())) as there:
        code, error = await there.ask(path, asked)
        assert (code, there.events) == (400, [])
        assert path in error


@pytest.mark.parametrize(
    ("state", "path", "asked", "sentence"),
    [
        (standby(), SWITCHOVER, {"term": 3, "candidate": ""}, "n2 is not the primary"),
        (primary(), SWITCHOVER, {"term": 2, "candidate": ""}, "term"),
        (primary(), SWITCHOVER, {"term": 3, "candidate": "n3"}, "n3"),
        (standby(), ACCEPT_LOSS, {"seq": 6, "missing": []}, "state has changed in the meantime"),
        (standby(), ACCEPT_LOSS, {"seq": 7, "missing": ["n1"]}, "unreachable members has changed"),
        (standby(), ACCEPT_LOSS, {"seq": 7, "missing": []}, "the agent of n1 is running"),
        (primary(), REMOVE, {"name": "n1", "beat": 5}, "n1 is the primary"),
        (primary(), REMOVE, {"name": "n3", "beat": 5}, "stop its agent"),
        (standby(), REMOVE, {"name": "n3", "beat": 5}, "needs a primary that accepts writes"),
        (primary(), RECREATE_REGISTER, {"seq": 7}, "nothing to restore"),
        (
            with_lost_register(primary()),
            RECREATE_REGISTER,
            {"seq": 6},
            "copy of the register has changed",
        ),
    ],
)
async def test_a_rejection_gives_the_reason(
    state: State, path: str, asked: Mapping[str, object], sentence: str
) -> None:
    async with agent(state) as there:
        code, error = await there.ask(path, asked)
        assert (code, there.events) == (409, [])
        assert sentence in error


async def test_an_incomplete_body_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(body, "BODY_S", 0.04)
    monkeypatch.setattr("pgregent.member.api.server.LINGER_S", 0.1)
    async with agent(primary()) as asked:
        answer = await raw(asked.port, b"Content-Length: 1000\r\n", GOOD)
        assert answer.startswith(b"HTTP/1.1 408 ")
        assert asked.events == []


async def test_a_body_that_is_too_long() -> None:
    async with agent(primary()) as asked:
        code, _ = await asked.ask(SWITCHOVER, b" " * (2 << 20))
        assert (code, asked.events) == (413, [])


@pytest.mark.parametrize("path", [SWITCHOVER, RECREATE_REGISTER])
async def test_get_starts_no_operation(path: str) -> None:
    async with agent(with_lost_register(primary())) as asked, aiohttp.ClientSession() as session:
        async with session.get(f"http://{LOOPBACK}:{asked.port}{path}") as answer:
            assert answer.status == 405
        assert asked.events == []
