"""Where the clients of a cluster go. These tests need no server."""

from dataclasses import replace

import pytest

from pgregent.core.routing.routes import Routes, TimedRecord, route
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, Term
from pgregent.entry.route_table import Port, RouteTable

NAMES = ("n1", "n2", "n3")
N1, N2, N3 = ((name, 5432) for name in NAMES)


def register(primary: str, term: int, **more: object) -> Register:
    member = Incarnation(name=primary, id=primary)
    first = Incarnation(name=f"{primary[0]}1", id=f"{primary[0]}1")
    terms = tuple(Term(term=term, primary=one, parent=0, start=0) for one in (first, member))
    found = Register(
        seq=term,
        round=0,
        term=term,
        primary=member,
        sync_sets=(),
        electing=False,
        system_id="1",
        terms=terms,
    )
    return replace(found, **more)


FIRST, SECOND = register("n1", 1), register("n2", 2)


def heard(name: str, at: float, known: Register = FIRST, **more: object) -> TimedRecord:
    is_primary = known.primary.name == name
    record = Record(
        Incarnation(name=name, id=name),
        1,
        PgState.PRIMARY if is_primary else PgState.STANDBY,
        register=known,
        serving=is_primary,
        streaming=not is_primary,
        host=name,
        port=5432,
    )
    return TimedRecord(replace(record, **more), at)


HEALTHY = route([heard(name, 0.0) for name in NAMES], 0.0, 3.0)


def table_after(*routes: Routes) -> RouteTable:
    table = RouteTable(1.0, pooler_port=6432)
    for one in (HEALTHY, *routes):
        table.change(one)
    return table


def test_without_a_primary_the_standbys_that_do_not_lag_take_readers() -> None:
    records = [heard("n2", 9, streaming=False, lagging=("n3",)), heard("n3", 9, streaming=False)]
    for last in (None, HEALTHY):
        routes = route(records, 9, 3.0, last=last)
        assert (routes.standbys, routes.draining) == ((N2,), (N3,))


def test_beside_a_primary_a_standby_that_does_not_stream_only_keeps_its_readers() -> None:
    table = table_after(route([heard("n1", 0), heard("n2", 0, streaming=False)], 0, 3.0))
    assert (table.pick(Port.RO, 0), table.may_stay(Port.RO, N2, 1)) == (N1, True)


@pytest.mark.parametrize("state", [PgState.PRIMARY, PgState.UNKNOWN])
def test_a_failover_closes_only_the_readers_of_the_replaced_primary(state: PgState) -> None:
    records = [heard("n1", 0, state=state), heard("n2", 1, SECOND, serving=False), heard("n3", 1)]
    table = table_after(route(records, 1, 3.0, last=HEALTHY))
    assert [table.may_stay(Port.RO, one, 1) for one in (N1, N2, N3)] == [False, True, True]
    assert table.may_stay(Port.POOLED, ("n1", 6432), 1)


def test_without_news_a_gate_keeps_its_routes_until_it_hears_of_an_election() -> None:
    old = [heard(name, at) for name, at in zip(NAMES, (0.0, 0.4, 0.8), strict=True)]
    routes = HEALTHY
    for now in (3.2, 3.6, 4.0, 1000.0):
        routes = route(old, now, 3.0, last=routes)
        assert (routes.primary, routes.is_remembered) == (N1, True)
    assert routes.standbys == (N2, N3)
    electing = heard("n2", 1000, replace(FIRST, seq=2, electing=True))
    assert route([old[0], electing], 1000, 3.0, last=routes).primary is None
    assert route(old, 1000, 3.0).primary is None, "HAProxy holds its clients"


def test_a_primary_that_says_that_it_does_not_serve_is_not_remembered() -> None:
    stopping = [heard("n1", 1, serving=False)]
    assert route(stopping, 9, 3.0, last=route(stopping, 1, 3.0, last=HEALTHY)).primary is None


def test_gates_with_different_numbers_prefer_different_standbys_for_tls() -> None:
    table = table_after()
    chosen = []
    for table.number in range(4):
        chosen.append(table.pick(Port.RO, 0, begins_tls=True))
    assert chosen == [N2, N3, N2, N3]
