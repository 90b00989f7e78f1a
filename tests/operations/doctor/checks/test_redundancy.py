"""`pgregent doctor` reports a cluster that does not serve, or could not survive a failure."""

from dataclasses import replace

import pytest

from pgregent.core.state import State
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import FINISHED, UPGRADED, Incarnation, SyncSet
from pgregent.member.api.dcs_survey import DcsSurvey
from pgregent.operations.doctor.facts import Cluster, Slot
from tests.member.api.forecast_helpers import ensemble, on_hosts
from tests.operations.doctor.checks.clusters import (
    ASYNCHRONOUS,
    MB,
    UPGRADE,
    found,
    healthy,
    never_promoted,
    standby_cluster,
    standby_leader,
    text_of,
    with_facts,
    with_member,
    with_server,
    with_settings,
    with_status,
    without_agent,
)
from tests.rigs.api.members import (
    N1,
    N2,
    N3,
    REGISTER,
    STANDBY,
    primary,
    record,
    standby,
    with_register,
)

STOPPED = replace(STANDBY, state=PgState.STOPPED, streaming=False)


def with_stopped(state: State, *members: Incarnation) -> State:
    for peer in state.peers.values():
        if peer.record.incarnation in members:
            peer.record = record(peer.record.incarnation, STOPPED)
    return state


def asynchronous() -> Cluster:
    state = with_register(primary(), sync_sets=ASYNCHRONOUS)
    for peer in state.peers.values():
        peer.granted_term = REGISTER.term
        peer.granted_at = state.now
    return healthy(state)


def test_a_healthy_cluster_has_no_findings() -> None:
    assert found(healthy()) == []
    assert found(healthy(on_hosts())) == []


def test_no_standby_takes_over_during_a_pause() -> None:
    assert found(healthy(primary(paused=True))) == ["critical no_candidate", "warning paused"]


def test_an_election_is_one_finding() -> None:
    assert found(healthy(with_register(primary(), electing=True))) == ["critical no_primary n1"]


def test_a_cluster_that_was_never_created_has_no_primary() -> None:
    state = standby(N1)
    state.durable = replace(state.durable, register=None)
    assert found(healthy(state)) == ["critical no_primary"]


def test_strict_mode_without_a_standby_blocks_commits() -> None:
    strict = SyncSet(primary=N1, k=0, members=(), strict=True)
    cluster = healthy(with_register(primary(), sync_sets=(strict,)))
    assert found(cluster) == ["critical commits_blocked n1", "critical no_candidate"]


def test_standbys_that_are_down_or_do_not_stream() -> None:
    state = with_stopped(primary(), N2)
    state.peers["n3"].record = record(N3, replace(STANDBY, streaming=False))
    state.server.blocked_since = state.now - 5
    assert found(healthy(state)) == [
        "critical commits_blocked n1",
        "critical no_candidate",
        "warning not_streaming n3",
        "warning postgres_down n2",
    ]


def test_a_standby_cluster_needs_a_member_that_could_take_over_from_its_leader() -> None:
    assert found(standby_cluster()) == []
    assert found(standby_cluster(with_stopped(standby_leader(), N2))) == [
        "warning postgres_down n2"
    ]
    assert found(standby_cluster(with_stopped(standby_leader(), N2, N3))) == [
        "critical no_candidate",
        "warning postgres_down n2",
        "warning postgres_down n3",
    ]


def test_a_primary_that_shares_its_host_with_its_synchronous_standby() -> None:
    assert found(healthy(on_hosts("a a b"))) == [
        "warning host_critical n1",
        "warning host_critical n2",
    ]


def losing_n2(cluster: Cluster, **forecast: bool) -> Cluster:
    hosts = cluster.status.hosts
    return with_status(cluster, "n1", hosts={**hosts, "n2": replace(hosts["n2"], **forecast)})


@pytest.mark.parametrize("harm", ["stops_writes", "loses_commits", "stops_dcs"])
def test_each_harm_alone_makes_a_host_critical(harm: str) -> None:
    assert found(losing_n2(healthy(), **{harm: True})) == ["warning host_critical n2"]


def test_asynchronous_replication_may_lose_commits_but_must_not_stop_writes() -> None:
    assert asynchronous().status.hosts["n1"].loses_commits
    assert found(asynchronous()) == ["note asynchronous"]
    cluster = losing_n2(asynchronous(), stops_writes=True)
    assert found(cluster) == ["note asynchronous", "warning host_critical n2"]


def test_the_hosts_of_a_dcs_that_has_lost_a_server_are_critical() -> None:
    cluster = healthy(on_hosts(), dcs_survey=DcsSurvey(ensemble("n1 n2 -n3")))
    assert found(cluster) == ["warning host_critical n1", "warning host_critical n2"]


def test_without_a_candidate_a_host_is_critical_only_for_the_dcs() -> None:
    cluster = with_status(healthy(), "n1", candidates=[])
    assert found(losing_n2(cluster, stops_writes=True)) == ["critical no_candidate"]
    assert found(losing_n2(cluster, stops_dcs=True)) == [
        "critical no_candidate",
        "warning host_critical n2",
    ]


