"""A program that stalls is killed, and an operator's script that runs long is only reported.

The agents and `restore --copy` of these tests wait for seconds instead of an hour.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.operations.backups.paths.hosts import IMPATIENT, LONG_S, ROWS, Production
from tests.operations.backups.paths.table import (
    BOOTSTRAP,
    COPY,
    ELSEWHERE,
    JOIN,
    RECLONE,
    REPAIR,
    RESTORE,
    TEST,
    Way,
    every_path,
)
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(15)
PGBACKREST = "newest"


def _production(bin_dir: Path, pgbackrest: str, *, has_script: bool) -> Iterator[Production]:
    with Production(bin_dir, pgbackrest) as production:
        production.program, production.has_script = IMPATIENT, has_script
        production.start_primary().back_up()
        if has_script:
            production.is_from_backup = True  # For `restore --method`.
            production.stop("a")
            production.start("a").wait_passing("/primary", "a")
        yield production.start_standby()


class TestPgbackrest:
    @pytest.fixture(scope="class")
    @classmethod
    def production(cls, bin_dir: Path, pgbackrest: str) -> Iterator[Production]:
        yield from _production(bin_dir, pgbackrest, has_script=False)

    @every_path(but={ELSEWHERE: "It runs pgBackRest as `restore` does."})
    def test_a_stalled_restore_is_killed(self, production: Production, path: Way) -> None:
        with path.host(production) as host, ThreadPoolExecutor() as pool, host.holding() as hold:
            running = pool.submit(path.run_on, host)
            hold.wait_reached()
            until("pgBackRest is killed", hold.has_ended)
        outcome = running.result()
        if path in (BOOTSTRAP, JOIN, REPAIR):
            # The member has no data, so its agent tries again.
            assert outcome.restored.orders == ROWS
        else:
            assert outcome.code and "without progress" in outcome.said, outcome.said


class TestScript:
    @pytest.fixture(scope="class")
    @classmethod
    def production(cls, bin_dir: Path, pgbackrest: str) -> Iterator[Production]:
        yield from _production(bin_dir, pgbackrest, has_script=True)

    @every_path(
        but={
            **dict.fromkeys((TEST, COPY), "It runs no script."),
            ELSEWHERE: "It runs the script as `restore` does.",
        }
    )
    def test_a_long_script_is_reported_and_the_files_stay(
        self, production: Production, path: Way
    ) -> None:
        production.a.sign_files("primary")
        production.b.sign_files("standby")
        with path.host(production) as host, ThreadPoolExecutor() as pool:
            with host.holding() as hold:
                running = pool.submit(path.run_on, host)
                hold.wait_reached()
                until("the finding", lambda: "script_runs_long" in host.findings(), every=2)
                assert not hold.has_ended()
            server = running.result(LONG_S).restored
            assert "script_runs_long" not in host.findings()
        signature = {
            BOOTSTRAP: "backup",
            JOIN: "primary",
            RECLONE: "standby",
            REPAIR: "standby",
            RESTORE: "primary",
        }[path]
        assert server.hba_signatures == server.included_signatures == [signature]
        assert [restore.code for restore in running.result().restores] == [0]
