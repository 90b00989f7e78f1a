"""Tests the lab report's two nodes on a real ZooKeeper, through a DCS outage, DCS data loss, a
node's failure and a switchover."""

import json
import signal
import subprocess
import time
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.rigs.cluster.command import clean_environment, run_cli
from tests.rigs.cluster.faults import (
    HeldSession,
    kill_node,
    longer_than_the_lease,
)
from tests.rigs.cluster.pair import Pair
from tests.rigs.cluster.trial import Trial, Trials
from tests.rigs.dcs.zookeeper_servers import operator
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("haproxy", "zookeeper")

CLUSTER = Pair
REGISTER = "/service/my_cluster/pgregent/register"
SYSTEM_ID = "SELECT system_identifier::text FROM pg_control_system()"


@contextmanager
def same_cluster(trial: Trial[Pair]) -> Generator[None]:
    """Nothing is reinitialized, cloned or set aside meanwhile."""
    pair = trial.cluster

    def system_ids() -> list[object]:
        return [pair.sql(name, SYSTEM_ID) for name in pair.names]

    before = system_ids()
    yield
    pair.wait_healthy()
    assert system_ids() == before
    assert not trial.events("set_aside")
    assert "clone" not in [e.body.get("how") for e in pair.events.since(trial.mark)]


def empty_zookeeper(pair: Pair) -> None:
    """As `docker-compose down` and `up` do it: there is no volume."""
    pair.dcs_server.kill()
    pair.dcs_server.wipe()
    pair.dcs_server.start()
    pair.dcs_server.wait_ready()


def fail_over(trial: Trial[Pair]) -> None:
    """The primary's whole node is killed, and comes back after the failover."""
    pair = trial.cluster
    primary = pair.wait_healthy()
    fault = kill_node(pair, primary)
    trial.wait_writes(fault)
    pair.start_stopped()
    assert pair.wait_healthy() != primary
    assert trial.rejoined(primary)[-1] in ("follow", "rewind")


def explained(pair: Pair) -> str:
    return pair.cli("why").out


