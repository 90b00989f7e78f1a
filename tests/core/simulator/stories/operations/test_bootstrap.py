"""Tests in the simulator which member creates a new cluster, also if members die meanwhile."""

import pytest

from pgregent.core.effects import Start
from pgregent.core.events import Observed, RegisterRead
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import Incarnation, Register
from pgregent.core.types.settings import Settings
from tests.rigs.sim.cluster import Cluster

N1 = Incarnation(name="n1", id="a")


@pytest.mark.parametrize("seed", range(6))
def test_the_first_by_name_creates_the_cluster_once_a_late_dcs_answers(seed: int) -> None:
    cluster = Cluster(seed, 3)
    cluster.dcs.away = True
    cluster.start(clients=False)
    cluster.run(8.0)
    cluster.dcs.away = False
    assert cluster.run(10.0, lambda: cluster.dcs.register is not None)
    assert cluster.dcs.register is not None
    assert cluster.dcs.register.primary.name == "n1"


def test_a_claim_from_an_earlier_run_is_checked_before_the_server_starts() -> None:
    """This disk may be one from a snapshot, and the cluster have served for years."""
    claim = Register(
        seq=1,
        round=0,
        term=0,
        primary=N1,
        sync_sets=(),
        electing=False,
        system_id="",
        terms=(),
        why="n1 is creating the cluster",
    )
    state = State.at_start(Settings(name="n1"), Durable(incarnation=N1, register=claim), 100.0, 1e9)
    stopped = Postgres(PgState.STOPPED, disk_timeline=1, system_id="7")
    for now in (100.1, 100.2):
        assert not any(isinstance(e, Start) for e in step(state, Observed(stopped, 0), now, 1e9))
    effects = step(state, RegisterRead(claim, 100.2, ()), 100.3, 1e9)
    assert any(isinstance(e, Start) for e in effects)


@pytest.mark.parametrize("seed", range(4))
def test_a_member_that_died_before_registering_its_cluster_joins_another(seed: int) -> None:
    """n1's PostgreSQL runs as the primary of term 1, but the DCS has no record of that term."""
    cluster = Cluster(seed, 3)
    cluster.start(clients=False)
    assert cluster.run(30.0, lambda: cluster["n1"].store.promoted > 0)
    cluster["n1"].kill()
    assert cluster.run(60.0, lambda: bool(cluster.dcs.register and cluster.dcs.register.term))
    cluster["n1"].start_agent()
    assert not cluster.settle(60.0), cluster.transcript()


@pytest.mark.parametrize("seed", range(4))
def test_a_member_that_died_during_bootstrap_joins_another_cluster(seed: int) -> None:
    """n1 has run initdb when its host dies; n2 creates the cluster, and n1 comes back."""
    cluster = Cluster(seed, 3)
    cluster.start(clients=False)
    assert cluster.run(20.0, lambda: cluster["n1"].disk.exists)
    cluster["n1"].kill()
    assert cluster.run(
        60.0, lambda: any(a.disk.exists for n, a in cluster.nodes.items() if n != "n1")
    )
    cluster.run(10.0)
    cluster["n1"].start_agent()
    assert not cluster.settle(60.0), cluster.transcript()
