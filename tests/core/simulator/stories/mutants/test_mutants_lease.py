"""Tests which replies the core accepts as renewals of a primary's lease, and that a renewal counts
from the time of its request."""

from dataclasses import replace

from pgregent.core.effects import Publish
from pgregent.core.events import DeadlineConfirmed, Event, PeerHeard, RegisterRead, Tick
from pgregent.core.fencing.lease import lease_end
from pgregent.core.heartbeats.heartbeat import serving
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet, Term
from pgregent.core.types.settings import Settings

ME, N2, N3 = (Incarnation(name=name, id="a") for name in ("n1", "n2", "n3"))
LEASE = 5.0
NEVER = float("-inf")


def _primary(k: int = 1) -> State:
    """n1 is the primary of three members since term 2, and has requested grants at 10 s."""
    terms = (
        Term(term=1, primary=N2, parent=0, start=0),
        Term(term=2, primary=ME, parent=1, start=9),
    )
    register = Register(
        seq=9,
        round=4,
        term=2,
        primary=ME,
        sync_sets=(SyncSet(primary=ME, k=k, members=(N2, N3)),),
        electing=False,
        system_id="42",
        terms=terms,
    )
    durable = Durable(incarnation=ME, register=register, promoted=2)
    state = State(
        settings=Settings(name="n1", lease=LEASE), durable=durable, started_at=0.0, now=9.9
    )
    step(state, Tick(), 10.0)
    return state


def _answer(state: State, who: Incarnation, grant: int = 2) -> Event:
    """Reply to the last request."""
    heard = {"n1": state.heartbeats.beat}
    return PeerHeard(Record(who, 1, PgState.STANDBY, grant=grant, heard=heard))


def test_a_grant_counts_from_the_time_of_the_request() -> None:
    state = _primary()
    assert lease_end(state) == NEVER
    step(state, _answer(state, N2), 13.0)
    assert lease_end(state) == 10.0 + LEASE


def test_a_read_counts_from_the_time_of_the_request() -> None:
    state = _primary()
    step(state, RegisterRead(state.register, 11.0), 13.0)
    assert lease_end(state) == 11.0 + LEASE


def test_two_have_to_grant_where_two_have_to_confirm() -> None:
    state = _primary(k=2)
    asked = _answer(state, N3)
    step(state, _answer(state, N2), 10.1)
    assert lease_end(state) == NEVER
    step(state, Tick(), 12.0)
    step(state, _answer(state, N2), 12.1)
    step(state, asked, 12.2)
    assert lease_end(state) == 10.0 + LEASE


def test_a_recreated_member_grants_no_lease() -> None:
    state = _primary()
    step(state, _answer(state, replace(N2, id="b")), 10.1)
    assert lease_end(state) == NEVER


def test_a_grant_is_valid_for_one_term() -> None:
    state = _primary()
    step(state, _answer(state, N2, grant=1), 10.1)
    assert lease_end(state) == NEVER


def test_a_primary_whose_lease_expired_does_not_serve() -> None:
    """Also where its guard is late."""
    state = _primary()
    state.postgres, state.server.opened = Postgres(PgState.PRIMARY, Position(2, 20)), True
    state.server.closed_to_clients = False
    step(state, _answer(state, N2), 10.1)
    assert serving(state)
    step(state, Tick(), 10.0 + LEASE)
    assert not serving(state)


def test_older_sync_sets_are_dropped_when_the_guard_has_its_deadline() -> None:
    """From then on another member can be elected, and this server may outlive its agent."""
    state = _primary()
    assert state.register is not None
    rules = (SyncSet(primary=N2, k=1, members=(ME, N3)), *state.register.sync_sets)
    state.durable = replace(state.durable, register=replace(state.register, sync_sets=rules))
    state.postgres = Postgres(PgState.PRIMARY, Position(2, 20))
    state.server.applied = state.server.confirmed = rules[-1]
    step(state, _answer(state, N2), 10.1)
    assert state.dcs.cas is None
    step(state, DeadlineConfirmed(at=15.0, asked_at=10.1), 10.2)
    assert state.dcs.cas is not None and state.dcs.cas.register.sync_sets == rules[-1:]


def test_a_sealed_member_grants_no_lease() -> None:
    state = _primary()
    assert state.register is not None
    member = State(
        settings=Settings(name="n2"),
        durable=Durable(incarnation=N2, register=state.register),
        started_at=0.0,
        now=9.9,
    )
    assert _granted(member, Tick(), 10.0) == 2
    sealed = replace(state.register, seq=10, round=5, electing=True)
    assert _granted(member, RegisterRead(sealed, 10.0), 10.1) == 0


def _granted(member: State, event: Event, now: float) -> int:
    """Return the grant in the member's heartbeat after this event."""
    told = [e.record for e in step(member, event, now) if isinstance(e, Publish)]
    return told[-1].grant
