"""Tests that POST /switchover and /failover respond with Patroni's status codes and texts."""

import asyncio
import contextlib
import json
import socket
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from datetime import datetime
from typing import Any

import aiohttp
import pytest

from pgregent.common.client.client import Client
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Event, Switchover
from pgregent.core.state import State
from pgregent.core.state.operations import SwitchingOver
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import SyncSet
from pgregent.member.api import configuration, switchover
from pgregent.member.api.schedule import ScheduledSwitchover
from pgregent.member.api.switchover import SwitchoverService, forward_switchover
from tests.member.api.switchover_helpers import (
    KEY,
    LATER,
    PAST,
    FakeSchedule,
    never_forward,
    operations,
)
from tests.rigs.api.members import (
    LOOPBACK,
    N1,
    N2,
    N3,
    REGISTER,
    STANDBY,
    node,
    primary,
    record,
    served,
    standby,
    with_register,
)
from tests.rigs.waiting import LIMIT_S

FAILURE = "the candidate can no longer take over"
Reaction = Callable[[State, Event], None]


class Agent:
    """The real server of a member whose core calls `react` for each event."""

    def __init__(self, state: State, react: Reaction) -> None:
        self.state, self.react = state, react
        self.events: list[Event] = []
        self.reloads = 0
        self.later = FakeSchedule()
        self.port = 0
        self.code = ""
        """The code of the last response."""

    def reload(self) -> None:
        self.reloads += 1

    def post(self, event: Event) -> None:
        self.events.append(event)
        asyncio.get_running_loop().call_soon(self.react, self.state, event)

    async def ask(self, path: str, body: Any, verb: str = "POST") -> tuple[int, str]:
        limit, url = aiohttp.ClientTimeout(total=LIMIT_S), f"http://{LOOPBACK}:{self.port}{path}"
        async with (
            aiohttp.ClientSession(timeout=limit) as session,
            session.request(verb, url, data=json.dumps(body)) as answer,
        ):
            self.code = answer.headers.get("Pgregent-Code", "")
            return answer.status, await answer.text()


def takes_over(state: State, event: Event) -> None:
    """n2 is elected and accepts writes."""
    register = replace(
        REGISTER, term=4, primary=N2, sync_sets=(SyncSet(primary=N2, k=1, members=(N1,)),)
    )
    with_register(state, **{f: getattr(register, f) for f in ("term", "primary", "sync_sets")})
    state.peers["n2"].record = record(N2, STANDBY, serving=True)
    state.operations.switchover = None


def stalls(state: State, event: Event) -> None:
    """The core starts the switchover, and makes no progress."""
    assert isinstance(event, Switchover)
    state.operations.switchover = SwitchingOver(since=0.0, request=event)


def aborts(state: State, event: Event) -> None:
    stalls(state, event)

    def ends() -> None:
        state.operations.switchover, state.operations.last.switchovers = (
            None,
            state.operations.last.switchovers + 1,
        )
        state.operations.last.switchover_failure = FAILURE

    asyncio.get_running_loop().call_later(0.2, ends)


@contextlib.asynccontextmanager
async def agent(
    state: State, react: Reaction = stalls, ask: switchover.ForwardToPrimary = never_forward
) -> AsyncIterator[Agent]:
    made = Agent(state, react)
    subject = node(state)
    routes = SwitchoverService(subject, made.post, ask, made.later).routes()
    routes += configuration.reload_routes(made.reload)
    async with served(subject, routes) as made.port:
        yield made


def ready_for_switchover() -> State:
    """n1 serves, and n2 could take over."""
    state = primary()
    state.dcs.read_at = state.now
    return state


@pytest.mark.parametrize(
    ("path", "body", "event", "text"),
    [
        (
            "/switchover",
            {"leader": "n1"},
            Switchover(term=3, candidate=""),
            "Successfully switched over",
        ),
        (
            "/switchover",
            {"leader": "n1", "candidate": "n2"},
            Switchover(term=3, candidate="n2"),
            "Successfully",
        ),
        (
            "/switchover/",
            {"leader": "n1", "member": "n2"},
            Switchover(term=3, candidate="n2"),
            "Successfully",
        ),
        (
            "/failover",
            {"candidate": "n2"},
            Switchover(term=3, candidate="n2"),
            "Successfully failed over",
        ),
        (
            "/failover",
            {"leader": "n1", "candidate": "n2"},
            Switchover(term=3, candidate="n2"),
            "Successfully switched over",
        ),
    ],
)
async def test_switchover_and_failover_succeed(
    path: str, body: Any, event: Event, text: str
) -> None:
    async with agent(ready_for_switchover(), takes_over) as asked:
        code, message = await asked.ask(path, body)
        assert code == 200
        assert message.startswith(text)
        assert message.endswith(' over to "n2"')
        assert asked.events == [event]