class Pgbench:
    """pgbench through the entry point, five transactions a second each for four clients."""

    def __init__(self, pair: Pair, seconds: float) -> None:
        self._env = clean_environment(PGPASSWORD="postgres")
        parts = conninfo_to_dict(pair.dsn)
        login = ("-h", str(parts["host"]), "-p", str(parts["port"]), "-U", "postgres", "postgres")
        program = str(pair.bin_dir / "pgbench")
        subprocess.run(
            [program, "-i", "-q", *login],
            env=self._env,
            check=True,
            capture_output=True,
            timeout=LIMIT_S,
        )
        self._process = subprocess.Popen(
            [program, "-n", "-c", "4", "-R", "20", "-T", f"{seconds:.0f}", *login],
            env=self._env,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def __enter__(self) -> Pgbench:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()

    def finish(self) -> str:
        """Return what it printed; AssertionError where a client was aborted."""
        output, _ = self._process.communicate(timeout=LIMIT_S)
        assert self._process.returncode == 0, output
        return output


def test_zookeeper_stopped_while_clients_write(trials: Trials[Pair]) -> None:
    with trials.trial() as trial:
        pair = trial.cluster
        outage = longer_than_the_lease()
        with Pgbench(pair, outage + 5) as pgbench, HeldSession(pair.dsn) as session:
            pair.dcs_server.kill(signal.SIGTERM)
            stopped = time.monotonic()
            for name in pair.members:
                # Neither its file nor the DCS names another member: the command asks one agent.
                listed = pair.cli_of(name, "list", "-f", "json")
                assert listed.code == 0, listed.message
                rows = {row["Member"]: row["State"] for row in json.loads(listed.out)}
                assert rows == {trial.primary: "running", trial.standbys[0]: "streaming"}
            alone = "no standby could take over"
            until("it is noticed", lambda: alone in explained(pair), every=0.5)
            refused = pair.cli("switchover", "--force")
            assert (refused.code, "[dcs_unavailable]" in refused.err) == (2, True)
            # The fault is this long: not a wait for anything.
            time.sleep(max(0.0, stopped + outage - time.monotonic()))
            pair.dcs_server.start()
            pair.dcs_server.wait_ready()
            again = "DCS: reachable"
            until("the DCS answers", lambda: again in explained(pair), every=0.5)
            trial.wait_writes(time.monotonic())
            assert session.intact()
            assert "failed transactions: 0 " in pgbench.finish()
        assert not trial.not_acknowledged()
        assert pair.wait_healthy() == trial.primary
        for unwanted in ("election", "primary", "fenced", "rule", "dcs_restored"):
            assert not trial.events(unwanted)


@pytest.mark.exhaustive
def test_the_primary_killed_while_zookeeper_is_away(trials: Trials[Pair]) -> None:
    with trials.trial() as trial:
        pair = trial.cluster
        pair.dcs_server.kill()
        fault = kill_node(pair, trial.primary)
        # Longer than what is needed with ZooKeeper.
        time.sleep(3.0)
        assert not pair.writable(trial.standbys)
        pair.dcs_server.start()
        trial.wait_writes(fault)
        assert pair.primary() == trial.standbys[0]
        pair.start_stopped()
        assert pair.wait_healthy() == trial.standbys[0]


def test_zookeeper_comes_back_empty_under_a_running_cluster(trials: Trials[Pair]) -> None:
    with trials.trial() as trial:
        pair = trial.cluster
        with same_cluster(trial):
            empty_zookeeper(pair)
            pair.events.wait_named("dcs_restored", trial.mark)
            trial.wait_writes(time.monotonic())
            assert not trial.not_acknowledged(), "the primary keeps accepting writes"
            assert pair.wait_healthy() == trial.primary
            assert not trial.events("primary")
            fail_over(trial)


@pytest.mark.exhaustive
def test_zookeeper_is_empty_after_everything_was_stopped(trials: Trials[Pair]) -> None:
    """compose/containers/test_report.py does the same with `docker-compose down`."""
    with trials.trial() as trial:
        pair = trial.cluster
        with same_cluster(trial):
            pair.stop(*pair.names)
            assert not any(pair.all_processes_of(name) for name in pair.members)
            empty_zookeeper(pair)
            again = time.monotonic()
            pair.start_stopped()
            pair.events.wait_named("dcs_restored", trial.mark)
            trial.wait_writes(again)
            fail_over(trial)


def test_zookeeper_emptied_while_the_needed_standby_is_down(trials: Trials[Pair]) -> None:
    with trials.trial() as trial:
        pair, (standby,) = trial.cluster, trial.standbys
        with same_cluster(trial):
            pair.dcs_server.kill()
            kill_node(pair, standby)
            empty_zookeeper(pair)
            waits = f"waiting for {standby}, which could have elected another primary"
            said = lambda: waits in explained(pair)  # noqa: E731
            until("it says what it waits for", said, every=0.5)
            assert waits in pair.cli_of(trial.primary, "list").out

            shown = pair.cli_of(trial.primary, "dcs", "restore")
            assert shown.code == 2, shown.message
            assert f"primary {trial.primary}" in shown.out
            assert waits in shown.out
            assert f"possible data loss: commits that exist only on {standby}" in shown.out
            assert "nothing was changed" in shown.err
            with operator(pair.dcs_server.host) as client:
                assert client.exists(REGISTER) is None  # pyright: ignore[reportUnknownMemberType]
            assert not trial.events("dcs_restored")

            accepted = time.monotonic()
            done = pair.cli_of(trial.primary, "dcs", "restore", "--accept-loss")
            assert done.code == 0, done.message
            trial.wait_writes(accepted)
            pair.events.wait_named("dcs_restored", trial.mark)
            pair.start(standby)
            assert pair.wait_healthy() == trial.primary


@pytest.mark.parametrize(
    "named",
    [pytest.param(True, marks=pytest.mark.exhaustive), False],
    ids=["candidate", "nobody named"],
)
def test_switchover(trials: Trials[Pair], named: bool) -> None:
    with trials.trial() as trial:
        pair, (standby,) = trial.cluster, trial.standbys
        asked = time.monotonic()
        candidate = ("--candidate", standby) if named else ()
        done = pair.cli("switchover", "--force", *candidate)
        assert done.code == 0, done.message
        assert f"Successfully switched over to {standby!r}" in done.out
        trial.wait_writes(asked)
        assert pair.wait_healthy() == standby
        assert trial.rejoined(trial.primary) == ["follow"], "nobody has to be rewound"
        assert not trial.events("set_aside")


def test_a_switchover_with_another_password_is_refused(
    trials: Trials[Pair], tmp_path: Path
) -> None:
    with trials.trial() as trial:
        pair = trial.cluster
        other = tmp_path / "other.yml"
        text = pair.file(trial.primary).read_text()
        other.write_text(text.replace("password: rep-pass", "password: s3cr3t"))
        done = run_cli("switchover", "-c", str(other), "--force")
        assert done.code == 2, done.message
        assert "[unauthorized]" in done.err
        assert "s3cr3t" not in done.err, "the password is not printed"
        assert pair.wait_healthy() == trial.primary
        assert not trial.events("switchover")
