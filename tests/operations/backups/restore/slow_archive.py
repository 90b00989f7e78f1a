"""Provides an archive whose `cp` can be slow, fail or hang, and restores from it with PostgreSQL
alone."""

import shutil
import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Literal

import psycopg

from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.waiting import LIMIT_S, until

_CP = """#!/bin/sh
cd "$(dirname "$0")/.." && test ! -e fails || exit 1
while test -e hangs; do sleep 0.1; done
if test -e is-slow; then head -c 512 "$OLDPWD/$1" > "$2"; sleep 1.5; fi
exec /bin/cp "$OLDPWD/$1" "$2"
"""
"""If the slow copy is terminated, it leaves a truncated file, as the real one does."""


class SlowArchive:
    """A directory with the archive and one base backup, which has no WAL of its own."""

    def __init__(self, bin_dir: Path, place: Path) -> None:
        self._bin_dir, self._place = bin_dir, place
        self.wal = place / "wal"
        for folder in (place, self.wal, place / "bin"):
            folder.mkdir()
            own(folder)
        (place / "bin/cp").write_text(_CP)
        (place / "bin/cp").chmod(0o755)
        copy = f"test ! -f {self.wal}/%f && cp %p {self.wal}/%f"
        alone = f"exec 9>{place}/%f.lock; flock -n 9 || echo %f >> {place}/overlaps"
        self.command = f"PATH={place}/bin:$PATH; {alone}; {copy}"

    def take_overlaps(self) -> list[str]:
        """Return the files for which two commands have run at once since the last call."""
        record = self._place / "overlaps"
        found = record.read_text().split() if record.exists() else []
        record.unlink(missing_ok=True)
        return found

    @contextmanager
    def that(self, fault: Literal["is-slow", "fails", "hangs"]) -> Generator[None]:
        (self._place / fault).touch()
        try:
            yield
        finally:
            (self._place / fault).unlink()

    def _run(self, *command: str | Path) -> None:
        subprocess.run([*as_servers_user(), *command], check=True, cwd="/", timeout=LIMIT_S)

    def take_backup(self, conninfo: str) -> None:
        options = ("--wal-method=none", "--checkpoint=fast", "--no-sync")
        target = self._place / "backup"
        self._run(self._bin_dir / "pg_basebackup", *options, "-d", conninfo, "-D", target)

    def restored(self, query: str) -> list[tuple[object, ...]]:
        """Recover the backup to the end of the archive, and run a query there."""
        place, data = self._place, self._place / "restored"
        self._run("cp", "-a", place / "backup", data)
        (data / "standby.signal").unlink(missing_ok=True)
        (data / "recovery.signal").touch()
        (data / "postgresql.auto.conf").write_text("")
        (data / "pg_hba.conf").write_text("local all all trust\n")
        (data / "postgresql.conf").write_text(
            f"listen_addresses = ''\nunix_socket_directories = '{place}'\nhot_standby = off\n"
            f"fsync = off\nshared_buffers = 16MB\nrestore_command = 'cp {self.wal}/%f %p'\n"
        )
        log = place / "restore.log"
        with log.open("wb") as output:
            command = [*as_servers_user(), self._bin_dir / "postgres", "-D", data]
            server = subprocess.Popen(command, stdout=output, stderr=output, cwd="/")

        def result() -> list[tuple[object, ...]]:
            assert server.poll() is None, f"the restore has failed:\n{log.read_text()}"
            return execute(f"host={place} port=5432 user=postgres dbname=postgres", query)

        try:
            return until("the end of the recovery", result, ignoring=psycopg.OperationalError)
        finally:
            server.terminate()
            server.wait(LIMIT_S)
            shutil.rmtree(data)
