"""Helpers that test_backup_commands.py shares with other tests."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

from tests.operations.backups.object_store import SECRET
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import as_servers_user

LONG_S = 400
YEARLY = "0 0 1 7 *"


class WithBackups(ConfiguredCluster):
    """The members share a machine, so each has its own file for pgBackRest."""

    options = ""
    discards_wal = ""
    schedule: dict[str, str]
    store: Path

    def pgbackrest(self, name: str) -> str:
        return f"pgbackrest --config={self.base / name}/pgbackrest.conf --stanza=main"

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        options = re.sub("spool-path=.*", f"spool-path={place}/data.pgregent/spool", self.options)
        (place / "pgbackrest.conf").write_text(
            f"{options}lock-path={place}/lock\nlog-level-file=off\n[main]\npg1-user=postgres\n"
            f"pg1-path={place}/data\npg1-socket-path={place}\npg1-port={self.ports[name]}\n"
        )
        archiver = "true" if name == self.discards_wal else self.pgbackrest(name)
        hosts = (f"host {what} all 127.0.0.1/32 scram-sha-256" for what in ("all", "replication"))
        self.postgresql = {
            "pg_hba": ["local all all trust", *hosts],
            "parameters": {
                "unix_socket_directories": str(place),
                "archive_mode": "on",
                "archive_command": f"{archiver} archive-push %p",
            },
        }
        return super()._document(name, place) | {"pgregent": {"backup": self.schedule}}

    def run(self, *arguments: str, code: int = 0) -> str:
        ended = self.cli(*arguments, timeout=LONG_S)
        print(ended.message)
        assert ended.code == code and SECRET not in ended.message
        return ended.message

    def reload(self) -> None:
        for name in self.names:
            self.write_file(name)
        self.run("reload", "--force")

    def listing(self) -> Any:
        return json.loads(self.run("backup", "list", "-f", "json"))

    def repository(self, *arguments: str) -> str:
        command = [*as_servers_user(), *self.pgbackrest(self.primary()).split(), *arguments]
        return subprocess.check_output(command, text=True, cwd="/")

    def copies(self) -> list[Path]:
        return list(self.base.glob("*/data-backup-test"))
