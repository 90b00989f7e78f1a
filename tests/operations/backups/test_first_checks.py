"""The first checks of new agents leave no false warning about the backups."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.operations.backups.usable_backups_helpers import Watched
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]


class SeldomChecked(Watched):
    """The checks have their usual interval of two minutes, and no backup is scheduled."""

    repository: Path | None = None

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        repository = self.repository or self.base / "repository"
        repository.mkdir(exist_ok=True)
        own(repository)
        self.options = f"[global]\nstart-fast=y\nrepo1-path={repository}\nrepo1-retention-full=2\n"
        self.schedule = {}
        return super()._document(name, place)

    def checked_kinds(self, name: str) -> set[str] | None:
        """Return what the agent's last checks have found, without asking for new ones."""
        checks = self.get(name, "/pgregent/status")[1].get("checks")
        return {one["kind"] for one in checks["findings"]} if checks else None


def test_a_stanza_is_missing_only_if_there_has_been_one(bin_dir: Path) -> None:
    with SeldomChecked(bin_dir, ("a",)) as cluster:
        cluster.start().wait_passing("/primary")
        about_backups = {"no_backup", "repository_unreadable"}

        def warnings() -> set[str]:
            return about_backups & (cluster.checked_kinds("a") or set())

        assert until("the first checks", warnings) == {"no_backup"}
        cluster.run("backup", "run")
        until("the checks know the backup", lambda: not warnings(), timeout=40)
        shutil.move(cluster.base / "repository", cluster.base / "unmounted")
        cluster.expect("repository_unreadable")


def test_a_standby_cluster_misses_no_backup_before_its_first_clone(bin_dir: Path) -> None:
    with SeldomChecked(bin_dir, ("a",)) as first:
        first.start().wait_passing("/primary")
        first.run("backup", "run")
        first.stop("a")
        upstream = {"host": "127.0.0.1", "port": first.ports["a"]}
        with SeldomChecked(bin_dir, ("b",), {"standby_cluster": upstream}) as second:
            second.repository = first.base / "repository"
            second.write_file("b")
            second.start()
            until("b has joined", lambda: second.get("b", "/pgregent/status")[1].get("register"))
            findings = json.loads(second.cli("doctor", "-f", "json").out)["findings"]
            assert not {"no_backup", "repository_unreadable"} & {one["kind"] for one in findings}
