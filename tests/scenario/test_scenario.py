"""Makes short runs of the production scenario in README.md. `make scenario` makes long ones."""

from pathlib import Path

import pytest

from tests.rigs.postgresql.versions import bin_dir_of
from tests.scenario.run import Plan, run

pytestmark = [
    pytest.mark.needs("namespaces", "etcd", "haproxy", "pgbouncer", "pgbackrest", "micromamba"),
    pytest.mark.timeout(1800),
]


def play(operations: list[str], majors: list[int], folder: Path, findings: bool = False) -> None:
    versions = [bin_dir_of(major) for major in majors]
    logs = folder / "logs"
    run(
        Plan(
            versions, synchronous=True, seed=1, operations=operations, logs=logs, findings=findings
        )
    )


def test_backup_and_consumers_survive_a_switchover(tmp_path: Path) -> None:
    play(["switchover"], [15], tmp_path)


def test_backup_and_consumers_survive_changes_of_primary_and_cluster(tmp_path: Path) -> None:
    play(["cross-site", "pause", "swap", "upgrade", "rewind-twice"], [15, 18], tmp_path)


def test_backup_and_consumers_survive_switches_of_sites_and_a_rehearsal(tmp_path: Path) -> None:
    there_and_back = ["switch-cluster", "switch-cluster"]
    play([*there_and_back, "rehearsal", "switchover", "locked-out-restart", "swap"], [15], tmp_path)


def test_copies_and_backup_tests_leave_the_archive_intact(tmp_path: Path) -> None:
    play(["backup-run", "staging", "restore-copy", "backup-test", "restore"], [15], tmp_path)


def test_a_gap_another_owner_and_missing_files_are_repaired(tmp_path: Path) -> None:
    play(["archive-gap", "claim-archive", "cleanup-job"], [15], tmp_path, findings=True)


@pytest.mark.timing
def test_the_primary_outlasts_stalls_and_a_longer_timeout_outlasts_patroni(tmp_path: Path) -> None:
    """First all hosts stall for longer than the lease, and then the primary's within a timeout."""
    play(["stall", "timeout", "patroni", "freeze"], [15], tmp_path)
