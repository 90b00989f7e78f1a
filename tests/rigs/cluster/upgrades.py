"""Runs a real cluster for the tests of upgrades. It contains the kinds of objects that pg_upgrade
treats specially."""

import subprocess
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import psycopg

from pgregent.operations.client.target import find_target
from pgregent.operations.upgrade.messages import (
    StartMajorUpgrade,
)
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.processes import belonging_to, command_line
from tests.rigs.cluster.writers import CREATE, TABLE
from tests.rigs.waiting import LIMIT_S, until

ODD_DATABASE = 'it\'s "odd" = \\ é'
THIRD_PARTY = "test_decoding.so"
"""An output plugin that output_plugin_libraries does not allow by default, under this name."""
_CONTENT = (
    CREATE,
    "CREATE TABLE items (id serial PRIMARY KEY, body text)",
    "INSERT INTO items (body) SELECT repeat(md5(i::text), i % 300) FROM generate_series(1, 5000) i",
    "DELETE FROM items WHERE id % 7 = 0",
    "VACUUM items",
    "CREATE TABLE parts (i int) PARTITION BY RANGE (i)",
    "CREATE TABLE part PARTITION OF parts DEFAULT",
    "INSERT INTO parts SELECT generate_series(1, 100)",
    "CREATE UNLOGGED TABLE scratch (i int PRIMARY KEY)",
    "INSERT INTO scratch VALUES (1)",
    "SELECT lo_from_bytea(4711, 'a large object')",
    'CREATE DATABASE "{}"'.format(ODD_DATABASE.replace('"', '""')),
)
DIGEST = (
    "SELECT md5(string_agg(id || body, '' ORDER BY id)), (SELECT sum(i) FROM parts), lo_get(4711),"
    " (SELECT count(*) FROM items WHERE id BETWEEN 100 AND 120) FROM items"
)


class UpgradeCluster(ConfiguredCluster):
    """Three members that replicate synchronously, and the steps and checks of an upgrade."""

    def __init__(self, bin_dir: Path, **dynamic: Any) -> None:
        parameters = {"shared_buffers": "16MB", "wal_level": "logical"}
        shared = {
            "synchronous_mode": "quorum",
            "disposable_unlogged_tables": True,
            "postgresql": {"parameters": parameters},
        }
        super().__init__(bin_dir, ("a", "b", "c"), shared | dynamic)

    def fill(self, *names: str) -> list[tuple[Any, ...]]:
        """Start these or all members, create the content, and return its digest."""
        primary = self.start(*names).wait_healthy()
        for statement in _CONTENT:
            self.sql(primary, statement)
        return self.sql(primary, DIGEST)

    def wait_healthy(self, timeout: float = LIMIT_S, every: float = 0.25) -> str:
        """Wait until both standbys stream and count; return the primary."""

        def healthy() -> str | None:
            for primary in self.passes("/primary"):
                members = self.status(primary).get("members", ())
                standbys = [(m["role"], m["state"]) for m in members if m["name"] != primary]
                if standbys == [("quorum_standby", "streaming")] * 2:
                    return primary
            return None

        return until("a healthy cluster", healthy, timeout=timeout, every=every)

    def begin_upgrade(self, to: Path) -> str:
        """Start an upgrade as the command does, but without its checks. Return the primary."""
        primary, target = self.wait_healthy(), find_target(None, str(self.file("a")))
        version = subprocess.run([to / "postgres", "-V"], capture_output=True, check=True).stdout
        upgrade_id = self.status(primary)["register"]["seq"] + 1
        major = int(version.split()[2][:2])
        target.ask(primary, StartMajorUpgrade(id=upgrade_id, bin_dir=str(to), major=major))
        until("the upgrade is stored", lambda: self.upgrade(primary).get("id") == upgrade_id)
        return primary

    def upgrade(self, name: str) -> Mapping[str, Any]:
        return self.status(name).get("upgrade") or {}

    def process(self, name: str, *words: str) -> int:
        """Wait for a process of this member whose command line has all these words."""

        def find() -> int | None:
            lines = {pid: " ".join(command_line(pid)) for pid in belonging_to(self.base / name)}
            return min((p for p, line in lines.items() if all(w in line for w in words)), default=0)

        return until(f"{words} on {name}", find, every=0.005)

    def versions(self) -> set[int]:
        """The major versions that the running members have."""
        found: set[int] = set()
        for name in self.names:
            with suppress(psycopg.OperationalError):
                found.add(int(self.sql(name, "SHOW server_version_num")[0][0]) // 10000)
        return found

    def leftovers(self) -> list[str]:
        """What upgrades have left next to the data directories, and in the state directories."""
        found = [*self.base.glob("*/data.upgrade*"), *self.base.glob("*/data.pgregent/upgrade*")]
        return sorted(str(path.relative_to(self.base)) for path in found)

    def keys(self, name: str) -> list[int]:
        return [key for (key,) in self.sql(name, f"SELECT key FROM {TABLE}")]
