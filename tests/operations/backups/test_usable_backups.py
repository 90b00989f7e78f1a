"""A cluster with two repositories keeps a usable backup in each, and reports when it has none."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.operations.backups.backup_commands_helpers import LONG_S, YEARLY
from tests.operations.backups.usable_backups_helpers import Watched
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]


class TwoRepositories(Watched):
    passphrase = "right"
    further = ""

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        self.options = (
            f"[global]\nstart-fast=y\ncompress-type=lz4\n{self.further}\n"
            f"repo2-cipher-type=aes-256-cbc\nrepo2-cipher-pass={self.passphrase}\n"
        )
        for key in (1, 2):
            (path := self.base / f"repo{key}").mkdir(exist_ok=True)
            own(path)
            self.options += f"repo{key}-path={path}\nrepo{key}-retention-full=2\n"
            self.options += f"repo{key}-bundle=y\n"
        return super()._document(name, place)

    def set_schedule(self, **schedule: str) -> None:
        self.schedule = schedule
        self.reload()


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[TwoRepositories]:
    with TwoRepositories(bin_dir, ("a",)) as found:
        found.schedule = {"full": YEARLY}
        found.start().wait_passing("/primary")
        found.expect()
        found.set_schedule()
        yield found


def test_each_repository_gets_a_backup(cluster: TwoRepositories) -> None:
    assert cluster.backups(1) == cluster.backups(2) == [("full", "")]


def test_a_gap_in_one_repository_is_reported_and_healed(cluster: TwoRepositories) -> None:
    name = cluster.archive_a_segment("a")
    [file] = cluster.base.glob(f"repo2/archive/main/*/*/{name}-*")
    file.unlink()
    assert f"repo2 lacks {name}" in cluster.expect("archive_gap")
    cluster.set_schedule(full=YEARLY)
    cluster.expect()
    cluster.set_schedule()
    assert cluster.backups(1) == [("full", "")]
    assert cluster.backups(2) == [("full", "archive_gap"), ("diff", "")]


def test_a_lost_backup_is_reported_and_replaced(cluster: TwoRepositories) -> None:
    [full] = cluster.base.glob("repo2/backup/main/*F")
    shutil.rmtree(full)
    assert "repo2" in cluster.expect("no_backup")
    cluster.set_schedule(full=YEARLY)
    cluster.expect()
    cluster.set_schedule()
    assert cluster.backups(2) == [("full", "")]


def test_a_wrong_passphrase_of_one_repository_is_named(cluster: TwoRepositories) -> None:
    cluster.passphrase = "wrong"
    cluster.write_file("a")
    assert "repo2-cipher-pass" in cluster.expect("repository_unreadable")
    cluster.passphrase = "right"
    cluster.write_file("a")
    cluster.expect()


def test_a_copys_timeline_is_reported(cluster: TwoRepositories) -> None:
    [archive] = cluster.base.glob("repo1/archive/main/15-1")
    (history := archive / "00000002.history").write_text("1\t0/3000000\tno recovery target\n")
    own(history)
    cluster.expect("foreign_timeline")
    history.unlink()
    cluster.expect()


def test_failing_backups_are_reported_and_a_single_member_tests_itself(
    cluster: TwoRepositories,
) -> None:
    cluster.further = "backup-standby=y"
    cluster.set_schedule(test=YEARLY)
    cluster.run("backup", "run", code=1)
    cluster.expect("backup_failing", "backup_failing")
    until("a test", lambda: cluster.listing()["tests"]["last_success"], timeout=LONG_S, every=2)
    cluster.further = ""
    cluster.set_schedule()
    cluster.run("backup", "run")
    cluster.expect()


def test_damaged_backups_expire_nothing_and_do_not_count(cluster: TwoRepositories) -> None:
    # The server must not write the page again from its buffers.
    cluster.sql("a", "CREATE TABLE cold AS SELECT generate_series(1, 1000)")
    cluster.sql("a", "VACUUM (FREEZE, ANALYZE) cold")
    cluster.sql("a", "CHECKPOINT")
    [(path,)] = cluster.sql("a", "SELECT pg_relation_filepath('cold')")
    with (cluster.base / "a/data" / path).open("r+b") as file:
        file.seek(8192 + 4000)
        file.write(b"damage")
    for kind in ("full", "full", "diff"):
        cluster.run("backup", "run", f"--type={kind}", code=1)
    cluster.expect("backup_damaged", "backup_damaged")
    assert "damaged pages" in cluster.run("backup", "test", "--member=a", code=1)

    cluster.sql("a", "DROP TABLE cold")
    cluster.run("backup", "run", "--type=full")
    damaged = [(kind, "damaged_pages") for kind in ("full", "full", "diff")]
    assert cluster.backups(2) == [("full", ""), ("diff", ""), *damaged, ("full", "")]
    cluster.run("backup", "run", "--type=full")
    assert cluster.backups(1) == cluster.backups(2) == [("full", ""), ("full", "")]


def test_the_retention_is_that_of_the_backup_command(cluster: TwoRepositories) -> None:
    """pgBackRest's own expiry after a backup reads no section of the command `expire` either."""
    before = len(cluster.backups(1))
    cluster.further = (
        "[main:backup]\nrepo1-retention-full=30\nrepo2-retention-full=1\n"
        "[main:expire]\nrepo1-retention-full=1\n[global]"
    )
    cluster.write_file("a")
    cluster.run("backup", "run", "--type=full")
    cluster.further = ""
    cluster.write_file("a")
    assert len(cluster.backups(1)) == before + 1, "expired too early"
    assert cluster.backups(2) == [("full", "")]


def test_the_backup_of_each_repository_is_tested(cluster: TwoRepositories) -> None:
    cluster.run("backup", "test", "--member=a")
    cluster.expect()
    newest = max(cluster.base.glob("repo2/backup/main/*F"))
    (newest / "bundle/1").write_bytes(b"")
    assert newest.name in cluster.run("backup", "test", "--member=a", code=1)
