"""Runs a real cluster of one release through the operations that store something."""

import json
import shutil
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import yaml

from tests.rigs import timeouts
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import COMMAND, Finished, clean_environment, run_command
from tests.rigs.cluster.faults import diverge
from tests.rigs.cluster.servers import DEBIAN, bin_dir_of
from tests.rigs.ports import free_port
from tests.rigs.waiting import LIMIT_S, until

LONG_S = 600
_PEER = "local all postgres peer"
_LOGICAL_SLOT = {"type": "logical", "database": "app", "plugin": "pgoutput"}
_RECORDER = """
import contextlib, hashlib, os, pathlib, sys

def keep_copy(event, arguments):
    if event in ("os.rename", "os.remove"):
        path = pathlib.Path(os.fsdecode(arguments[event == "os.rename"]))
        with contextlib.suppress(OSError, ValueError):
            folder = pathlib.Path(BASE, "written", path.relative_to(f"{BASE}/c/nodes"))
            if os.path.isfile(arguments[0]) and os.path.getsize(arguments[0]) < 100_000:
                content = pathlib.Path(os.fsdecode(arguments[0])).read_bytes()
                folder.mkdir(parents=True, exist_ok=True)
                (folder / hashlib.sha256(content).hexdigest()).write_bytes(content)

sys.addaudithook(keep_copy)
"""
"""Many files exist only during an operation. This module, which each of the release's processes
imports, copies every version of a member's file into the folder BASE/written/MEMBER/PATH."""


class Recorded(Cluster):
    """A cluster of the release whose source is in `base`/src."""

    def __init__(self, base: Path, release: str) -> None:
        self.release = tuple(int(number) for number in release.split(".")[:2])
        self.program = ("env", f"PYTHONPATH={base}/src", *COMMAND)
        super().__init__(bin_dir_of(DEBIAN), command=self.program, base=base)
        (base / "src/sitecustomize.py").write_text(f"BASE = {str(base)!r}{_RECORDER}")
        for name in ("written", "repository", "archive"):
            (base / name).mkdir()
            shutil.chown(base / name, "postgres")

    def cli(self, *arguments: str, timeout: float = LIMIT_S) -> Finished:
        name, *rest = arguments
        return run_command(*self.program, name, "-d", str(self.dir), *rest, timeout=timeout)

    def do(self, *arguments: str) -> str:
        """Run the release's command, and return the primary once the cluster is healthy."""
        print("pgregent", *arguments, flush=True)
        done = run_command(*self.program, *arguments, "-d", str(self.dir), timeout=LONG_S)
        assert done.code == 0, done.message
        return self.wait_healthy(LONG_S)

    def pgbackrest(self, name: str) -> str:
        return f"pgbackrest --config={self.base}/{name}.conf --stanza=main"

    def run_pgbackrest(self, *arguments: str) -> bytes:
        command = [*self.pgbackrest(self.primary()).split(), *arguments]
        return subprocess.check_output(command, user="postgres", env={}, cwd="/")

    def restart_with(self, archive_commands: dict[str, str]) -> None:
        self.stop(LONG_S)
        for name, command in archive_commands.items():
            file = self.dir / "nodes" / name / "agent.yml"
            content = yaml.safe_load(file.read_text())
            content["pgregent"] |= timeouts.cluster_timing()
            if _PEER not in content["postgresql"]["pg_hba"]:
                content["postgresql"]["pg_hba"].append(_PEER)
            content["postgresql"]["parameters"] = {
                "unix_socket_directories": str(self.base / "archive"),
                "archive_mode": "on",
                "archive_command": command,
            }
            file.write_text(yaml.safe_dump(content))
        self.start(LONG_S)
        self.wait_healthy(LONG_S)


def operate(cluster: Recorded) -> None:
    """Do everything that the release can, and stop the cluster."""
    if cluster.release >= (0, 5):
        _demote_and_promote(cluster)
    _configure(cluster)
    _back_up(cluster)
    _change_primary(cluster)
    if cluster.release >= (0, 4):
        _run_gate(cluster)
    if cluster.release >= (0, 3):
        _restore(cluster)
    (cluster.base / "info.json").write_bytes(cluster.run_pgbackrest("info", "--output=json"))
    if cluster.release >= (0, 2):
        _use_built_in_archive(cluster)
        _upgrade(cluster)
        flags = ["--empty-unlogged-tables"] if cluster.release >= (0, 8) else []
        cluster.do("switchover", "--scheduled", "2100-01-01T00:00+00:00", *flags, "--force")
    cluster.stop(LONG_S)


