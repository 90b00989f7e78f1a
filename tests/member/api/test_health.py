"""Tests which HTTP health checks a member passes in each of its states."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import aiohttp
import pytest

from pgregent.core.effects import Clone, Stop
from pgregent.core.events import Switchover
from pgregent.core.state import State
from pgregent.core.state.agent import Heartbeats
from pgregent.core.state.dcs import DcsView
from pgregent.core.state.operations import Operations, SwitchingOver
from pgregent.core.state.rejoining import CannotFollow, Rejoining
from pgregent.core.state.server import ServerRun
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import Position
from pgregent.member.api import health
from pgregent.member.api.node import Node
from tests.rigs.api.members import (
    END,
    LOOPBACK,
    N1,
    N2,
    N3,
    NOW,
    PRIMARY,
    STANDBY,
    node,
    primary,
    record,
    served,
    standby,
    state,
    with_register,
)

CHECKS = sorted(health.PATHS | {"/liveness", "/readiness"})
WRITES = {"/", "/primary", "/master", "/read-write", "/leader"}
READS = {"/read-only", "/read-only-sync", "/read-only-synchronous", "/read-only-quorum"}
UP = {"/health", "/liveness"}
SERVES = WRITES | READS | UP | {"/readiness"}
IN_QUORUM = UP | {"/replica", "/read-only", "/quorum", "/read-only-quorum", "/readiness"}
IN_SYNC = UP | {"/replica", "/read-only", "/sync", "/synchronous", "/readiness"}
IN_SYNC |= {"/read-only-sync", "/read-only-synchronous"}
ASYNC = UP | {"/replica", "/read-only", "/async", "/asynchronous", "/readiness"}
HOLDING = SwitchingOver(since=0.0, holding=True, request=Switchover(term=3))


def changed(made: State, **changes: Any) -> State:
    for key, value in changes.items():
        setattr(made, key, value)
    return made


SITUATIONS: dict[str, tuple[Callable[[], Node], set[str]]] = {
    "primary serves": (lambda: node(primary()), SERVES),
    "primary serves without the DCS, by grants": (
        lambda: node(
            with_granted(changed(primary(), dcs=DcsView(read_at=NOW - 60))),
        ),
        SERVES,
    ),
    "primary: an election": (lambda: node(with_register(primary(), electing=True)), UP),
    "primary: no lease": (
        lambda: node(changed(primary(), dcs=DcsView(reads=True, read_at=NOW - 6))),
        UP,
    ),
    "primary: lease expired since the last event": (
        lambda: node(changed(primary(), dcs=DcsView(reads=True, read_at=NOW - 4)), late=2.0),
        UP,
    ),
    "primary: not opened yet": (lambda: node(changed(primary(), server=ServerRun())), UP),
    "primary: held for a switchover": (
        lambda: node(changed(primary(), operations=Operations(switchover=HOLDING))),
        UP,
    ),
    "primary: killed": (
        lambda: node(changed(primary(), postgres=Postgres(PgState.STOPPED))),
        {"/liveness"},
    ),
    "primary: starts again": (
        lambda: node(changed(primary(), postgres=Postgres(PgState.STARTING))),
        {"/liveness"},
    ),
    "primary: does not answer": (
        lambda: node(changed(primary(), postgres=Postgres(PgState.UNKNOWN))),
        {"/liveness"},
    ),
    "primary: superseded": (lambda: node(with_register(primary(), term=4, primary=N2)), UP),
    "primary: recloned under the same name": (
        lambda: node(with_register(primary(), primary=replace(N1, id="another"))),
        UP,
    ),
    "primary: the agent's loop has stopped": (lambda: node(primary(), late=4.0), set()),
    "elected, not promoted yet": (
        lambda: node(with_register(standby(), term=4, primary=N2, sync_sets=())),
        ASYNC,
    ),
    "synchronous standby, quorum": (lambda: node(standby()), IN_QUORUM),
    "synchronous standby, on": (lambda: node(standby(), mode="on"), IN_SYNC),
    "asynchronous standby": (lambda: node(standby(N3)), ASYNC),
    "standby recloned under the same name": (
        lambda: node(state(replace(N2, id="another"), STANDBY)),
        ASYNC,
    ),
    "standby is not load-balanced": (
        lambda: node(standby(noloadbalance=True)),
        UP | {"/readiness"},
    ),
    "standby lags by more than the maximum": (
        lambda: node(standby(postgres=replace(STANDBY, replay_lsn=END - 2 * 1048576))),
        IN_QUORUM - {"/readiness"},
    ),
    "standby does not stream": (
        lambda: node(standby(postgres=replace(STANDBY, streaming=False))),
        IN_QUORUM - {"/readiness"},
    ),
    "standby: the primary has heard only its previous agent": (
        lambda: node(changed(standby(), heartbeats=Heartbeats(sent_at={9000: 0.0}))),
        IN_QUORUM - {"/readiness"},
    ),
    "standby never heard of the primary": (
        lambda: node(without_primary(standby())),
        IN_QUORUM - {"/readiness"},
    ),
    "standby: replay is paused": (
        lambda: node(standby(postgres=replace(STANDBY, replay_paused=True))),
        IN_QUORUM - {"/quorum", "/read-only-quorum", "/readiness"},
    ),
    "standby during an election": (
        lambda: node(with_register(standby(), electing=True)),
        IN_QUORUM,
    ),
    "standby has to be rewound": (
        lambda: node(changed(standby(), rejoining=Rejoining(cannot_follow=CannotFollow(3)))),
        UP,
    ),
    "standby of another cluster": (
        lambda: node(standby(postgres=replace(STANDBY, system_id="1"))),
        UP,
    ),
    "standby is being stopped": (
        lambda: node(changed(standby(), running_effect=Stop(immediate=False))),
        {"/liveness"},
    ),
    "standby is being cloned": (
        lambda: node(
            changed(
                standby(),
                running_effect=Clone(source=N1, term=3),
                postgres=Postgres(PgState.ABSENT),
            )
        ),
        {"/liveness"},
    ),
    "standby: the agent's loop has stopped": (lambda: node(standby(), late=4.0), set()),
    "nothing is known yet": (
        lambda: node(changed(state(N1, Postgres()), dcs=DcsView(reads=True))),
        {"/liveness"},
    ),
}


def with_granted(made: State) -> State:
    peer = made.peers["n2"]
    peer.granted_at, peer.granted_term = NOW - 0.1, 3
    return made


def without_primary(made: State) -> State:
    made.peers["n1"].record = None
    return made


async def codes(subject: Node, paths: list[str]) -> dict[str, int]:
    found: dict[str, int] = {}
    async with served(subject) as port, aiohttp.ClientSession() as session:
        for path in paths:
            async with session.get(f"http://{LOOPBACK}:{port}{path}") as answer:
                found[path] = answer.status
    return found


@pytest.mark.parametrize("situation", SITUATIONS)
async def test_each_check_in_each_situation(situation: str) -> None:
    make, passes = SITUATIONS[situation]
    expected = {path: 200 if path in passes else 503 for path in CHECKS}
    assert await codes(make(), CHECKS) == expected


LAG = 512
"""What the standby has not replayed; it has received all but 256 bytes."""


@pytest.mark.parametrize(
    ("asked", "code"),
    [
        ("/replica?lag=512", 200),
        ("/replica?lag=511", 503),
        ("/replica?lag=512B", 200),
        ("/replica?lag=1kB", 200),
        ("/replica?lag=0.5kB", 200),
        ("/replica?lag=0.4kB", 503),
        ("/replica?lag=16kB", 200),
        ("/replica?lag=1MB", 200),
        ("/replica?lag=1GB", 200),
        ("/replica?lag=0", 503),
        ("/replica/?lag=511", 503),
        ("/quorum?lag=511", 503),
        ("/read-only?lag=511", 503),
        ("/replica?lag=16KB", 400),
        ("/replica?lag=-1", 400),
        ("/replica?lag=", 400),
        ("/replica?lag=much", 400),
        ("/readiness?lag=much", 400),
        ("/primary?lag=much", 503),
        ("/replica?replication_state=streaming", 200),
        ("/replica?replication_state=in%20archive%20recovery", 503),
        ("/replica?tag_zone=a", 200),
        ("/replica?tag_zone=b", 503),
        ("/replica?tag_zone=a&tag_clonefrom=true", 200),
        ("/replica?tag_clonefrom=True", 503),
        ("/replica?tag_nosync=false", 503),
        ("/replica?tag_priority=0", 200),
        ("/replica?tag_unheard=a", 503),
        ("/health?tag_zone=b", 503),
        ("/replica?unheard=1", 200),
        ("/readiness?lag=511", 503),
        ("/readiness?lag=512", 200),
        ("/readiness?lag=511&mode=apply", 503),
        ("/readiness?lag=511&mode=write", 200),
        ("/readiness?lag=255&mode=write", 503),
        ("/readiness?mode=flush", 400),
    ],
)
async def test_query_parameters_of_a_standby(asked: str, code: int) -> None:
    tags = {"zone": "a", "clonefrom": True, "nosync": False, "priority": 0}
    subject = node(standby(), tags=tags)
    assert subject.lag() == LAG
    assert await codes(subject, [asked]) == {asked: code}


async def test_parameters_of_a_primary() -> None:
    asked = {
        "/primary?tag_zone=b": 200,
        "/primary?lag=much": 200,
        "/read-only?lag=0": 200,
        "/read-only?tag_zone=b": 503,
        "/read-only?lag=much": 400,
    }
    assert await codes(node(primary(), tags={"zone": "a"}), list(asked)) == asked


async def test_lag_is_unknown_without_the_primarys_record() -> None:
    asked = {"/replica": 200, "/replica?lag=1TB": 503}
    assert await codes(node(without_primary(standby())), list(asked)) == asked


async def test_readiness_goes_by_the_configured_maximum() -> None:
    assert await codes(node(standby(), maximum_lag=511), ["/readiness"]) == {"/readiness": 503}
    assert await codes(node(standby(), maximum_lag=512), ["/readiness"]) == {"/readiness": 200}


def test_the_record_of_another_incarnation_says_nothing_of_the_primary() -> None:
    made = standby()
    other = replace(PRIMARY, position=Position(3, END * 2))
    made.peers["n1"].record = record(replace(N1, id="another"), other)
    assert node(made).lag() is None
