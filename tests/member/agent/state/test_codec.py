"""Tests that members of different releases can update the same register. None may drop fields that
it does not know, or mistake a copy without them for another register."""

import json
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.codec import decode, encode
from pgregent.core.errors import Refused
from pgregent.core.events import PeerHeard, RegisterRead
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.synchronous.sync_sets import with_old_sets_dropped, with_set_appended
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Register, SyncSet, Term
from pgregent.core.types.settings import Settings
from pgregent.member.agent.state_file import StateFile

N1, N2 = Incarnation(name="n1", id="a"), Incarnation(name="n2", id="b")
ALONE, WITH_N2 = SyncSet(primary=N1, k=0, members=()), SyncSet(primary=N1, k=1, members=(N2,))
REGISTER = Register(
    seq=7,
    round=3,
    term=1,
    primary=N1,
    sync_sets=(ALONE,),
    electing=False,
    system_id="42",
    terms=(Term(term=1, primary=N1, parent=0, start=0),),
)


def newer(register: Register) -> bytes:
    """The register as a later release may write it."""
    content: dict[str, Any] = json.loads(encode(register))
    content["colour"] = {"of": ["the", "register"]}
    content["others"] = 1
    for name in ("rules", "terms"):
        content[name][0]["colour"] = name
    return json.dumps(content).encode()


def rewritten(register: Register) -> Any:
    return json.loads(encode(register))


def test_unknown_fields_survive_a_change_of_the_register() -> None:
    found = decode(Register, newer(REGISTER), "the test")
    assert found == REGISTER
    both = with_set_appended(found, WITH_N2, "n2 streams")
    content = rewritten(
        replace(both, terms=(*both.terms, Term(term=2, primary=N2, parent=1, start=50)))
    )
    assert (content["colour"], content["others"]) == ({"of": ["the", "register"]}, 1)
    assert [sync_set.get("colour") for sync_set in content["rules"]] == ["rules", None]
    assert [term.get("colour") for term in content["terms"]] == ["terms", None]
    assert [
        sync_set.get("colour") for sync_set in rewritten(with_old_sets_dropped(both, ""))["rules"]
    ] == [None]


def test_unknown_fields_survive_in_the_state_file(tmp_path: Path) -> None:
    wrote = replace(Durable(incarnation=N1, register=REGISTER), others={"colour": "green"})
    StateFile(tmp_path).save(wrote)
    store = StateFile(tmp_path)
    store.save(replace(store.load("n1"), promoted=1))
    again = StateFile(tmp_path).load("n1")
    assert (again.promoted, again.others) == (1, {"colour": "green"})


def test_a_newer_format_is_refused() -> None:
    content = {**rewritten(REGISTER), "v": 3}
    with pytest.raises(Refused, match="format version 3"):
        decode(Register, json.dumps(content).encode(), "the test")


def test_format_2_is_read_but_not_written_yet() -> None:
    content = {**rewritten(REGISTER), "v": 2}
    read = decode(Register, json.dumps(content).encode(), "the test")
    assert read == REGISTER and json.loads(encode(read))["v"] == 1


@dataclass(frozen=True, slots=True, kw_only=True)
class NewerTerm(Term):
    """With a field that a member of an older release does not pass on."""

    colour: str = "green"


def test_a_copy_from_an_older_release_is_not_a_lost_register() -> None:
    """Otherwise the member would conclude that the DCS has lost data."""
    complete = replace(REGISTER, terms=(NewerTerm(term=1, primary=N1, parent=0, start=0),))
    state = State(
        settings=Settings(name="n2"), durable=Durable(incarnation=N2), started_at=0.0, now=9.0
    )
    step(state, PeerHeard(Record(N1, 1, PgState.PRIMARY, register=REGISTER)), 10.0)
    assert state.register is REGISTER
    step(state, RegisterRead(complete, 10.1), 10.2)
    assert not state.dcs.lost
    assert state.dcs.read_at == 10.1
    assert state.register is complete, "the DCS shows more of the same"
