"""Tests what counts as proof that the last commit has arrived, in cases that real servers rarely
produce on demand."""

from dataclasses import replace

import pytest

from pgregent.core.failover.standby_leader import led_by
from pgregent.core.types.cluster_switch import Phase
from pgregent.core.types.gate_status import GateStatus
from pgregent.core.types.register import Demotion, Incarnation
from pgregent.operations.standby_cluster.decisions.readiness import Lag
from pgregent.operations.standby_cluster.switch.decisions import obstacles
from pgregent.operations.standby_cluster.switch.decisions.answers import (
    Progress,
    ServerState,
    Surroundings,
)
from pgregent.operations.standby_cluster.switch.decisions.arrival import (
    why_not_arrived,
    why_not_stopped,
)
from pgregent.operations.standby_cluster.switch.decisions.situation import Site, SwitchRecord
from tests.rigs.api.statuses import status_with

RECORD = SwitchRecord(id="x", phase=Phase.BEGUN, host="a1", port="5432", term=7, lsn=900)
DEMOTION = Demotion(primary=Incarnation(name="a1", id="id"), timeline=7, checkpoint_lsn=1000)
ARRIVED = Progress(
    incarnation="id", timeline=7, received=1120, replayed=1120, shutdown_lsn=1000, slots={"s": 950}
)
STOPPED = ServerState(address="a1:5432", failure="refused", is_stopped=True)


def site(demotion: Demotion | None = None, **progress: Progress) -> Site:
    """The first member leads."""
    register = led_by(Incarnation(name=next(iter(progress)), id="id"), 1, 0, "1", "")
    return Site(
        config={},
        register=replace(register, demotion=demotion),
        status=status_with(members=[]),
        by_node={name: status_with() for name in progress},
        progress=progress,
    )


def has_arrived(leader=ARRIVED, other=ARRIVED, demotion=DEMOTION, last=ARRIVED) -> bool:
    return not why_not_arrived(site(b1=leader, b2=other), site(demotion, a1=last), RECORD)


def test_the_replayed_shutdown_checkpoint_is_proof() -> None:
    assert has_arrived()
    assert has_arrived(other=replace(ARRIVED, replayed=500))


@pytest.mark.parametrize(
    "changes",
    [
        {"demotion": None},
        {"leader": replace(ARRIVED, replayed=1000)},
        {"leader": replace(ARRIVED, timeline=6, replayed=5000)},
        {"leader": replace(ARRIVED, slots={"s": 949})},
        {"other": replace(ARRIVED, received=1000)},
        {"other": Progress(incarnation="id")},
        {
            "demotion": replace(DEMOTION, timeline=6),
            **dict.fromkeys(("leader", "other"), replace(ARRIVED, timeline=6)),
        },
    ],
)
def test_anything_less_is_no_proof(changes: dict) -> None:
    assert not has_arrived(**changes)


def test_after_a_crash_the_last_primary_tells_the_end() -> None:
    crash, last = replace(DEMOTION, checkpoint_lsn=0), replace(ARRIVED, has_replayed_all=True)
    assert has_arrived(demotion=crash, last=last)
    for change in ({"has_replayed_all": False}, {"incarnation": "cloned"}, {"replayed": 1128}):
        assert not has_arrived(demotion=crash, last=replace(last, **change))


@pytest.mark.parametrize(
    ("leader", "server", "is_proof"),
    [
        (ARRIVED, STOPPED, True),
        (ARRIVED, replace(STOPPED, is_stopped=False), False),
        (ARRIVED, ServerState(address="a1:5432"), False),
        (replace(ARRIVED, shutdown_lsn=0), STOPPED, False),
        (replace(ARRIVED, shutdown_lsn=800), STOPPED, False),
        (replace(ARRIVED, received=2000), STOPPED, False),
    ],
)
def test_a_plain_server_must_have_stopped_cleanly(leader, server, is_proof: bool) -> None:
    assert (not why_not_stopped(site(b1=leader), [server], RECORD)) == is_proof


def test_each_gate_must_reach_each_member_of_the_new_site() -> None:
    gate = GateStatus(address="192.0.2.9", name="app:5432")
    hears = Surroundings(gates=[gate])
    blocked = Surroundings(gates=[replace(gate, unreachable=("b1",))])
    for second, kinds in ((hears, []), (Surroundings(), ["gates"]), (blocked, ["gates"])):
        found = obstacles.of_surroundings({"a1": hears}, {"b1": hears, "b2": second})
        assert [one.kind for one in found] == kinds


def test_the_old_site_must_be_able_to_follow_and_the_new_one_to_archive() -> None:
    old = Surroundings(servers=[ServerState(address="b1:5432", failure="no entry")], archive="x")
    found = obstacles.of_surroundings({"a1": old}, {"b1": Surroundings()})
    assert [one.kind for one in found] == ["way_back", "archive"]


@pytest.mark.parametrize(
    ("lag", "is_obstacle"),
    [
        (Lag(seconds=1, size=1 << 20), False),
        (Lag(seconds=60, size=0), False),
        (Lag(seconds=60, size=1 << 20), True),
        (Lag(seconds=1, size=1 << 30), True),
        (Lag(seconds=0, size=0, apply_delay=3600), True),
    ],
)
def test_a_lag_that_would_prolong_the_downtime_is_an_obstacle(lag: Lag, is_obstacle: bool) -> None:
    assert bool(list(obstacles.of_lag(lag))) == is_obstacle


@pytest.mark.parametrize(
    ("newest", "leader", "other", "is_refused"),
    [
        (150020, 150018, 150020, True),
        (150020, 150020, 150018, True),
        (150018, 150018, 150020, False),
    ],
)
def test_a_site_whose_release_stores_data_differently_is_refused(
    newest: int, leader: int, other: int, is_refused: bool
) -> None:
    def with_versions(**versions: int) -> Site:
        by_node = {name: status_with(server_version=v) for name, v in versions.items()}
        return replace(site(**dict.fromkeys(versions, ARRIVED)), by_node=by_node)

    old = with_versions(a1=150018)
    old = replace(old, register=replace(old.register, newest_server_version=newest))
    found = obstacles.of_versions(old, with_versions(b1=leader, b2=other))
    assert [one.kind for one in found] == [obstacles.SITE_NOT_READY] * is_refused