def test_a_register_without_a_standby_set_is_not_asynchronous() -> None:
    cluster = healthy()
    assert cluster.register is not None
    assert found(replace(cluster, register=replace(cluster.register, sync_sets=()))) == []


def test_an_election_says_nothing_about_the_replication_mode() -> None:
    state = with_register(primary(), sync_sets=ASYNCHRONOUS, electing=True)
    assert found(healthy(state)) == ["critical no_primary n1"]


def test_an_asynchronous_failover_is_slow_without_the_short_lease() -> None:
    slow = with_facts(asynchronous(), "n1", failover_without_short_lease=21.0)
    assert found(slow) == ["note asynchronous", "warning slow_failover n1"]
    assert found(with_facts(slow, "n1", short_lease_standbys=1)) == ["note asynchronous"]
    assert found(with_status(slow, "n1", paused=True)) == ["note asynchronous", "warning paused"]


def test_a_short_lease_that_is_turned_off_is_a_note_that_names_the_member() -> None:
    slow = with_facts(asynchronous(), "n1", failover_without_short_lease=21.0)
    cluster = with_facts(slow, "n3", short_lease_allowed=False)
    assert found(cluster) == ["note asynchronous", "note slow_failover n1"]
    assert "n3" in text_of(cluster, "slow_failover")


def test_a_synchronous_failover_needs_no_short_lease() -> None:
    assert found(with_facts(healthy(), "n1", failover_without_short_lease=21.0)) == []


def test_an_agent_that_does_not_answer_the_command() -> None:
    assert found(without_agent(healthy(), "n3")) == ["warning agent_unreachable n3"]
    assert found(without_agent(asynchronous(), "n1")) == [
        "note asynchronous",
        "warning agent_unreachable n1",
    ]


def test_an_agent_that_answers_but_sends_no_heartbeats() -> None:
    silent = primary()
    silent.peers["n3"].heard_at = silent.now - 60
    assert found(healthy(silent)) == ["warning agent_unreachable n3"]
    never_heard = primary()
    del never_heard.peers["n3"]
    assert found(healthy(never_heard)) == ["warning agent_unreachable n3"]


def test_a_kept_member_is_not_down_until_the_upgrade_is_finished() -> None:
    def in_phase(phase: str) -> Cluster:
        upgrade = replace(UPGRADE, phase=phase, kept="n3")
        return healthy(with_register(with_stopped(primary(), N3), upgrade=upgrade))

    assert found(in_phase(UPGRADED)) == ["note upgrade_unfinished", "warning member_kept n3"]
    assert found(in_phase(FINISHED)) == ["warning postgres_down n3"]


def test_a_standby_that_reads_the_archive_need_not_stream() -> None:
    cluster = with_member(healthy(), "n3", state="running")
    assert found(cluster) == ["warning not_streaming n3"]
    assert found(with_status(cluster, "n3", reads_archive=True)) == []


def test_paused_replay() -> None:
    assert found(with_member(healthy(), "n2", replay_paused=True)) == ["warning replay_paused n2"]


@pytest.mark.parametrize(
    ("lag", "expected"), [(None, []), (100 * MB, []), (100 * MB + 1, ["warning replay_lag n2"])]
)
def test_replay_may_lag_by_100_mb(lag: int | None, expected: list[str]) -> None:
    cluster = with_member(healthy(), "n2", replay_lag=lag)
    assert found(cluster) == expected
    assert found(with_facts(cluster, "n2", server=None)) == expected


@pytest.mark.parametrize(
    ("delay", "nofailover", "severity"),
    [("1h", True, "note"), ("1h", False, "warning"), ("0", True, "warning")],
)
def test_only_a_delayed_standby_that_is_never_promoted_may_lag(
    delay: str, nofailover: bool, severity: str
) -> None:
    cluster = with_member(healthy(), "n3", state="running", replay_lag=500 * MB)
    cluster = with_settings(cluster, "n3", recovery_min_apply_delay=delay)
    cluster = never_promoted(cluster, "n3") if nofailover else cluster
    assert found(cluster) == [f"{severity} not_streaming n3", f"{severity} replay_lag n3"]


@pytest.mark.parametrize("key", ["max_wal_senders", "max_replication_slots"])
def test_each_member_needs_room_for_two_standbys_and_a_clone(key: str) -> None:
    assert found(with_settings(healthy(), "n1 n2 n3", **{key: "3"})) == []
    assert found(with_settings(healthy(), "n1 n2 n3", **{key: "2"})) == [
        f"warning replication_limit {name}" for name in ("n1", "n2", "n3")
    ]


@pytest.mark.parametrize("consumer", ["walsenders", "slots"])
def test_the_primarys_consumers_count_on_every_member(consumer: str) -> None:
    def using(names: str, count: int) -> Cluster:
        slot = Slot(
            name="a",
            logical=False,
            active=True,
            wal_status="reserved",
            retained=0,
            of_archive=False,
        )
        used = count if consumer == "walsenders" else (slot,) * count
        return with_server(healthy(), names, **{consumer: used})

    assert found(using("n1", 9)) == []
    assert found(using("n1", 10)) == [f"warning replication_limit n{n}" for n in (1, 2, 3)]
    assert found(using("n2", 10)) == ["warning replication_limit n2"]
