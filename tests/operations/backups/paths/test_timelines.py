"""What the paths do about timelines that other servers have taken."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.operations.backups.paths.hosts import (
    LONG_S,
    ROWS,
    Production,
    Restore,
    archive_all,
    write,
)
from tests.operations.backups.paths.table import (
    BOOTSTRAP,
    COPY,
    ELSEWHERE,
    RECLONE,
    REPAIR,
    RESTORE,
    STANDBYS,
    Way,
    every_path,
)
from tests.rigs.hosts.page import DOCS
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(15)
PGBACKREST = "installed"


def flaws(production: Production) -> list[str]:
    listing = json.loads(production.a.run("backup", "list", "--format", "json"))
    return [backup["unusable"] for backup in listing["backups"]]


def wait_reported(production: Production, *, is_reported: bool) -> None:
    def is_so() -> bool:
        return ("foreign_timeline" in production.a.findings()) == is_reported

    until("doctor's verdict", is_so, timeout=LONG_S, every=2)


def switch_over(production: Production) -> None:
    production.a.run("switchover", "--force")
    production.wait_healthy(LONG_S)


def commands_of_the_remedy() -> list[str]:
    page = (DOCS / "troubleshooting.md").read_text()
    section = page.partition("## A history file was overwritten")[2].partition("\n## ")[0]
    return re.findall(r"`(pg(?:regent|backrest) [^`]+)`", section)


class TestOverwrittenHistory:
    @pytest.fixture(scope="class")
    @classmethod
    def on_timeline_3(cls, bin_dir: Path, pgbackrest: str) -> Iterator[Production]:
        with Production(bin_dir, pgbackrest) as production:
            production.options = "archive-async=y\n"  # As `pgregent init` sets it.
            production.start_primary().back_up()
            production.start_standby()
            switch_over(production)
            switch_over(production)
            production.archive_all()
            yield production

    @pytest.fixture
    def production(self, on_timeline_3: Production) -> Production:
        """Another server has left timeline 1 earlier, and taken the number 3."""
        history = on_timeline_3.base / "other/00000003.history"
        own_text = (on_timeline_3.a.data_dir / "pg_wal" / history.name).read_text()
        first_fork = own_text.splitlines()[0]
        write(history, f"{first_fork}\n")
        push = f"pgbackrest --stanza=main --no-archive-async archive-push {history}"
        on_timeline_3.a.shell(push)
        return on_timeline_3

    @every_path(but=dict.fromkeys((BOOTSTRAP, ELSEWHERE), "It has no history to compare with."))
    def test_no_path_follows_the_other_server(self, production: Production, path: Way) -> None:
        outcome = path.run(production)
        assert not outcome.restores
        if path in STANDBYS:
            assert outcome.restored.timeline == 3
        else:
            assert outcome.code and "a-history-file-was-overwritten" in outcome.said, outcome.said

    def test_the_manual_puts_the_right_file_back(self, production: Production) -> None:
        assert flaws(production) == ["wrong_history_file"]
        wait_reported(production, is_reported=True)
        push, test = commands_of_the_remedy()[2:]
        production.a.shell(push.replace("00000057", "00000003"))
        production.a.run(*test.split()[1:])
        assert flaws(production) == [""]
        wait_reported(production, is_reported=False)

    def test_the_manual_begins_a_new_timeline(self, production: Production) -> None:
        switchover, backup = commands_of_the_remedy()[:2]
        production.a.run(*switchover.split()[1:], "--force")
        production.wait_healthy(LONG_S)
        production.a.run(*backup.split()[1:])
        assert flaws(production) == ["wrong_history_file", ""]
        wait_reported(production, is_reported=False)
        assert COPY.run(production).restored.orders == ROWS


def test_standbys_take_a_backup_from_before_a_restore(bin_dir: Path, pgbackrest: str) -> None:
    """The restored primary lacks the WAL since that backup, and no member has a restore_command."""
    with Production(bin_dir, pgbackrest) as production:
        label = production.start_primary().back_up()
        production.archive_all()
        production.start_standby()
        timeline = RESTORE.run(production).restored.timeline
        production.a.sql("CHECKPOINT")
        for path in (RECLONE, REPAIR):
            outcome = path.run(production)
            assert outcome.restored.timeline == timeline
            assert outcome.restores == (Restore(0, "1", label),)


def test_a_refreshed_copy_and_a_second_bootstrap_follow_the_successor_across_its_skip(
    bin_dir: Path, pgbackrest: str
) -> None:
    """Production is lost, and so is its successor, before that has taken a backup. The copy has
    production's system identifier, and is first above its timeline, then below."""
    with Production(bin_dir, pgbackrest) as production:
        production.start_primary().back_up()
        with ELSEWHERE.host(production) as staging:
            first = ELSEWHERE.run_on(staging).restored.timeline
            production.stop("a")
            with BOOTSTRAP.host(production) as successor:
                successor.cluster.archives = True
                assert BOOTSTRAP.run_on(successor).restored.timeline == first
                successor.run("claim-archive", "--force")
                successor.sql("INSERT INTO orders VALUES (0)")
                archive_all(successor)
            refreshed = ELSEWHERE.run_on(staging).restored
        assert (refreshed.orders, refreshed.timeline) == (ROWS + 1, first + 56 + 1)
        second = BOOTSTRAP.run(production).restored
        assert (second.orders, second.timeline) == (ROWS + 1, first + 56 + 1)
