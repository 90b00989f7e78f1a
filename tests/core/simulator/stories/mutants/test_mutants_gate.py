"""Tests the cases in which the entry point must not route to a member that claims to be primary."""

from dataclasses import replace

from pgregent.core.routing.routes import TimedRecord, route
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet, Term

N1, N2 = Incarnation(name="n1", id="a"), Incarnation(name="n2", id="a")
REGISTER = Register(
    seq=9,
    round=4,
    term=3,
    primary=N1,
    sync_sets=(SyncSet(primary=N1, k=1, members=(N2,)),),
    electing=False,
    system_id="42",
    terms=(Term(term=3, primary=N1, parent=2, start=9),),
)
OF_TERM_1 = replace(REGISTER, seq=5, term=1)
PRIMARY = Record(
    N1, 1, PgState.PRIMARY, register=REGISTER, serving=True, host="n1", port=5432, why="is fine"
)
STANDBY = Record(N2, 1, PgState.STANDBY, register=REGISTER, host="n2", port=5432)


def test_routes_to_the_primary_of_the_newest_register() -> None:
    assert route([TimedRecord(PRIMARY, 10.0), TimedRecord(STANDBY, 10.0)], 10.1, 3.0).primary == (
        "n1",
        5432,
    )


def test_no_route_during_an_election() -> None:
    electing = replace(REGISTER, seq=10, electing=True)
    heard = [TimedRecord(PRIMARY, 10.0), TimedRecord(replace(STANDBY, register=electing), 10.0)]
    assert route(heard, 10.1, 3.0).primary is None
    assert route([TimedRecord(PRIMARY, 10.0)], 10.1, 3.0, electing).primary is None


def test_no_route_on_a_heartbeat_of_an_earlier_term() -> None:
    earlier = replace(PRIMARY, register=OF_TERM_1)
    assert (
        route([TimedRecord(earlier, 10.0), TimedRecord(STANDBY, 10.0)], 10.1, 3.0).primary is None
    )


def test_no_route_on_an_expired_heartbeat() -> None:
    assert (
        route([TimedRecord(PRIMARY, 10.0), TimedRecord(STANDBY, 13.0)], 13.1, 3.0).primary is None
    )


def test_no_route_to_a_member_recreated_under_the_primarys_name() -> None:
    stranger = replace(PRIMARY, incarnation=Incarnation(name="n1", id="b"))
    assert (
        route([TimedRecord(stranger, 10.0), TimedRecord(STANDBY, 10.0)], 10.1, 3.0).primary is None
    )