async def test_response_names_a_primary_other_than_the_candidate() -> None:
    state = with_register(
        ready_for_switchover(), sync_sets=(SyncSet(primary=N1, k=1, members=(N2, N3)),)
    )
    async with agent(state, takes_over) as asked:
        answer = await asked.ask("/switchover", {"leader": "n1", "candidate": "n3"})
        assert answer == (200, 'Switched over to "n2" instead of "n3"')


@pytest.mark.parametrize(
    ("path", "body", "expected", "words"),
    [
        ("/failover", {"leader": "n1"}, 400, "Failover could be performed only to a specific cand"),
        ("/switchover", {"candidate": "n2"}, 400, "Switchover could be performed only from a spec"),
        ("/switchover", {"leader": "n1", "candidate": "n1"}, 400, "target and source are the same"),
        ("/switchover", {"leader": "n2"}, 412, "leader name does not match"),
        ("/switchover", {"leader": "n1", "candidate": "n9"}, 412, "candidate does not exists"),
        ("/failover", {"candidate": "n1"}, 412, "n1 is already the leader"),
        (
            "/switchover",
            {"leader": "n1", "candidate": "n3"},
            412,
            "n3 is not a synchronous standby",
        ),
        ("/switchover", {"leader": "n1", "scheduled_at": "soon"}, 422, "Unable to parse scheduled"),
        ("/switchover", {"leader": "n1", "scheduled_at": LATER[:-6]}, 400, "Timezone information"),
        ("/switchover", {"leader": "n1", "scheduled_at": PAST}, 422, "Cannot schedule switchover"),
        ("/switchover", {"leader": "n2", "scheduled_at": LATER}, 412, "n1 is the leader"),
        (
            "/failover",
            {"candidate": "n2", "scheduled_at": LATER},
            400,
            "Failover can't be scheduled",
        ),
        ("/switchover", {"leader": 5}, 400, "leader: found 5"),
        ("/switchover", {}, 400, "expected a non-empty JSON object"),
        ("/failover", [], 400, "expected a non-empty JSON object"),
    ],
)
async def test_invalid_requests_are_rejected(
    path: str, body: Any, expected: int, words: str
) -> None:
    async with agent(ready_for_switchover()) as asked:
        code, text = await asked.ask(path, body)
        assert (code, asked.events) == (expected, [])
        assert words in text


async def test_a_switchover_is_scheduled_and_cancelled() -> None:
    async with agent(ready_for_switchover()) as asked:
        body = {"leader": "n1", "candidate": "n3", "scheduled_at": LATER}
        assert await asked.ask("/switchover", body) == (202, "Switchover scheduled")
        at = datetime.fromisoformat(LATER)
        assert asked.later.switchover == ScheduledSwitchover(at=at, leader="n1", candidate="n3")
        deleted = await asked.ask("/switchover", {}, "DELETE")
        assert deleted == (200, "scheduled switchover deleted")
        none = await asked.ask("/switchover", {}, "DELETE")
        assert none == (404, "no switchover is scheduled")
        asked.later.fails = Unavailable("dcs", "silent")
        message = "failed to write failover key into DCS: dcs: silent"
        assert await asked.ask("/switchover", body) == (503, message)
        assert (await asked.ask("/switchover", {}, "DELETE"))[0] == 503
        asked.later.fails = Refused("changed", "state_changed")
        assert await asked.ask("/switchover", {}, "DELETE") == (409, "changed")
        assert asked.code == "state_changed"
        assert asked.events == []


async def test_no_switchover_is_scheduled_while_paused() -> None:
    async with agent(primary(paused=True)) as asked:
        refused = await asked.ask("/switchover", {"leader": "n1", "scheduled_at": LATER})
        assert refused == (400, "Can't schedule switchover in the paused state")
        assert asked.code == "paused"


async def test_without_a_primary() -> None:
    state = with_register(ready_for_switchover(), electing=True)
    async with agent(state) as asked:
        code, _ = await asked.ask("/failover", {"candidate": "n2"})
        assert (code, asked.code, asked.events) == (412, "no_primary", [])


async def test_an_aborted_switchover_reports_the_reason() -> None:
    async with agent(ready_for_switchover(), aborts) as asked:
        code, text = await asked.ask("/switchover", {"leader": "n1"})
        assert (code, asked.code) == (503, "operation_failed")
        assert text.startswith("Switchover failed: ") and text.endswith(FAILURE)


