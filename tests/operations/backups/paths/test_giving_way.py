"""A backup test or a copy never keeps a member from getting its data back."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.operations.backups.paths.hosts import LONG_S, ROWS, Production
from tests.operations.backups.paths.table import (
    BOOTSTRAP,
    COPY,
    ELSEWHERE,
    JOIN,
    REPAIR,
    TEST,
    Way,
    every_path,
)
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(15)
PGBACKREST = "newest"
IS_LOCKED = 50


@pytest.fixture(scope="module")
def production(bin_dir: Path, pgbackrest: str) -> Iterator[Production]:
    with Production(bin_dir, pgbackrest) as production:
        production.start_primary().back_up()
        yield production.start_standby()


@every_path(
    but={
        TEST: "A member runs one test at a time.",
        COPY: "It runs without the agent, and is not more urgent than a test.",
        ELSEWHERE: "It is the same work of the agent as `restore`.",
        **dict.fromkeys((BOOTSTRAP, JOIN), "A member without data runs no test."),
    }
)
def test_a_backup_test_gives_way(production: Production, path: Way) -> None:
    with path.host(production) as host, ThreadPoolExecutor() as pool, host.holding() as hold:
        test = pool.submit(TEST.run_on, host)
        hold.wait_reached()
        outcome = path.run_on(host)
        assert hold.has_ended()
    assert outcome.restored.orders == ROWS
    assert [restore.code for restore in outcome.restores] == [0]
    assert test.result().code and "gives way" in test.result().said
    assert not (host.place / "data-backup-test").exists()
    assert "backup_test_failed" not in host.findings()


@every_path(
    but={
        COPY: "The test beside a copy shows that neither takes the host's lock.",
        **dict.fromkeys(
            (BOOTSTRAP, ELSEWHERE), "It calls pgBackRest as a clone or `restore` does."
        ),
        JOIN: "It calls pgBackRest as the other clone does.",
    }
)
def test_a_copy_holds_no_lock_that_is_needed(production: Production, path: Way) -> None:
    """Since 2.56, pgBackRest allows one restore for each stanza and directory of locks."""
    with path.host(production) as host, ThreadPoolExecutor() as pool, host.holding() as hold:
        copy = pool.submit(COPY.run_on, host)
        hold.wait_reached()
        outcome = path.run_on(host)
        assert not hold.has_ended()
        assert outcome.code == 0, outcome.said
        assert [restore.code for restore in outcome.restores] == [0]
    assert copy.result().restored.orders == ROWS


def test_a_repair_waits_for_the_operators_own_restore(production: Production) -> None:
    b = production.b
    earlier = len(b.restores())

    def has_tried_enough() -> bool:
        """After three other failures the repair would give up. Before 2.56 there is no lock."""
        codes = [restore.code for restore in b.restores()[earlier:]]
        return codes == [0] or codes.count(IS_LOCKED) > 3

    with ThreadPoolExecutor() as pool, b.holding() as hold:
        own = pool.submit(b.shell, f"pgbackrest --stanza=main --pg1-path={b.place}/own restore")
        hold.wait_reached()
        repair = pool.submit(REPAIR.run_on, b)
        until("the repair's attempts", has_tried_enough, timeout=LONG_S)
    own.result()
    assert repair.result().restored.orders == ROWS
    assert [restore.code for restore in repair.result().restores].count(0) == 2
