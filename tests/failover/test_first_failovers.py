"""Tests a crash, a freeze, a rewind and a switchover on one real cluster. Clients write throughout,
and their commits are checked after each event.

This is the only cluster of `make test`, so it needs neither root nor an installed program.
"""

import time

import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.cluster.faults import diverge, kill_postgres
from tests.rigs.cluster.trial import Trials

pytestmark = [pytest.mark.postgresql(18), pytest.mark.every_version, pytest.mark.rotates("bin_dir")]


def test_a_standby_takes_over_from_a_crashed_primary(trials: Trials) -> None:
    with trials.trial() as trial:
        trial.wait_writes(kill_postgres(trial.cluster, trial.primary))
        assert trial.cluster.wait_healthy() != trial.primary
        assert trial.rejoined(trial.primary)[-1] in ("follow", "rewind")


def test_a_standby_takes_over_from_a_frozen_primary(trials: Trials) -> None:
    with trials.trial() as trial:
        with frozen(trial.cluster.all_processes_of(trial.primary)):
            trial.wait_writes(time.monotonic())
        assert trial.cluster.wait_healthy() != trial.primary
        assert trial.rejoined(trial.primary)[-1] in ("follow", "rewind")


def test_a_diverged_primary_is_rewound(trials: Trials) -> None:
    with trials.trial() as trial:
        cluster, data_dir = trial.cluster, trial.cluster.members[trial.primary].data_dir
        # PostgreSQL renames the label of pg_rewind or of a backup when it starts.
        label = data_dir / "backup_label.old"
        label.unlink(missing_ok=True)
        diverge(cluster, trial.primary)
        trial.wait_rejoined(trial.primary, "rewind")
        assert cluster.wait_healthy() != trial.primary
        assert "BACKUP METHOD: pg_rewind" in label.read_text()
        assert "clone" not in trial.rejoined(trial.primary)


def test_a_switchover_needs_no_rewind(trials: Trials) -> None:
    with trials.trial() as trial:
        done = trial.cluster.cli("switchover", "--force")
        assert done.code == 0, done.message
        assert trial.cluster.wait_healthy() != trial.primary
        assert trial.rejoined(trial.primary) == ["follow"]