async def test_a_primary_that_is_elected_again_has_not_switched_over() -> None:
    def is_elected_again(state: State, event: Event) -> None:
        with_register(state, term=4)

    async with agent(ready_for_switchover(), is_elected_again) as asked:
        code, _ = await asked.ask("/switchover", {"leader": "n1"})
        assert (code, asked.code) == (503, "operation_failed")


async def test_a_stalled_switchover_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(switchover, "WAIT_S", 0.04)
    async with agent(ready_for_switchover()) as asked:
        code, text = await asked.ask("/failover", {"candidate": "n2"})
        assert (code, asked.code) == (503, "timed_out")
        assert text.startswith("Failover status unknown")  # As in Patroni.


async def test_switchover_fails_if_the_old_primary_serves_again() -> None:
    """As seen by a standby, which has only the primary's records."""
    state = standby()

    async def begin(api_url: str, asked: Switchover) -> None:
        peer = state.peers["n1"]
        served_before, peer.record = peer.record, record(N1, STANDBY)

        def again() -> None:
            peer.record = served_before

        asyncio.get_running_loop().call_later(0.3, again)

    async with agent(state, ask=begin) as asked:
        code, text = await asked.ask("/switchover", {"leader": "n1"})
        assert (code, text.split(":")[0]) == (503, "Switchover failed")


# --- at a standby --------------------------------------------------------------------------------


async def test_a_standby_forwards_the_request_to_the_primary() -> None:
    leader = ready_for_switchover()
    posted: list[Event] = []
    async with served(node(leader), operations(node(leader), posted.append).routes()) as port:
        state = standby()
        peer = state.peers["n1"]
        assert peer.record
        peer.record = replace(peer.record, api_url=f"http://{LOOPBACK}:{port}/patroni")
        forward = Client(KEY, None)

        async def begin(api_url: str, asked: Switchover) -> None:
            await forward_switchover(forward, api_url, asked)
            with_register(
                state, term=4, primary=N2, sync_sets=(SyncSet(primary=N2, k=1, members=(N1,)),)
            )
            state.postgres = replace(state.postgres, state=PgState.PRIMARY)
            state.server.opened, state.server.closed_to_clients = True, False

        async with agent(state, ask=begin) as asked:
            code, text = await asked.ask("/switchover", {"leader": "n1", "candidate": "n3"})
            assert (code, posted) == (412, [])
            assert "n3 is not a synchronous standby" in text
            answer = await asked.ask("/switchover", {"leader": "n1"})
            assert posted == [Switchover(term=3, candidate="")]
            assert answer == (200, 'Successfully switched over to "n2"')


@pytest.mark.parametrize(
    ("error", "code", "words"),
    [
        (Refused("not now"), 412, "switchover is not possible: not now"),
        (Unavailable("peer", "silent"), 503, "switchover is not possible: peer: silent"),
    ],
)
async def test_the_primarys_error_is_passed_on(error: Exception, code: int, words: str) -> None:
    async def refuse(api_url: str, asked: Switchover) -> None:
        raise error

    async with agent(standby(), ask=refuse) as asked:
        assert await asked.ask("/switchover", {"leader": "n1"}) == (code, words)


async def test_a_forwarded_refusal_keeps_its_code() -> None:
    leader = node(ready_for_switchover())
    async with served(leader, operations(leader, lambda _: None).routes()) as port:

        async def forward(api_url: str, asked: Switchover) -> None:
            url = f"http://{LOOPBACK}:{port}/patroni"
            await forward_switchover(Client(KEY), url, Switchover(term=2))

        async with agent(standby(), ask=forward) as asked:
            status, _ = await asked.ask("/switchover", {"leader": "n1"})
            assert (status, asked.code) == (412, "state_changed")


async def test_forwarding_fails_if_the_agent_is_down_or_has_another_key() -> None:
    with socket.socket() as silent:
        # Nobody listens on it, and nobody else can.
        silent.bind((LOOPBACK, 0))
        url = f"http://{LOOPBACK}:{silent.getsockname()[1]}/patroni"
        with pytest.raises(Unavailable, match="no answer"):
            await forward_switchover(Client(KEY), url, Switchover(term=3))
    leader = ready_for_switchover()
    async with served(node(leader), operations(node(leader), lambda _: None).routes()) as port:
        url = f"http://{LOOPBACK}:{port}/patroni"
        with pytest.raises(Unavailable) as failed:
            await forward_switchover(Client(b"another"), url, Switchover(term=3))
        assert failed.value.code == "unauthorized"


async def test_a_reload() -> None:
    async with agent(ready_for_switchover()) as asked:
        assert await asked.ask("/reload", {}) == (202, "reload scheduled")
        assert asked.reloads == 1
