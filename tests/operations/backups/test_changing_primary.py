"""A change of the primary harms no backup, and neither it nor a restore raises a false alarm."""

import os
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from tests.operations.backups.backup_commands_helpers import LONG_S
from tests.operations.backups.usable_backups_helpers import Watched
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]


def backup_processes(place: Path) -> list[int]:
    found = []
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            words = file.read_text().split("\0")
            if f"--config={place}/pgbackrest.conf" in words and "--no-expire-auto" in words:
                found.append(int(file.parent.name))
    return found


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Watched]:
    with Watched(bin_dir, ("a", "b")) as found:
        (path := found.base / "repo").mkdir()
        own(path)
        found.options = f"[global]\nrepo1-path={path}\nstart-fast=y\ncompress-type=lz4\n"
        found.options += "repo1-retention-full=9\n"
        found.schedule = {}
        found.start("a").wait_passing("/primary")
        found.run("backup", "run")
        found.start("b").wait_healthy()
        found.wait_json("a", "/pgregent/status", "candidates", ["b"])
        yield found


def test_a_former_primarys_backup_is_killed_and_not_resumed(cluster: Watched) -> None:
    folder = cluster.base / "repo/backup/main"
    [first] = folder.glob("*F")

    def unfinished() -> list[Path]:
        return [at.parent for at in folder.glob("*F/pg_data") if at.parent != first]

    with ThreadPoolExecutor() as pool:
        command = pool.submit(cluster.run, "backup", "run", "--type=full", code=2)
        [begun] = until("files are copied", unfinished, timeout=LONG_S, every=0.01)
        [pid] = backup_processes(cluster.base / "a")
        os.killpg(pid, signal.SIGSTOP)
        cluster.run("switchover", "--force")
        command.result()
    assert not backup_processes(cluster.base / "a")
    assert (begun / "backup.manifest.copy").exists(), "pgBackRest could resume it"

    cluster.archive_a_segment("b")
    cluster.expect()
    cluster.run("backup", "run", "--type=full")
    assert not begun.exists()
    assert cluster.backups(1) == [("full", ""), ("full", "")]


def test_a_restore_abandons_later_backups_without_an_alarm(cluster: Watched) -> None:
    cluster.sql(cluster.wait_healthy(), "SELECT pg_create_restore_point('before')")
    cluster.run("backup", "run", "--type=full")
    cluster.run("restore", "--name=before", "--force")
    cluster.archive_a_segment(cluster.wait_healthy())
    cluster.expect()
    cluster.run("backup", "run", "--type=diff")
    assert cluster.backups(1)[-2:] == [("full", "other_history"), ("full", "")]
    cluster.expect()
