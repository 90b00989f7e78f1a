"""Two members of `pgregent up` that archive with pgBackRest, using the options of `init`."""

from collections.abc import Mapping
from pathlib import Path

import yaml

from bench.managed import ManagedCluster
from pgregent.setup.hosts import pgbackrest_defaults
from tests.rigs.cluster.plain import own

PARAMETERS = {"max_slot_wal_keep_size": "-1", "max_wal_size": "512MB"}
STANZA = "large"


class LargeCluster(ManagedCluster):
    def __init__(
        self,
        *,
        bin_dir: Path,
        pgbackrest: Path,
        parameters: Mapping[str, str] = PARAMETERS,
        segment_mb: int = 16,
        kept_backups: int = 1,
    ) -> None:
        super().__init__(bin_dir, 2, parameters, segment_mb)
        self._kept_backups = kept_backups
        self._program = str(pgbackrest)
        self.work_dir = self.base / "work"
        """Has the repository and the sockets, and belongs to PostgreSQL's user."""
        self.work_dir.mkdir()
        own(self.work_dir)
        for node in self._files.nodes:
            self._configure_pgbackrest(node.name, node.port)
            file = self._files.agent_file(node.name)
            content = yaml.safe_load(file.read_text())
            content["postgresql"]["parameters"] |= self.archiving(node.name)
            content["postgresql"]["recovery_conf"] = self.restoring(node.name)
            content["postgresql"]["pg_hba"].insert(0, "local all all trust")
            content["log"] = {"loggers": {"pgregent": "DEBUG"}}  # How long each step takes.
            file.write_text(yaml.safe_dump(content))

    def pgbackrest(self, name: str) -> list[str]:
        """Return the beginning of this member's commands."""
        return [self._program, f"--config={self.work_dir / name}.conf", f"--stanza={STANZA}"]

    def archiving(self, name: str) -> dict[str, str]:
        """Return this member's parameters for pgBackRest."""
        return {
            "unix_socket_directories": str(self.work_dir),
            "unix_socket_permissions": "0700",
            "archive_mode": "on",
            "archive_command": " ".join([*self.pgbackrest(name), "archive-push", "%p"]),
        }

    def restoring(self, name: str) -> dict[str, str]:
        """Return the setting with which this member reads the archive."""
        return {"restore_command": " ".join([*self.pgbackrest(name), "archive-get", "%f", "%p"])}

    def _configure_pgbackrest(self, name: str, port: int) -> None:
        data_dir = self._files.data_dir(name)
        text = (
            "[global]\n"
            f"repo1-path={self.work_dir}/repository\n"
            f"repo1-retention-full={self._kept_backups}\n"
            "start-fast=y\n"
            f"lock-path={self.work_dir / name}.locks\n"
            f"log-path={self.work_dir}\n"
            f"[{STANZA}]\n"
            f"pg1-path={data_dir}\n"
            f"pg1-port={port}\n"
            f"pg1-socket-path={self.work_dir}\n"
            "pg1-user=postgres\n"
        )
        file = self.work_dir / f"{name}.conf"
        file.write_text(pgbackrest_defaults.prepend(text, STANZA, data_dir))
