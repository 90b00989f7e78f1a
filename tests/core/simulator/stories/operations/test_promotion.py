"""A standby cluster records what kind of promotion it has had, for the gates."""

from dataclasses import replace

from pgregent.core.cluster.standby_cluster import _with_promotion
from pgregent.core.effects import WriteRegister
from pgregent.core.events import DeclarePromotion
from pgregent.core.failover.standby_leader import as_standby_cluster, led_by
from pgregent.core.failover.subscriptions import missing_wal
from pgregent.core.operations.promotion import declaration_refusal, declare_promotion
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.record import Vote
from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Position, Promotion, Register
from tests.core.simulator.stories.replication.standby_cluster_helpers import A, B, member
from tests.rigs.sim.story import Story

STANDBY = led_by(A, 5, 0, "77", "")


def declared(register: Register, kind: str, term: int | None = None) -> Register:
    state = member(register)
    term = register.term if term is None else term
    declare_promotion(state, DeclarePromotion(term=term, kind=kind, upstream_host="db1"))
    return next((one.register for one in state.out if isinstance(one, WriteRegister)), register)


def promoted(register: Register) -> Register:
    vote = Vote(round=0, position=Position(3, 100), newest_history=3, eligible=True)
    return _with_promotion(member(register), register, vote, 3)


def test_the_kind_lasts_from_before_the_promotion_until_a_demotion() -> None:
    register = promoted(declared(STANDBY, REHEARSAL))
    expected = Promotion(
        kind=REHEARSAL, upstream_host="db1", system_id="77", parent=3, term=register.term
    )
    assert register.promotion == expected
    assert declared(register, REPLACEMENT).promotion == replace(expected, kind=REPLACEMENT)
    assert as_standby_cluster(member(register), register, "").promotion is None


def test_only_a_planned_switch_has_all_of_the_upstreams_wal() -> None:
    register = promoted(STANDBY)
    state = member(register)
    assert missing_wal(state, register) is MissingWal.ANY
    state.settings = replace(state.settings, promotion_lsn=100)
    assert missing_wal(state, register) is MissingWal.NONE


def test_a_promotion_by_release_5_can_be_declared_afterwards() -> None:
    register = replace(promoted(STANDBY), promotion=None)
    expected = Promotion(kind=REPLACEMENT, system_id="77", parent=3, term=register.term)
    assert declared(register, REPLACEMENT).promotion == expected


def test_only_the_leader_of_the_same_term_declares() -> None:
    register = promoted(STANDBY)
    assert declared(register, REPLACEMENT, term=0) == register
    for other in (replace(register, primary=B), replace(register, electing=True)):
        assert declared(other, REPLACEMENT) == other


def test_a_cluster_that_was_never_a_standby_cluster_replaces_none() -> None:
    agent = Story(clients=False)["n1"].agent
    assert agent is not None and declaration_refusal(agent.state)
