"""Tests backups, restores and the check of an upgrade between releases: the commands of the
previous release with today's agents, and the reverse. Two real members archive with pgBackRest."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.rigs.cluster.command import COMMAND, run_command
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.releases import PREVIOUS, source_of

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("git", "pgbackrest")]

TODAY = Path(__file__).resolve().parents[2] / "src"
LONG_S = 400


class WithRepository(ConfiguredCluster):
    """The members share a repository, and each has its own file for pgBackRest."""

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        repository = self.base / "repository"
        repository.mkdir(exist_ok=True)
        own(repository)
        file = place / "pgbackrest.conf"
        file.write_text(
            f"[global]\nrepo1-path={repository}\nrepo1-bundle=y\ncompress-type=lz4\nstart-fast=y\n"
            f"lock-path={place}/lock\nlog-level-file=off\n[main]\npg1-user=postgres\n"
            f"pg1-path={place}/data\npg1-socket-path={place}\npg1-port={self.ports[name]}\n"
        )
        hosts = (f"host {what} all 127.0.0.1/32 scram-sha-256" for what in ("all", "replication"))
        self.postgresql = {
            "pg_hba": ["local all all trust", *hosts],
            "parameters": {
                "unix_socket_directories": str(place),
                "archive_mode": "on",
                "archive_command": f"pgbackrest --config={file} --stanza=main archive-push %p",
            },
        }
        return super()._document(name, place)

    def run(self, release: Path, *arguments: str) -> str:
        """Run a command of this release, which must succeed, and return its output."""
        command = (*COMMAND, *arguments, "-c", "a/agent.yml")
        done = run_command(*command, timeout=LONG_S, cwd=self.base, PYTHONPATH=str(release))
        assert done.code == 0, done.message
        return done.message

    def rows(self) -> list[int]:
        return [row for (row,) in self.sql(self.wait_healthy(), "SELECT i FROM t ORDER BY i")]


def without_new_fields(newer: Any, earlier: Any) -> Any:
    """Return the JSON `newer` with only the keys that `earlier` has too."""
    if isinstance(earlier, dict):
        return {key: without_new_fields(newer[key], value) for key, value in earlier.items()}
    if isinstance(earlier, list):
        return [without_new_fields(*pair) for pair in zip(newer, earlier, strict=True)]
    return newer


@pytest.mark.parametrize("older", ["commands", "agents"])
def test_jobs_work_between_releases(bin_dir: Path, older: str) -> None:
    old = source_of(PREVIOUS)
    commands = old if older == "commands" else TODAY
    agents = old if older == "agents" else TODAY
    with WithRepository(bin_dir, ("a", "b")) as cluster:
        cluster.start("a", release=agents).wait_passing("/primary")
        # The standby has the other release, so that the agents' own requests cross releases too.
        cluster.start("b", release=commands).wait_healthy()
        cluster.run(commands, "upgrade", "--check", "--to", str(bin_dir))

        cluster.run(commands, "backup", "run")
        cluster.sql("a", "CREATE TABLE t AS SELECT 1 AS i")
        cluster.sql("a", "SELECT pg_create_restore_point('one row')")
        cluster.sql("a", "INSERT INTO t VALUES (2)")
        cluster.run(commands, "backup", "test")
        assert len(list(cluster.base.glob("*/*/backup-tests.json"))) == 2
        listing = json.loads(cluster.run(commands, "backup", "list", "-f", "json"))
        other = json.loads(cluster.run(agents, "backup", "list", "-f", "json"))
        newer, earlier = (listing, other) if older == "agents" else (other, listing)
        assert without_new_fields(newer, earlier) == earlier
        (backup,) = listing["backups"]

        wanted = ("--name", "one row", "--set", backup["label"])
        cluster.run(commands, "restore", *wanted, "--member", "a", "--force")
        assert cluster.rows() == [1]
        cluster.run(commands, "restore", "--undo", "--force")
        assert cluster.rows() == [1, 2]
