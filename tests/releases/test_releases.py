"""Tests a rolling upgrade from the previous release to the current one, and the way back, on a real
cluster under load."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.operations.doctor.conditions import run
from tests.releases.mixed import Mixed
from tests.rigs.cluster.command import COMMAND, run_command
from tests.rigs.cluster.faults import HeldSession, kill_node
from tests.rigs.cluster.processes import command_line
from tests.rigs.cluster.trial import Trial, Trials
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("git")

TODAY = Path(__file__).resolve().parents[2] / "src"


@pytest.fixture(scope="module")
def old() -> Path:
    return source_of(PREVIOUS)


@pytest.fixture(scope="module")
def cluster(bin_dir: Path, old: Path) -> Iterator[Mixed]:
    with Mixed(bin_dir, old) as found:
        yield found


def move(trial: Trial[Mixed], release: Path, *names: str) -> None:
    """One member after the other, as docs/operations.md says."""
    cluster = trial.cluster
    for name in names:
        if not cluster.runs(name, release):
            if release == TODAY:
                cluster.check_replacement(name)
            cluster.replace_agent(name, release)
            until(f"{name} has its new agent", partial(cluster.runs, name, release))
            cluster.wait_healthy()


def fail_over(trial: Trial[Mixed], then: Path) -> str:
    """The primary's node is killed, and comes back with that release; returns who took over."""
    cluster, dead = trial.cluster, trial.cluster.primary()
    fault = kill_node(cluster, dead)
    trial.wait_writes(fault)
    cluster.replace_agent(dead, then)
    new_primary = cluster.wait_healthy()
    assert new_primary != dead
    return new_primary


def obeys_commands(cluster: Mixed, release: Path) -> bool:
    command = (*COMMAND, "reload", "--force", "-d", str(cluster.dir))
    return run_command(*command, PYTHONPATH=str(release)).code == 0


def test_an_upgrade_and_the_way_back_are_not_noticed(trials: Trials[Mixed], old: Path) -> None:
    with trials.trial() as trial:
        cluster, order = trial.cluster, (*trial.standbys, trial.primary)
        servers = {name: cluster.node(name) for name in order}
        with HeldSession(cluster.with_password()) as session:
            for release in (TODAY, old):
                move(trial, release, order[0])
                until("the old commands work", partial(obeys_commands, cluster, old))
                move(trial, release, *order)
                for name, before in servers.items():
                    now = cluster.node(name)
                    assert (now.guard, now.postmaster) == (before.guard, before.postmaster)
                    assert now.guard is not None
                    assert any(str(old) in word for word in command_line(now.guard))
            assert session.intact()
        assert cluster.primary() == trial.primary
        assert not trial.not_acknowledged()


def test_settings_are_compared_beside_the_previous_release(
    trials: Trials[Mixed], old: Path
) -> None:
    def findings() -> set[tuple[str, str]]:
        found = json.loads(cluster.cli("doctor", "-f", "json").out)["findings"]
        concerned = ("_differs", "not_checked", "internal_error")
        return {(one["kind"], one["member"]) for one in found if one["kind"].endswith(concerned)}

    with trials.trial() as trial:
        cluster, name = trial.cluster, trial.standbys[0]
        move(trial, old, trial.primary)
        move(trial, TODAY, name)
        assert findings() == set()
        run(cluster, name, "ALTER SYSTEM SET TimeZone = 'Asia/Tokyo'", "SELECT pg_reload_conf()")
        until("the difference is found", lambda: findings() == {("setting_differs", name)})
        run(cluster, name, "ALTER SYSTEM RESET TimeZone", "SELECT pg_reload_conf()")
        move(trial, old, name)


def test_failovers_on_the_way_there_and_back(trials: Trials[Mixed], old: Path) -> None:
    with trials.trial() as trial:
        cluster = trial.cluster
        for after in (TODAY, old):
            first, last = cluster.standbys()
            move(trial, after, first)
            # Members of both releases vote.
            if fail_over(trial, after) != last:
                done = cluster.cli("switchover", "--candidate", last, "--force")
                assert done.code == 0, done.message
                assert cluster.wait_healthy() == last
            # The new primary runs the other release.
            fail_over(trial, after)
            assert all(cluster.runs(name, after) for name in cluster.members)
