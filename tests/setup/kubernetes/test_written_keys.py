"""Tests that an update removes only those settings that the chart wrote."""

from collections.abc import Iterator, Set
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.core.errors import Refused
from pgregent.member.config.strict_mode import NEW_CLUSTER, STRICT
from pgregent.operations.client.dynamic_config import read_stored, store_config
from pgregent.operations.client.target import find_target, poll_agents
from pgregent.setup.kubernetes import written_keys
from pgregent.setup.kubernetes.configuration import Configuration
from pgregent.setup.kubernetes.release import Members
from pgregent.setup.kubernetes.written_keys import Key, keys_of, merged
from tests.rigs.cluster.cluster import Cluster


@pytest.mark.parametrize(
    ("stored", "before", "wanted", "expected"),
    [
        ("{a: 1, b: 2, c: 3}", "{a: 1, b: 2}", "{a: 5}", "{a: 5, c: 3}"),
        ("{p: {a: 1, b: 2}}", "{p: {a: 1}}", "{p: {c: 3}}", "{p: {b: 2, c: 3}}"),
        ("{p: {a: 1}}", "{p: {}}", "{p: {}}", "{p: {a: 1}}"),
        ("{p: {a: 1}}", "{p: {}}", "{}", "{p: {a: 1}}"),
        ("{hba: [a, b]}", "{}", "{hba: [c]}", "{hba: [c]}"),
        ("{slots: {a: {type: x}, b: {}}}", "{slots: {a: {type: x}}}", "{}", "{slots: {b: {}}}"),
        ("{slots: {a: null, b: null}}", "{slots: {a: null}}", "{}", "{slots: {b: null}}"),
        ("{slots: {a: null}}", "{}", "{slots: {a: {type: x}}}", "{slots: {a: {type: x}}}"),
        ("{a.b: 1, a: {b: 2}}", "{a.b: 1}", "{}", "{a: {b: 2}}"),
    ],
)
def test_an_operators_keys_stay(stored: str, before: str, wanted: str, expected: str) -> None:
    written = written_keys.decode(written_keys.encode(keys_of(yaml.safe_load(before))))
    assert written is not None
    found = merged(yaml.safe_load(stored), yaml.safe_load(wanted), written)
    assert found == yaml.safe_load(expected)


@pytest.mark.parametrize("saved", [b"", b"[1]", b"{", b"\xff"])
def test_a_missing_or_damaged_list_is_no_list(saved: bytes) -> None:
    assert written_keys.decode(saved) is None


@pytest.fixture
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    """The agents need no Kubernetes for this."""
    with Cluster(bin_dir) as found:
        yield found


@pytest.mark.slow
def test_updates_leave_what_an_operator_has_set(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    target = find_target(str(cluster.dir), None)
    members = Members({}, target, poll_agents(target).by_node, primary)
    records: list[Set[Key]] = [frozenset()]

    def update(**wanted: Any) -> dict[str, Any]:
        configuration = Configuration(wanted, records[-1], records.append)
        configuration.store_early(members, ())
        configuration.store_all(members)
        return read_stored(target).config

    stored = read_stored(target)
    own = {**stored.config, "slots": {"barman": {"type": "physical"}}, "member_slots_ttl": 900}
    store_config(target, stored, own)
    first = update(maximum_lag_on_failover=5, slots={"site": {"type": "physical"}})
    assert (first["maximum_lag_on_failover"], first["slots"].keys()) == (5, {"barman", "site"})
    with pytest.raises(Refused):
        update(member_slots_ttl="soon")
    own.pop("maximum_lag_on_failover", None)
    assert update() == own


@pytest.mark.slow
def test_the_job_keeps_strict_mode_and_asks_below_three_replicas(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    target = find_target(str(cluster.dir), None)
    members = Members({}, target, poll_agents(target).by_node, primary)
    stored = read_stored(target)
    store_config(target, stored, {**stored.config, **NEW_CLUSTER})
    undecided = Configuration({}, frozenset(), lambda _: None)
    undecided.store_all(members)
    undecided.require_strict_choice(3, members)
    with pytest.raises(Refused) as refusal:
        undecided.require_strict_choice(2, members)
    assert refusal.value.code == "strict_mode_undecided"
    Configuration({STRICT: True}, frozenset(), lambda _: None).require_strict_choice(2, members)
