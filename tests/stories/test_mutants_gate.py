"""Where the entry point must not route, whatever the primary says of itself."""

from dataclasses import replace

from pgregent.core.routing.routes import TimedRecord, route
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet, Term

N1, N2 = Incarnation("n1", "a"), Incarnation("n2", "a")
REGISTER = Register(9, 4, 3, N1, (SyncSet(N1, 1, (N2,)),), False, "42", (Term(3, N1, 2, 9),))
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
    stranger = replace(PRIMARY, incarnation=Incarnation("n1", "b"))
    assert (
        route([TimedRecord(stranger, 10.0), TimedRecord(STANDBY, 10.0)], 10.1, 3.0).primary is None
    )
