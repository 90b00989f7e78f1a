"""The first checks of new agents leave no false warning about the backups."""

import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.backups.usable_backups_helpers import Watched
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]


class SeldomChecked(Watched):
    """The checks have their usual interval of two minutes, and no backup is scheduled."""

    can_clone = True

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        (repository := self.base / "repository").mkdir(exist_ok=True)
        own(repository)
        self.options = f"[global]\nstart-fast=y\nrepo1-path={repository}\nrepo1-retention-full=2\n"
        self.schedule = {}
        document = super()._document(name, place)
        if not self.can_clone:
            methods = {"create_replica_methods": ["never"], "never": {"command": "false"}}
            document["postgresql"] |= methods
        return document

    def checked_kinds(self, name: str) -> set[str] | None:
        """Return what the agent's last checks have found, without asking for new ones."""
        checks = self.get(name, "/pgregent/status")[1].get("checks")
        return {one["kind"] for one in checks["findings"]} if checks else None

    def last_backup_seen_by(self, name: str) -> float | None:
        """Have `doctor` make the members read the repository, and return the metric."""
        self.cli("doctor")
        metrics = self._request(name, "GET", "/metrics", None, 10.0)[1].splitlines()
        found = (line for line in metrics if line.startswith("pgregent_last_backup_timestamp"))
        return next((float(line.split()[-1]) for line in found), None)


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


def test_a_member_without_data_sees_the_backups_of_a_later_timeline(bin_dir: Path) -> None:
    with SeldomChecked(bin_dir, ("a", "b", "c")) as cluster:
        cluster.start("a").wait_passing("/primary")
        cluster.start("b")
        until("b streams", lambda: cluster.get("b", "/replica")[0] == 200)
        until("b takes over", lambda: cluster.cli("switchover", "--force").code == 0)
        cluster.run("backup", "run")
        cluster.can_clone = False
        cluster.write_file("c")
        cluster.start("c")
        until("c has joined", lambda: cluster.get("c", "/pgregent/status")[1].get("register"))
        seen = until(
            "c has read",
            lambda: [t] if (t := cluster.last_backup_seen_by("c")) is not None else None,
        )
        assert seen == [cluster.last_backup_seen_by("b")] != [0.0]
