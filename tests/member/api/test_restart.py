"""Tests that POST /restart and /reinitialize respond with Patroni's status codes and texts."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from typing import Any

import aiohttp
import pytest

from pgregent.common.messages.status import ProcessIds
from pgregent.core.effects import Clone
from pgregent.core.events import Event, Reinitialize, Restart
from pgregent.core.state import State
from pgregent.core.state.operations import Reinitializing, Restarting
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.api import patroni_documents, restart
from pgregent.member.api.restart import RestartService
from tests.rigs.api.members import LOOPBACK, N1, node, primary, served, standby
from tests.rigs.waiting import LIMIT_S

Reaction = Callable[[State], None]
LATER = "2130-01-01T00:00+01:00"
STARTED_AGAIN = 7.0


class Agent:
    """The real server of a member whose core calls `react` for each event."""

    def __init__(self, state: State, react: Reaction) -> None:
        self.state, self.react = state, react
        self.node = node(state, processes=self._processes)
        self.events: list[Event] = []
        self.port = 0
        self.code = ""
        """The code of the last response."""

    def _processes(self) -> ProcessIds:
        return ProcessIds(postmaster=2 if self.state.process.started_at == STARTED_AGAIN else 1)

    def post(self, event: Event) -> None:
        self.events.append(event)
        asyncio.get_running_loop().call_soon(self._step, event)

    def _step(self, event: Event) -> None:
        self.react(self.state)
        self.node.operations.note_step(self.state, event)

    async def ask(self, path: str, body: Any = None, verb: str = "POST") -> tuple[int, str]:
        limit = aiohttp.ClientTimeout(total=LIMIT_S)
        data = None if body is None else json.dumps(body)
        async with (
            aiohttp.ClientSession(timeout=limit) as session,
            session.request(verb, f"http://{LOOPBACK}:{self.port}{path}", data=data) as answer,
        ):
            self.code = answer.headers.get("Pgregent-Code", "")
            return answer.status, await answer.text()


@contextlib.asynccontextmanager
async def agent(
    state: State, react: Reaction = lambda _: None, **of_node: Any
) -> AsyncIterator[Agent]:
    made = Agent(state, react)
    ours = made.node
    for key, value in of_node.items():
        setattr(ours, key, value)
    async with served(ours, RestartService(node=ours, post=made.post).routes()) as port:
        made.port = port
        yield made


def serving() -> State:
    state = primary()
    state.server.opened, state.dcs.reads, state.dcs.read_at = True, True, state.now
    return state


def in_steps(*steps: Reaction, every: float = 0.1) -> Reaction:
    """A core that does these one after another."""

    def react(state: State) -> None:
        steps[0](state)
        for number, step in enumerate(steps[1:], 1):
            asyncio.get_running_loop().call_later(number * every, step, state)

    return react


def begins(state: State) -> None:
    state.operations.restart = Restarting(since=0.0)


def starts(state: State) -> None:
    state.operations.restart = None
    state.process.started_at = STARTED_AGAIN
    state.server.opened = False


def opens(state: State) -> None:
    state.server.opened = True


def aborts(state: State) -> None:
    state.operations.restart, state.why = None, "an election has begun"


# --- a restart -----------------------------------------------------------------------------------


async def test_a_restart_is_over_when_a_primary_serves_again() -> None:
    opened: list[bool] = []

    def open_late(state: State) -> None:
        opened.append(True)
        opens(state)

    async with agent(serving(), in_steps(begins, starts, open_late)) as asked:
        assert await asked.ask("/restart") == (200, "restarted successfully")
        assert asked.events == [Restart()]
        assert opened


async def test_a_standby_has_not_restarted_until_it_accepts_connections() -> None:
    def recovers(state: State) -> None:
        starts(state)
        state.postgres = Postgres(PgState.STARTING)

    async with agent(standby(), in_steps(begins, recovers)) as asked:
        code, _ = await asked.ask("/restart", {"timeout": 1})
        assert (code, asked.code) == (503, "timed_out")


async def test_an_aborted_restart_reports_the_reason() -> None:
    async with agent(serving(), in_steps(begins, aborts)) as asked:
        assert await asked.ask("/restart", {}) == (503, f"restart failed: {asked.state.why}")
        assert asked.code == "operation_failed"


async def test_a_restart_that_takes_long() -> None:
    async with agent(serving(), begins) as asked:
        code, _ = await asked.ask("/restart", {"timeout": 1})
        assert (code, asked.code) == (503, "timed_out")


async def test_a_rejected_restart_reports_the_reason() -> None:
    async with agent(serving()) as asked:
        asked.state.dcs.reads, asked.state.dcs.error = False, "no answer"
        code, text = await asked.ask("/restart/", {})
        assert code == 503
        assert text.startswith("restart failed: the DCS is unavailable (no answer)")
        assert asked.events == []


@pytest.mark.parametrize(
    ("conditions", "holds"),
    [
        ({"role": "primary"}, True),
        ({"role": "replica"}, False),
        ({"role": "standby_leader"}, False),
        ({"postgres_version": "15.4"}, False),
        ({"postgres_version": "15.5"}, True),
        ({"restart_pending": True}, True),
        ({"role": "primary", "restart_pending": True, "postgres_version": "15.4"}, False),
    ],
)
async def test_conditions(conditions: dict[str, Any], holds: bool) -> None:
    known = {
        "server_version": lambda: 150004,
        "pending_restart": {"max_connections": ("100", "200")},
    }
    async with agent(serving(), in_steps(begins, starts, opens), **known) as asked:
        code, _ = await asked.ask("/restart", conditions)
        assert (code == 200) == holds
        assert (asked.events == [Restart()]) == holds
        assert holds or asked.code == "conditions_not_met"


async def test_no_restart_without_pending_parameters_or_a_known_version() -> None:
    async with agent(serving()) as asked:
        assert (await asked.ask("/restart", {"restart_pending": True}))[0] == 503
        # No server has reported its version.
        assert (await asked.ask("/restart", {"postgres_version": "99.0"}))[0] == 503
        assert asked.events == []


@pytest.mark.parametrize(
    ("body", "code", "words"),
    [
        ({"role": "leader"}, 400, "role: found 'leader', expected primary"),
        ({"postgres_version": "15"}, 400, "postgres_version: found '15', expected a version as in"),
        ({"timeout": "soon"}, 400, "timeout: found 'soon', expected a number of seconds above 0"),
        ({"timeout": 0}, 400, "timeout: found 0"),
        ({"member": "n1"}, 400, "unknown filter for the restart: 'member'"),
        ({"schedule": "soon"}, 422, "Unable to parse scheduled timestamp. It should be"),
        ({"schedule": 5}, 422, "Unable to parse scheduled timestamp"),
        ({"schedule": "2130-01-01T00:00"}, 400, "Timezone information is mandatory for the sched"),
        ({"schedule": "2020-01-01T00:00+01:00"}, 422, "Cannot schedule restart in the past"),
        ({"schedule": LATER, "role": "leader"}, 400, "role: found 'leader'"),
        ([1], 400, "expected a JSON object as the body"),
    ],
)
async def test_invalid_requests_are_rejected(body: Any, code: int, words: str) -> None:
    async with agent(serving()) as asked:
        found, text = await asked.ask("/restart", body)
        assert found == code
        assert words in text
        assert asked.events == []


async def test_a_restart_is_scheduled_once_and_cancelled() -> None:
    async with agent(serving()) as asked:
        conditions = {"schedule": LATER, "restart_pending": True}
        assert await asked.ask("/restart", conditions) == (202, "Restart scheduled")
        again = await asked.ask("/restart", {"schedule": LATER})
        assert again == (409, "Another restart is already scheduled")
        shown = {"schedule": "2130-01-01T00:00:00+01:00", "restart_pending": True}
        own = json.loads((await asked.ask("/patroni", verb="GET"))[1])
        assert own["scheduled_restart"] == shown
        cluster = json.loads((await asked.ask("/cluster", verb="GET"))[1])
        assert [m.get("scheduled_restart") for m in cluster["members"]] == [shown, None, None]
        deleted = await asked.ask("/restart", verb="DELETE")
        assert deleted == (200, "scheduled restart deleted")
        none = await asked.ask("/restart", verb="DELETE")
        assert none == (404, "no restarts are scheduled")
        assert asked.events == []


async def test_no_restart_is_scheduled_in_a_pause() -> None:
    async with agent(primary(paused=True)) as asked:
        code, _ = await asked.ask("/restart", {"schedule": LATER})
        assert (code, asked.code) == (500, "paused")


# --- reinitialize --------------------------------------------------------------------------------


def healthy_standby() -> State:
    """A standby whose primary serves."""
    state = standby()
    peer = state.peers["n1"]
    assert peer.record is not None
    peer.heard_at, state.dcs.reads = state.now, True
    return state


def waits(state: State) -> None:
    state.operations.reinit = Reinitializing(since=0.0)


def copies(state: State) -> None:
    state.operations.reinit, state.running_effect = None, Clone(source=N1, term=3)
    state.postgres = Postgres()


async def test_reinitialize_responds_once_the_clone_has_started() -> None:
    async with agent(healthy_standby(), in_steps(waits, copies)) as asked:
        body = {"force": True, "from_leader": True}
        assert await asked.ask("/reinitialize", body) == (200, "reinitialize started")
        assert asked.events == [Reinitialize(from_leader=True)]
        assert asked.state.running_effect == Clone(source=N1, term=3)


def test_patronictl_waits_for_the_clone_of_a_standby_that_keeps_serving() -> None:
    member = node(healthy_standby())
    assert patroni_documents.member_for_client("", member)["state"] == "running"
    waits(member.state)
    assert patroni_documents.member_for_client("", member)["state"] == "creating replica"
    assert member.is_replica


async def test_an_aborted_reinitialize_reports_the_reason() -> None:
    def no_more(state: State) -> None:
        state.operations.reinit, state.why = None, "an election has begun"

    async with agent(healthy_standby(), in_steps(waits, no_more)) as asked:
        assert await asked.ask("/reinitialize") == (503, f"rebuild failed: {asked.state.why}")
        assert asked.code == "operation_failed"


async def test_a_slow_reinitialize_counts_as_started(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restart, "_BEGIN_S", 0.3)
    async with agent(healthy_standby(), waits) as asked:
        assert await asked.ask("/reinitialize") == (200, "reinitialize started")


async def test_a_primary_is_not_reinitialized() -> None:
    async with agent(serving()) as asked:
        code, text = await asked.ask("/reinitialize", {})
        assert code == 503
        assert "n1 is the primary" in text
        assert asked.events == []
