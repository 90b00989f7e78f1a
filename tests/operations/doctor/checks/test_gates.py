"""`pgregent doctor` reports the gates that could not follow a failover."""

from dataclasses import replace

from pgregent.core.types.gate_status import GateStatus
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.report import build_report
from tests.operations.doctor.checks.clusters import found, healthy, text_of, with_facts

SOUND = GateStatus(address="192.0.2.1", name="sound:5000")
OTHER = GateStatus(address="192.0.2.1", name="other:5000")
NAMELESS = GateStatus(address="192.0.2.9")


def subscribed(*gates: GateStatus) -> Cluster:
    return with_facts(healthy(), "n1 n2 n3", gates=gates, has_all_gates=True)


def names_only_other(cluster: Cluster, kind: str) -> bool:
    text = text_of(cluster, kind)
    return OTHER.name in text and SOUND.name not in text


def test_the_report_lists_each_gate_once() -> None:
    gates = (NAMELESS, replace(NAMELESS, address="192.0.2.10"), OTHER, SOUND)
    assert found(subscribed(*gates)) == []
    listed = build_report("demo", (), subscribed(*gates)).gates
    assert (len(listed), set(listed)) == (4, set(gates))
    assert build_report("demo", (), None).gates == ()


def test_a_gate_that_cannot_connect_to_a_server() -> None:
    cluster = subscribed(SOUND, replace(OTHER, unreachable=("n3",)))
    assert found(cluster) == ["warning gate_blocked n3"]
    assert names_only_other(cluster, "gate_blocked")


def test_a_gate_that_does_not_hear_an_agent_once_it_has_had_time_to_subscribe() -> None:
    cluster = with_facts(subscribed(SOUND, OTHER), "n2", gates=(SOUND,))
    assert found(cluster) == ["warning gate_blocked n2"]
    assert names_only_other(cluster, "gate_blocked")
    assert found(with_facts(cluster, "n2", has_all_gates=False)) == []


def test_a_gate_without_a_name_is_not_missed() -> None:
    assert found(with_facts(subscribed(NAMELESS), "n2", gates=())) == []


def test_a_gate_that_lacks_a_ca() -> None:
    cluster = subscribed(SOUND, replace(OTHER, lacks_ca=True))
    assert found(cluster) == ["warning gate_lacks_ca"]
    assert names_only_other(cluster, "gate_lacks_ca")


def test_a_gate_that_hears_a_second_writable_cluster() -> None:
    cluster = subscribed(SOUND, replace(OTHER, has_rival=True))
    assert found(cluster) == ["warning gate_has_rival"]
    assert names_only_other(cluster, "gate_has_rival")
