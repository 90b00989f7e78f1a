"""Runs the two members of the files in tests/rigs/lab_report on loopback, behind HAProxy."""

import re
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import psycopg
import yaml

from pgregent.common.ports.time_limits import time_limit
from tests.rigs import preloaded
from tests.rigs.cluster.command import COMMAND, clean_environment, run_cli
from tests.rigs.cluster.configured import HOST, ConfiguredCluster, Dcs
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import own
from tests.rigs.ports import free_ports
from tests.rigs.waiting import until

_FOLDER = Path(__file__).resolve().parents[2] / "rigs" / "lab_report"
_FILES = {
    "postgresql0": ("postgres0.yml", "pg-master"),
    "postgresql1": ("postgres1.yml", "pg-slave"),
}
"""Each member's file, and the name of its host in that file."""


def _replaced(text: str, changes: Mapping[str, str]) -> str:
    """Return the text with these parts replaced, each of which must be there."""
    absent = [old for old in changes if old not in text]
    assert not absent, f"the file does not hold {absent}"
    return re.sub("|".join(map(re.escape, changes)), lambda found: changes[found[0]], text)


class Pair(ConfiguredCluster):
    """A cluster of two members, which both run when the `with` block begins. Clients connect
    through an HAProxy that is set up with `pgregent haproxy config` and
    `pgregent haproxy watch`."""

    scope = "my_cluster"
    password = "postgres"

    def __init__(self, bin_dir: Path, *, dcs: Dcs = "zookeeper") -> None:
        super().__init__(bin_dir, tuple(_FILES), dcs=dcs)
        self._haproxy_ports = free_ports(4)

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        file, host = _FILES[name]
        (place / "wal_archive").mkdir(exist_ok=True)
        own(place / "wal_archive")
        changes = {
            f"{host}:8008": f"{HOST}:{self.rest[name]}",
            f"{host}:5432": f"{HOST}:{self.ports[name]}",
            "0.0.0.0:5432": f"{HOST}:{self.ports[name]}",
            f"/var/lib/postgresql/data/{name}": str(place / "data"),
            "/usr/lib/postgresql/15/bin": str(self.bin_dir),
            "/tmp/pgpass0": str(place / "pgpass"),
            # Relative to the data directory, because both members get the same command from the
            # DCS.
            "/tmp/wal_archive": "../wal_archive",
        }
        document = yaml.safe_load(_replaced((_FOLDER / file).read_text(), changes))
        del document["zookeeper"]
        document["bootstrap"]["dcs"] |= self.dynamic
        return document | {**self.store}

    def _set_up(self) -> None:
        super()._set_up()
        self._start_members()

    def _start_members(self) -> None:
        for name in self.names:
            self.write_file(name)
            # `tail` only polls for a file whose directory is missing.
            (state := self.base / name / "data.pgregent").mkdir(mode=0o711)
            (state / "events.jsonl").touch()
        self.follow_events()
        self.start()
        self._start_haproxy()
        until(
            "a write through HAProxy",
            lambda: execute(self.dsn, "SELECT pg_current_xact_id()"),
            ignoring=psycopg.Error,
        )

    def _spawn(self, name: str, command: Sequence[str]) -> None:
        """Start a helper process. Paths to members' files must be relative, or the helper would be
        taken for one of that member's processes."""
        with (self.base / f"{name}.log").open("ab") as log:
            self._started.append(preloaded.start(command, clean_environment(), log, cwd=self.base))

    def _start_haproxy(self) -> None:
        files = [str(self.file(name).relative_to(self.base)) for name in self.names]
        entry, read_only, stats, check = map(str, self._haproxy_ports)
        socket, config = str(self.base / "admin.sock"), self.base / "haproxy.cfg"
        done = run_cli(
            *("haproxy", "config", *files, "--port", entry, "--ro-port", read_only),
            *("--stats-port", stats, "--check-port", check, "--socket", socket),
            *("-o", config.name),
            cwd=self.base,
        )
        assert done.code == 0, done.message
        # HAProxy ends the sessions of a member whose agent answers two checks too late.
        patient = f"timeout check {time_limit(1):g}s"
        config.write_text(config.read_text().replace("timeout check 1s", patient))
        binary = shutil.which("haproxy") or "/usr/sbin/haproxy"
        self._spawn("haproxy", [binary, "-db", "-f", config.name])
        self._spawn("watch", [*COMMAND, "haproxy", "watch", *files, "--socket", socket])
        self.dsn = self._conninfo(int(entry))

    def unhealthy(self) -> str:
        """Return why the cluster is not healthy, or ""; it must be able to fail over."""
        if why := super().unhealthy():
            return why
        return "" if self.can_fail_over(self.primary()) else "the standby would not take over"
