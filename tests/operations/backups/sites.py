"""Clusters of one member that share a repository of pgBackRest."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import as_servers_user
from tests.rigs.ports import free_ports
from tests.rigs.waiting import until

LONG_S = 300


class Site(ConfiguredCluster):
    """A cluster of one member. All sites have the same scope, and each has its own DCS."""

    def __init__(self, bin_dir: Path, repository: Path, program: str = "pgbackrest") -> None:
        super().__init__(bin_dir, ("a",))
        self.repository = repository
        self.program = program
        self.options: dict[str, object] = {
            "repo1-path": repository,
            "repo1-retention-full": 1,
            "repo1-bundle": "y",
        }
        self.schedule: dict[str, str] = {}
        self.from_backup = False
        self.archive_command = f"{self.call} archive-push %p"

    @property
    def call(self) -> str:
        return f"{self.program} --config={self.base}/a/pgbackrest.conf --stanza=main"

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        options = "".join(f"{option}={value}\n" for option, value in self.options.items())
        (place / "pgbackrest.conf").write_text(
            "[global]\n"
            f"compress-type=lz4\nstart-fast=y\nlock-path={place}/lock\nlog-level-file=off\n"
            f"[main]\n{options}pg1-user=postgres\npg1-path={place}/data\npg1-socket-path={place}\n"
            f"pg1-port={self.ports[name]}\n"
        )
        hosts = (f"host {what} all 127.0.0.1/32 scram-sha-256" for what in ("all", "replication"))
        self.postgresql = {
            "pg_hba": ["local all all trust", *hosts],
            "parameters": {
                "unix_socket_directories": str(place),
                "archive_mode": "on",
                "archive_command": self.archive_command,
            },
        }
        document = super()._document(name, place)
        if self.schedule:
            document.setdefault("pgregent", {})["backup"] = self.schedule
        if self.from_backup:
            method = {
                "command": f"{self.call} restore",
                "no_params": True,
                "keep_existing_recovery_conf": True,
            }
            document["bootstrap"] |= {"method": "pgbackrest", "pgbackrest": method}
        return document

    def run(self, *arguments: str, code: int = 0) -> str:
        ended = self.cli(*arguments, timeout=LONG_S)
        assert ended.code == code, ended.message
        return ended.message

    def complete_segment(self) -> str:
        """Write WAL, and return the name of its segment."""
        self.sql("a", "CREATE TABLE filler (); DROP TABLE filler")
        [(name,)] = self.sql("a", "SELECT pg_walfile_name(pg_switch_wal())")
        return name

    def is_done(self, segment: str) -> bool:
        return not (self.base / f"a/data/pg_wal/archive_status/{segment}.ready").exists()

    def assert_archives(self) -> None:
        segment = self.complete_segment()
        until("the segment is archived", lambda: self.is_done(segment), timeout=LONG_S)
        assert any(self.repository.glob(f"archive/main/*/*/{segment}-*"))

    def assert_keeps_a_segment(self) -> str:
        """Return the name of that segment."""
        failures = "SELECT failed_count FROM pg_stat_archiver"
        before = self.sql("a", failures)
        segment = self.complete_segment()
        until(
            "the archiver has tried",
            lambda: self.sql("a", failures) != before or self.is_done(segment),
            timeout=LONG_S,
        )
        assert not self.is_done(segment)
        until("the finding", lambda: "foreign_archive" in self.findings())
        return segment

    def assert_holds_its_wal(self) -> None:
        self.assert_keeps_a_segment()
        self.run("backup", "run", "--type", "full", code=2)

    def findings(self) -> set[str]:
        report = json.loads(self.cli("doctor", "--format", "json", timeout=LONG_S).out)
        return {finding["kind"] for finding in report["findings"]}

    def pgbackrest(self, *arguments: str) -> str:
        """Return the last line of the output, which follows any warnings."""
        command = [*as_servers_user(), *self.call.split(), *arguments]
        return subprocess.check_output(command, cwd="/", text=True).strip().rpartition("\n")[2]

    def listed(self) -> list[Any]:
        [stanza] = json.loads(self.pgbackrest("--output=json", "info"))
        return stanza["backup"]

    def backups(self) -> list[str]:
        return [backup["label"] for backup in self.listed()]

    def owner(self) -> str:
        """Return the record on the newest full backup."""
        newest = [backup for backup in self.listed() if backup["type"] == "full"][-1]
        return newest.get("annotation", {}).get("pgregent-owner", "")

    def overwrite_owner(self, text: str) -> None:
        """An empty text removes the record."""
        label = [label for label in self.backups() if label.endswith("F")][-1]
        self.pgbackrest(f"--set={label}", f"--annotation=pgregent-owner={text}", "annotate")

    def move(self) -> None:
        """Give the member another address."""
        [self.rest["a"]] = free_ports(1)
        url = f"http://127.0.0.1:{self.rest['a']}"
        self.members["a"] = replace(self.members["a"], api_url=url)
