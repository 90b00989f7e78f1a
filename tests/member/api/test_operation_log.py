"""A request's ID leads to its operation in the status, and the outcome there is final."""

from dataclasses import replace

import pytest

from pgregent.common.client.client import Client
from pgregent.common.messages.operations import RestartServer, StartSwitchover
from pgregent.common.messages.progress import Operation
from pgregent.common.messages.status import FAILED, RUNNING, SUCCEEDED, ProcessIds
from pgregent.core.errors import Refused
from pgregent.core.events import Event, Restart, StartUpgrade, Switchover, Tick
from pgregent.core.operations.restart import begin_restart, end_restart
from pgregent.core.reasons import ELECTION_STARTED
from pgregent.core.state.operations import SwitchingOver
from pgregent.member.api.node import Node
from pgregent.member.api.status import own_status, run_id
from tests.member.api.switchover_helpers import KEY, operations
from tests.rigs.api.members import (
    LOOPBACK,
    N1,
    N2,
    PRIMARY,
    STANDBY,
    node,
    primary,
    record,
    served,
    standby,
    with_register,
)
from tests.rigs.api.statuses import status_with

OLD = ProcessIds(postmaster=1)


@pytest.fixture
def member() -> Node:
    return node(standby(), processes=lambda: OLD)


async def request_restart(member: Node, *, begins: bool = True) -> str:
    """Return the ID. Unless it `begins`, the core has yet to take the request."""
    posted: list[Event] = []
    async with served(member, operations(member, posted.append).routes()) as port:
        request = RestartServer(started_at=run_id(member.state))
        started = await Client(KEY).ask("n2", (LOOPBACK, port), request)
    if begins:
        begin_restart(member.state, Restart())
        member.operations.note_step(member.state, *posted)
    return started.id


def outcome_of(member: Node, operation_id: str) -> str:
    found = own_status(member).operation(operation_id)
    assert found is not None
    return found.outcome


def complete_restart(member: Node) -> None:
    member.state.operations.restart = None
    member.processes = lambda: replace(OLD, postmaster=2)


async def test_a_request_that_the_core_has_not_taken_has_not_failed(member: Node) -> None:
    restart = await request_restart(member, begins=False)
    member.operations.note_step(member.state, Tick())
    assert outcome_of(member, restart) == RUNNING
    member.operations.note_step(member.state, Restart())
    assert outcome_of(member, restart) == FAILED


async def test_a_later_restart_does_not_turn_a_failure_into_a_success(member: Node) -> None:
    first = await request_restart(member)
    assert not member.operations.note_step(member.state, Tick())
    end_restart(member.state, ELECTION_STARTED)
    assert member.operations.note_step(member.state, Tick())
    second = await request_restart(member)
    assert outcome_of(member, second) == RUNNING
    complete_restart(member)
    listed = [(one.id, one.kind, one.outcome, one.code) for one in own_status(member).operations]
    assert listed == [
        (first, "restart", FAILED, ELECTION_STARTED.code),
        (second, "restart", SUCCEEDED, ""),
    ]


def test_a_switchover_stays_a_success_if_nobody_asks_before_the_switch_back() -> None:
    state = primary()
    member = node(state)

    def step(event: Event) -> None:
        """Do what the agent does after each step of the core."""
        if member.operations.note_step(state, event):
            own_status(member)

    request = StartSwitchover(term=3, candidate="n2")
    with member.operations.starting(Operation.of_switchover("n1", request)) as started:
        state.operations.switchover = SwitchingOver(since=0.0, request=Switchover(term=3))
        step(Switchover(term=3))
    state.operations.switchover = None
    with_register(state, seq=8, term=4, primary=N2).postgres = STANDBY
    step(Tick())
    state.peers["n2"].record = record(N2, PRIMARY, serving=True)
    step(Tick())
    state.peers["n2"].record = record(N2, STANDBY)
    with_register(state, seq=9, term=5, primary=N1).postgres = PRIMARY
    step(Tick())
    assert own_status(member).serving
    assert outcome_of(member, started.id) == SUCCEEDED


async def test_a_refused_request_is_not_listed(member: Node) -> None:
    restart = await request_restart(member)
    with pytest.raises(Refused):
        await request_restart(member)
    assert [one.id for one in own_status(member).operations] == [restart]


def test_an_upgrade_is_listed_before_the_register_has_it_and_only_once(member: Node) -> None:
    before = own_status(member)
    assert before.register is not None
    seq = before.register.seq
    upgrade = replace(Operation.of("upgrade", before), id=str(seq + 1), upgrade_id=seq + 1)
    with member.operations.starting(upgrade) as started:
        pass
    assert outcome_of(member, started.id) == RUNNING
    member.operations.note_step(member.state, StartUpgrade(seq=seq, bin_dir="/new", major=19))
    assert outcome_of(member, started.id) == FAILED
    stored_late = status_with(upgrade={"id": seq + 1, "pending": True})
    assert [(one.id, one.outcome) for one in member.operations.update(stored_late)] == [
        (started.id, RUNNING)
    ]
