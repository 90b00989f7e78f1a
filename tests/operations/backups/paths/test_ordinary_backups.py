"""Each path runs once, and five rules are checked on its result.

Production subscribes to a publisher, has archive settings in its files, and has changed its files
since the backups. The newer of its two backups has a damaged page. With the newest pgBackRest it
runs PostgreSQL 18, while all other members begin with 15.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest

from tests.operations.backups.paths.hosts import ROWS, Production, Restore
from tests.operations.backups.paths.table import (
    BOOTSTRAP,
    CHART,
    COPY,
    ELSEWHERE,
    JOIN,
    RECLONE,
    REPAIR,
    RESTORE,
    STANDBYS,
    TEST,
    Outcome,
    Way,
    every_path,
)
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import PlainCluster
from tests.rigs.suites.postgresql import reachable

pytestmark = pytest.mark.postgresql(15)
PGBACKREST = "newest"
SAME_AS_COPY = "It makes its copy with the code of `restore --copy`, and removes it at once."


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    outcome: Outcome
    findings: set[str]
    timeline_before: int
    new_timelines: set[int]
    """Those that have appeared in production's archive."""
    was_subscribed: bool


class Setting:
    def __init__(self, production: Production, publisher: str) -> None:
        self.production = production.start_primary()
        a = production.a
        a.sql(f"CREATE SUBSCRIPTION feed CONNECTION '{publisher}' PUBLICATION feed")
        [(command,)] = a.sql("SHOW archive_command")
        production.add_settings(f"archive_command = '{command}'")
        a.sql("ALTER SYSTEM SET archive_mode = on")
        self.intact = production.back_up()
        self.damaged = production.back_up_damaged_page()
        production.start_standby()
        self.run = cache(self._run)

    def _run(self, path: Way) -> Run:
        production = self.production
        production.a.sign_files("primary")
        production.b.sign_files("standby")
        before = production.archived_timelines()
        [(was_subscribed,)] = production.a.sql("SELECT subenabled FROM pg_subscription")
        with path.host(production) as host:
            outcome = path.run_on(host)
            return Run(
                outcome=outcome,
                findings=host.findings() if path is BOOTSTRAP else set(),
                timeline_before=max(before),
                new_timelines=production.archived_timelines() - before,
                was_subscribed=was_subscribed,
            )


@pytest.fixture(scope="module")
def setting(bin_dir: Path, pgbackrest: str) -> Iterator[Setting]:
    is_newest = Path(pgbackrest).parent != Path("/usr/bin")
    with (
        PlainCluster(bin_dir, 1, {"wal_level": "logical"}) as publisher,
        Production(reachable(18) if is_newest else bin_dir, pgbackrest) as production,
    ):
        execute(publisher.servers[0].conninfo, "CREATE PUBLICATION feed")
        yield Setting(production, publisher.servers[0].conninfo)


@every_path()
def test_a_backup_with_damaged_pages_is_passed_over(setting: Setting, path: Way) -> None:
    outcome = setting.run(path).outcome
    if path is TEST:
        assert outcome.code == 1 and setting.damaged in outcome.said
    else:
        assert outcome.restored.orders == ROWS
        assert outcome.restores == (Restore(0, "1", setting.intact),)


def test_the_chart_passes_over_a_backup_with_damaged_pages(setting: Setting) -> None:
    outcome = CHART.run(setting.production)
    assert outcome.restored.orders == ROWS
    assert outcome.restores == (Restore(0, "1", setting.intact),)


@every_path(but={TEST: "It tests only the backups of the running version."})
def test_the_programs_are_those_of_the_data(setting: Setting, path: Way) -> None:
    major = int((setting.production.a.data_dir / "PG_VERSION").read_text())
    assert setting.run(path).outcome.restored.major == major


@every_path(but={TEST: SAME_AS_COPY})
def test_the_present_files_replace_those_of_the_backup(setting: Setting, path: Way) -> None:
    expected = {
        COPY: [],
        BOOTSTRAP: ["backup"],
        ELSEWHERE: ["backup"],
        JOIN: ["primary"],
        RECLONE: ["standby"],
        REPAIR: ["standby"],
        RESTORE: ["primary"],
    }[path]
    server = setting.run(path).outcome.restored
    assert (server.hba_signatures, server.included_signatures) == (expected, expected)


@every_path(but={TEST: SAME_AS_COPY})
def test_writable_data_runs_no_subscription(setting: Setting, path: Way) -> None:
    run = setting.run(path)
    assert run.was_subscribed
    # A standby has to take the subscription over in a failover.
    assert run.outcome.restored.runs_subscription == (path in STANDBYS)
    if path in (BOOTSTRAP, ELSEWHERE, RESTORE):
        assert "ENABLE" in run.outcome.said
    assert ("subscription_disabled" in run.findings) == (path is BOOTSTRAP)


@every_path(but={TEST: SAME_AS_COPY})
def test_only_production_writes_to_its_archive(setting: Setting, path: Way) -> None:
    run = setting.run(path)
    assert run.outcome.restored.archives == (path in (*STANDBYS, RESTORE))
    assert bool(run.new_timelines) == (path is RESTORE)
    assert ("archive_gap" in run.findings) == (path is BOOTSTRAP)


@every_path(but=dict.fromkeys((TEST, COPY), "No other server ever sees the WAL of this copy."))
def test_no_other_server_can_take_the_timeline(setting: Setting, path: Way) -> None:
    run = setting.run(path)
    steps = {BOOTSTRAP: 56 + 1, ELSEWHERE: 56 + 1, RESTORE: 10 + 1} | dict.fromkeys(STANDBYS, 0)
    assert run.outcome.restored.timeline == run.timeline_before + steps[path]
