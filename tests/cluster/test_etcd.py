"""The lab report's two nodes on etcd, not ZooKeeper: a failover, an outage, an empty store."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.command import run_cli
from tests.cluster.faults import kill_node
from tests.cluster.pair import Pair
from tests.cluster.trial import Keeper, Trials
from tests.conformance.etcd_servers import EtcdServer
from tests.ports import free_port

pytestmark = pytest.mark.needs("etcd", "haproxy")

# Far above what the benchmark measures: a busy machine must not fail a correct run.
SLACK = 10.0
NOISE = 3.0


class EtcdPair(Pair):
    """The report's files with the section `etcd3` instead of `zookeeper`."""

    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir)
        self.etcd = EtcdServer(self.base / "etcd")
        self.use_dcs(self.etcd, f"etcd3:\n  hosts: ['{self.etcd.host}']\n")


@pytest.fixture(scope="module")
def keeper(bin_dir: Path) -> Iterator[Keeper[EtcdPair]]:
    found = Keeper(lambda: EtcdPair(bin_dir))
    yield found
    found.close()


@pytest.fixture
def trials(keeper: Keeper[EtcdPair]) -> Trials[EtcdPair]:
    return keeper.trials()


def test_the_primary_killed(trials: Trials[EtcdPair]) -> None:
    with trials.trial() as trial:
        pair = trial.cluster
        fault = kill_node(pair, trial.primary)
        trial.wait_writes(fault)
        assert 0 < trial.outage(fault).gap < SLACK
        pair.start_stopped()
        assert pair.wait_healthy() == trial.standbys[0]


def test_etcd_frozen_then_empty_under_a_running_cluster(trials: Trials[EtcdPair]) -> None:
    with trials.trial() as trial:
        pair = trial.cluster
        away = time.monotonic()
        with pair.etcd.frozen():
            time.sleep(8.0)
        pair.etcd.kill()
        pair.etcd.wipe()
        pair.etcd.start()
        pair.etcd.wait_ready()
        pair.events.wait(lambda e: e.name == "dcs_restored", 30.0, trial.mark, "dcs_restored")
        trial.wait_writes(time.monotonic())
        assert not trial.not_acknowledged(), "the primary keeps accepting writes"
        assert trial.outage(away).gap < NOISE
        assert pair.wait_healthy() == trial.primary


def test_commands_find_the_members_in_etcd(trials: Trials[EtcdPair]) -> None:
    with trials.trial() as trial:
        pair, (name, *_) = trial.cluster, trial.cluster.members
        # As from another machine: no agent is where this file says.
        text, own = pair.files[name].read_text(), pair.members[name].api_url.removeprefix("http://")
        file = pair.base / "operator.yml"
        file.write_text(text.replace(own, f"127.0.0.1:{free_port()}").replace(name, "operator"))
        for command in ("list", "why"):
            output = run_cli(command, "-c", str(file))
            assert output.code == 0, output.message
            assert all(member in output.out for member in pair.members)
