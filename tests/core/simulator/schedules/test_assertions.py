"""Tests that each assertion about the core reports a step that violates it, and that no other
assertion reports that step."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.effects import (
    AdmitClients,
    ApplySyncSet,
    Barrier,
    CatchUp,
    Clone,
    Effect,
    Follow,
    Initdb,
    Promote,
    Publish,
    Rewind,
    SetAside,
    Start,
    WriteRegister,
)
from pgregent.core.state import State
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record, Vote
from pgregent.core.types.register import Incarnation, Position, Register, Restore, SyncSet, Term
from tests.rigs.sim.assertions import broken_rules
from tests.rigs.sim.cluster import Cluster

N1, N2, N3, RENEWED = (Incarnation(name=f"n{id_[0]}", id=id_) for id_ in ("1", "2", "3", "1.7"))
SET, ALONE = SyncSet(primary=N1, k=1, members=(N2,)), SyncSet(primary=N1, k=0, members=())
REGISTER = Register(
    seq=7,
    round=2,
    term=3,
    primary=N1,
    sync_sets=(SET,),
    electing=False,
    system_id="cluster",
    terms=(Term(term=3, primary=N1, parent=0, start=0),),
)
ELECTING = replace(REGISTER, electing=True)
RESTORE = Restore(
    id=5,
    member=N2,
    term=3,
    at=0.0,
    old_primary=N1,
    old_system_id="old cluster",
    old_until=0.0,
    unfenced=(SET,),
)
SAVED = Durable(incarnation=N1, register=REGISTER, beats=10)


def _write(**changes: Any) -> WriteRegister:
    return WriteRegister(7, replace(REGISTER, seq=8, **changes))


def _publish(**changes: Any) -> Publish:
    return Publish(replace(Record(N1, 1, PgState.STANDBY), **changes))


# Words that identify the assertion, the step's changes of the saved state, and the step's effect.
CASES: list[tuple[str, dict[str, Any], Effect | None]] = [
    ("older register", {"register": replace(REGISTER, seq=6)}, None),
    ("early voter", {"sealed_seq": 6}, None),
    ("resigned", {"resigned": N1}, None),
    ("does not name", {"incarnation": N2}, None),
    ("Heartbeat numbers", {}, _publish(beat=10)),
    ("neither renews", {"sealed_seq": 7}, _publish(grant=3)),
    (
        "never votes",
        {"register": replace(ELECTING, restore=RESTORE)},
        _publish(vote=Vote(round=2, position=Position(1, 1), newest_history=1, eligible=True)),
    ),
    ("short lease", {}, _publish(short_lease_for=(N2.id,))),
    ("standby cluster", {}, _write(is_standby_cluster=True)),
    ("primary's own", {}, _write(sync_sets=(SET, SyncSet(primary=N2, k=0, members=())))),
    ("history", {}, _write(terms=())),
    ("each once", {}, _write(sync_sets=(SET, SyncSet(primary=N1, k=2, members=(N3, N3))))),
    (
        "blocks all commits",
        {},
        _write(sync_sets=(SET, SyncSet(primary=N1, k=0, members=(N2,), strict=True))),
    ),
    ("states a lease", {}, _write(sync_sets=(SET, replace(SET, lease=5.0)))),
    ("round", {}, _write(electing=True)),
    ("slots", {}, _write(plain_slots=True)),
    ("new term", {}, _write(term=2, terms=(Term(term=2, primary=N1, parent=0, start=0),))),
    (
        "keeps the old",
        {},
        _write(term=4, terms=(Term(term=4, primary=N1, parent=3, start=1),), sync_sets=(ALONE,)),
    ),
    ("drops old", {}, _write(sync_sets=(ALONE,))),
    ("cancels", {"register": ELECTING, "incarnation": N3}, _write()),
    ("starts as the primary", {"promoted": 3}, Start(3, SET, None)),
    ("beyond its vote", {"register": ELECTING}, Follow(N2, 3)),
    ("with a lease", {"promoting": 3}, Promote(term=3, standbys=())),
    (
        "promotion is saved",
        {"register": replace(REGISTER, sync_sets=(ALONE,))},
        Promote(term=3, standbys=()),
    ),
    ("gets only", {}, ApplySyncSet(sync_set=ALONE, checkpoint=False)),
    ("test commit", {}, Barrier(sync_set=SET, term=3, number=1)),
    ("admits clients", {}, AdmitClients()),
    ("fetches WAL", {}, CatchUp(round=2, source=N2, until=1)),
    (
        "waits",
        {"register": replace(REGISTER, primary=N2), "incarnation": RENEWED},
        Clone(source=N2, term=3),
    ),
    ("gives the member", {}, Clone(source=N2, term=3)),
    ("rewind is saved", {"incarnation": RENEWED}, Rewind(source=N2, term=3)),
    ("initdb", {}, Initdb()),
    ("fenced", {}, SetAside(restore=RESTORE, install=True, has_data=True)),
]


@pytest.mark.parametrize(("words", "changes", "effect"), CASES, ids=[case[0] for case in CASES])
def test_a_broken_rule_is_reported(
    words: str, changes: dict[str, Any], effect: Effect | None
) -> None:
    state = State(
        settings=Cluster("rules", 1)["n1"].settings,
        durable=replace(SAVED, **changes),
        started_at=0.0,
    )
    broken = broken_rules(SAVED, state, [effect] if effect else [])
    assert len(broken) == 1 and words in broken[0], broken


def test_a_broken_rule_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pgregent.core.state.BEATS_PER_RUN", 3)
    cluster = Cluster("rules", 1)
    cluster.start(clients=False)
    assert cluster.settle().startswith("A1: ")