def _demote_and_promote(cluster: Recorded) -> None:
    """Save the register of a promoted standby cluster, whose terms a restore would replace."""
    cluster.wait_healthy()
    upstream = ("--host", "127.0.0.1", "--port", str(free_port()))
    demoted = cluster.cli("demote-cluster", *upstream, "--force", timeout=LONG_S)
    assert demoted.code == 0, demoted.message
    cluster.do("promote-cluster", "--force")
    with closing(sqlite3.connect(cluster.dir / "dcs.sqlite")) as database:
        [[register]] = database.execute("SELECT value FROM entries WHERE key LIKE '%/register'")
    (cluster.base / "register").write_bytes(register)


def _configure(cluster: Recorded) -> None:
    changes = ("--set", "maximum_lag_on_failover=5000000", "--pg", "wal_level=logical")
    if cluster.release >= (0, 8):
        changes += ("--set", "disposable_unlogged_tables=true")
    cluster.do("edit-config", *changes, "--force")
    for name, member in cluster.members.items():
        (cluster.base / f"{name}.conf").write_text(
            f"[global]\nrepo1-path={cluster.base}/repository\nrepo1-retention-full=2\n"
            f"lock-path={cluster.base}/archive/{name}\nlog-level-file=off\ncompress-type=lz4\n"
            f"start-fast=y\nrepo1-bundle=y\n[main]\npg1-path={member.data_dir}\n"
            f"pg1-socket-path={cluster.base}/archive\npg1-port={member.port}\n"
        )
    cluster.restart_with({n: f"{cluster.pgbackrest(n)} archive-push %p" for n in cluster.members})
    cluster.do("edit-config", "--set", "slots.barman.type=physical", "--force")
    if cluster.release >= (0, 2):
        cluster.do("edit-config", "--set", f"slots.cdc={json.dumps(_LOGICAL_SLOT)}", "--force")
        cluster.wait_slot_copies("cdc")


def _back_up(cluster: Recorded) -> None:
    cluster.run_pgbackrest("stanza-create")
    if cluster.release < (0, 4):
        cluster.run_pgbackrest("backup")
        return
    cluster.do("backup", "run", "--type", "full")
    cluster.do("backup", "test")


def _change_primary(cluster: Recorded) -> None:
    """Cause a failover, a rewind, a switchover and a clone."""
    crashed = cluster.wait_healthy()
    diverge(cluster, crashed, megabytes=16)
    until("a failover", lambda: set(cluster.writable(cluster.members)) - {crashed})
    cluster.wait_healthy(LONG_S)
    cluster.do("switchover", "--force")
    cluster.do("reinit", cluster.standbys()[0], "--wait", "--force")


def _run_gate(cluster: Recorded) -> None:
    file, agent = cluster.base / "gate.json", cluster.members["n1"].api_url
    options = ("--agent", agent, "--listen", f"127.0.0.1:{free_port()}", "--state-file", str(file))
    with subprocess.Popen([*cluster.program, "gate", *options], env=clean_environment()) as gate:
        try:
            until("the gate has saved its state", lambda: file.exists() and file.read_bytes())
        finally:
            gate.terminate()


def _restore(cluster: Recorded) -> None:
    cluster.sql(cluster.primary(), "SELECT pg_create_restore_point('point')")
    cluster.sql(cluster.primary(), "SELECT pg_switch_wal()")
    cluster.run_pgbackrest("check")
    cluster.do("restore", "--name", "point", "--force")


def _use_built_in_archive(cluster: Recorded) -> None:
    """Replace pgBackRest, whose version in Debian 12 does not support PostgreSQL 16."""
    script, archive = cluster.base / "pgregent", cluster.base / "archive"
    script.write_text(f'#!/bin/sh\nexec {" ".join(cluster.program)} "$@"\n')
    script.chmod(0o755)
    push = f"{script} wal-archive push --archive {archive} %p"
    cluster.restart_with(dict.fromkeys(cluster.members, push))
    if cluster.release >= (0, 5):
        cluster.sql(cluster.primary(), "SELECT pg_switch_wal()")
        until("the archive has WAL", lambda: list(archive.glob("*/0*")))
        cluster.do("switchover", "--force")  # A new primary checks the archive at once.
        until("the archive has an owner", lambda: list(archive.glob("*/*.json")), timeout=LONG_S)


def _upgrade(cluster: Recorded) -> None:
    """Upgrade to a copy of the embedded PostgreSQL, so that no file names this checkout."""
    wheel = bin_dir_of(16).parents[1]
    new = shutil.copytree(bin_dir_of(16).parent, cluster.base / "postgresql/16")
    (cluster.base / f"{wheel.name}.libs").symlink_to(f"{wheel}.libs")
    primary = cluster.do("edit-config", "--set", "slots.cdc=null", "--force")
    drop = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE plugin > ''"
    cluster.wait_sql(primary, drop, [])
    cluster.do("upgrade", "--to", str(new / "bin"), "--force")
