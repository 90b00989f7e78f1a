"""Builds core states for the members of a cluster, and runs a real REST server for one of them."""

import contextlib
import ssl
from collections.abc import AsyncIterator, Iterable
from dataclasses import replace
from typing import Any

from aiohttp import web

from pgregent.core.state import State
from pgregent.core.state.agent import Heartbeats
from pgregent.core.state.dcs import DcsView
from pgregent.core.state.peer import Peer
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState, Postgres, Walsender
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet, Term
from pgregent.core.types.settings import Settings
from pgregent.member.api import cluster, server
from pgregent.member.api.access import Access
from pgregent.member.api.node import Node

LOOPBACK = "127.0.0.1"
NOW = 1000.0
EPOCH = 1_700_000_000.0
END = 0x5000100
SYSTEM_ID = "7252327498286490579"
N1, N2, N3 = (Incarnation(name=name, id=f"{name}id") for name in ("n1", "n2", "n3"))

REGISTER = Register(
    seq=7,
    round=2,
    term=3,
    primary=N1,
    sync_sets=(SyncSet(primary=N1, k=1, members=(N2,)),),
    electing=False,
    system_id=SYSTEM_ID,
    terms=(
        Term(term=1, primary=N2, parent=0, start=0, why="n2 created the cluster", at=EPOCH - 2000),
        Term(term=3, primary=N1, parent=1, start=0x3000060, why="n2 was killed", at=EPOCH - 1000),
    ),
    why="n2 was killed",
)


def record(me: Incarnation, postgres: Postgres, **more: Any) -> Record:
    """Return a member's record. It has no api_url: a test that wants its agent to be queried sets
    the address of its own server."""
    return Record(
        incarnation=me,
        beat=5,
        state=postgres.state,
        position=postgres.position,
        replay_lsn=postgres.replay_lsn,
        streaming=postgres.streaming,
        register=REGISTER,
        host=LOOPBACK,
        port=5432,
        **more,
    )


PRIMARY = Postgres(
    PgState.PRIMARY,
    position=Position(3, END),
    replay_lsn=END,
    walsenders=(
        Walsender(application_name=N2.label, streaming=True, flush_lsn=END - 256),
        Walsender(application_name="pg_receivewal", streaming=False, flush_lsn=0),
    ),
    answered_at=NOW,
    system_id=SYSTEM_ID,
)
STANDBY = Postgres(
    PgState.STANDBY,
    position=Position(3, END - 256),
    replay_lsn=END - 512,
    streaming=True,
    upstream_timeline=3,
    answered_at=NOW,
    system_id=SYSTEM_ID,
)


def state(me: Incarnation, postgres: Postgres, **settings: Any) -> State:
    """Return the state of a member that has just heard from the two other members."""
    made = State(
        settings=Settings(
            name=me.name, host=LOOPBACK, port=5432, api_url="http://x/patroni", **settings
        ),
        durable=Durable(incarnation=me, register=REGISTER),
        started_at=0.0,
        now=NOW,
        epoch=EPOCH,
        postgres=postgres,
        dcs=DcsView(reads=True, read_at=NOW - 0.5),
        why="all is well",
        heartbeats=Heartbeats(sent_at={7: NOW - 0.2}),
    )
    for other in {N1, N2, N3} - {me}:
        reported = record(other, PRIMARY if other == N1 else STANDBY, serving=other == N1)
        reported = replace(reported, heard={me.name: 7})
        made.peers[other.name] = Peer(record=reported, heard_at=NOW - 0.1)
    return made


def primary(**settings: Any) -> State:
    """Return the state of n1, a primary that accepts writes."""
    made = state(N1, PRIMARY, **settings)
    made.server.opened, made.server.closed_to_clients = True, False
    return made


def standby(me: Incarnation = N2, postgres: Postgres = STANDBY, **settings: Any) -> State:
    """Return n2, which is a synchronous standby, or n3, which is not."""
    return state(me, postgres, **settings)


def with_register(made: State, **changes: Any) -> State:
    """Give the state a copy of REGISTER with these changes, and return the state."""
    made.durable = replace(made.durable, register=replace(REGISTER, **changes))
    return made


def node(made: State, *, late: float = 0.0, mode: str = "quorum", **more: Any) -> Node:
    """Wrap a state for the REST API. The core's last event was `late` seconds ago."""
    return Node(state=made, scope="demo", clock=lambda: NOW + late, synchronous_mode=mode, **more)


@contextlib.asynccontextmanager
async def served(
    subject: Node,
    more: Iterable[web.RouteDef] = (),
    access: Access | None = None,
    tls: ssl.SSLContext | None = None,
) -> AsyncIterator[int]:
    """Run the real server for `subject`, and yield its port."""
    routes = [*more, *server.routes(subject), *cluster.routes(subject, None)]
    ready = server.runner(server.application(routes, access))
    await ready.setup()
    try:
        await server.listen(ready, LOOPBACK, 0, tls)
        yield ready.addresses[0][1]
    finally:
        await ready.cleanup()
