"""Tests when the core lets the primary write the register again from the newest copy, after the DCS
was emptied."""

from dataclasses import replace

import pytest

from pgregent.core.effects import WriteRegister
from pgregent.core.events import PeerHeard, RegisterRead, Tick
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Position, Register, SyncSet, Term
from pgregent.core.types.settings import Settings

ME, N2, N3 = (Incarnation(name=name, id="a") for name in ("n1", "n2", "n3"))
RULE = SyncSet(primary=ME, k=1, members=(N2, N3))
REGISTER = Register(
    seq=9,
    round=4,
    term=1,
    primary=ME,
    sync_sets=(RULE,),
    electing=False,
    system_id="42",
    terms=(Term(term=1, primary=ME, parent=0, start=0),),
)


def _lost(register: Register = REGISTER, *, handover_seq: int = 0) -> State:
    """The primary n1 has found the DCS empty at 10 s, and has reported that to the others."""
    durable = Durable(incarnation=ME, register=register, promoted=1, handover_seq=handover_seq)
    state = State(settings=Settings(name="n1"), durable=durable, started_at=0.0, now=9.9)
    state.postgres = Postgres(PgState.PRIMARY, Position(1, 20), answered_at=9.9)
    step(state, Tick(), 9.95)
    step(state, RegisterRead(None, 9.99), 10.0)
    assert state.dcs.lost
    return state


def _agrees(state: State, who: Incarnation, register: Register, beat: int) -> list[WriteRegister]:
    """Return n1's writes after this member reports the loss too, in reply to this heartbeat."""
    record = Record(who, 1, PgState.STANDBY, register=register, dcs_lost=True, heard={"n1": beat})
    effects = step(state, PeerHeard(record), state.now + 0.01)
    return [e for e in effects if isinstance(e, WriteRegister)]


def test_the_restored_register_is_newer_than_every_earlier_one() -> None:
    state = _lost()
    (written,) = _agrees(state, N2, REGISTER, state.heartbeats.beat)
    assert (written.expected, written.register.term) == (0, 1)
    assert written.register.seq > REGISTER.seq + 1, "a lost append may have that number"
    assert written.register.round > REGISTER.round + 1, "a lost election may have that round"


def test_no_restore_while_another_primary_may_have_been_elected() -> None:
    electing = replace(REGISTER, electing=True)
    state = _lost(electing)
    for member in (N2, N3):
        assert not _agrees(state, member, electing, state.heartbeats.beat)
    handing = _lost(handover_seq=REGISTER.seq)
    for member in (N2, N3):
        assert not _agrees(handing, member, REGISTER, handing.heartbeats.beat)


def test_a_member_with_a_different_copy_does_not_agree_to_the_restore() -> None:
    state = _lost()
    assert not _agrees(state, N2, replace(REGISTER, seq=8), state.heartbeats.beat)


def test_a_heartbeat_from_before_the_loss_does_not_agree_to_the_restore() -> None:
    state = _lost()
    assert not _agrees(state, N2, REGISTER, state.dcs.loss.beat - 1)


@pytest.mark.parametrize(("who", "enough"), [(N2, False), (N3, True)])
def test_the_last_sync_set_decides_the_restore(who: Incarnation, enough: bool) -> None:
    """The older set may have been dropped without a reply: then n3 alone could elect."""
    register = replace(
        REGISTER,
        sync_sets=(
            SyncSet(primary=ME, k=1, members=(N2,)),
            SyncSet(primary=ME, k=1, members=(N3,)),
        ),
    )
    state = _lost(register)
    assert bool(_agrees(state, who, register, state.heartbeats.beat)) == enough
