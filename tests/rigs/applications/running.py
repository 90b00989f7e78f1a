"""Runs small applications with real drivers and pools, for tests and benchmarks.

Each reads its settings from the variables APP_*, and opens several connections so that its pool
has idle ones. It prints `ID WORKER BEGAN AT` for each acknowledged row, and its errors to stderr.
"""

import os
import subprocess
import sys
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, Self

from pgregent.member.config.connection_strings import DRIVERS, Destination, connection_string
from tests.rigs.applications import drivers
from tests.rigs.hosts.page import recipe

__all__ = ["DRIVERS", "TABLE", "Application", "Commit"]

TABLE = "CREATE TABLE IF NOT EXISTS application_rows (id text PRIMARY KEY)"
_WRITE = "INSERT INTO application_rows VALUES (?)"
_READ = "SELECT count(*) FROM application_rows WHERE id = ?"
_HERE = Path(__file__).parent
_SMALL_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx64m")


class Commit(NamedTuple):
    """An acknowledged row. The times are on the clock of `time.monotonic`."""

    id: str
    worker: int
    began: float
    at: float


def _pool_of_manual(driver: str) -> str:
    return {
        "libpq": "",
        "jdbc": recipe("applications.md", "Without a gate", "validationTimeout"),
        "asyncpg": recipe("applications.md", "Without a gate", "create_async_engine"),
        "node-postgres": recipe("applications.md", "Without a gate", "pg.Pool"),
    }[driver]


def _program(driver: str) -> tuple[list[str | Path], dict[str, str]]:
    """Return the command, and the variables with which it finds its driver."""
    if driver == "jdbc":
        return ["java", *_SMALL_JVM, "JdbcApp"], {"CLASSPATH": drivers.class_path()}
    if driver == "node-postgres":
        return ["node", _HERE / "node_app.js"], {"NODE_PATH": str(drivers.node_path())}
    return [sys.executable, _HERE / f"{driver}_app.py"], {"PYTHONPATH": str(drivers.python_path())}


class Application:
    """A process whose workers keep inserting rows into TABLE, with a pause after each row.

    It connects with the string that `pgregent dsn` prints, and with the pool that
    docs/applications.md shows. If `defaults` is true, it uses the driver's default settings.
    `prefix` is a command that executes it, for example in a namespace. With `only_reads`, a query
    takes the place of each insert."""

    def __init__(
        self,
        driver: str,
        to: Destination,
        directory: Path,
        *,
        defaults: bool,
        prefix: Sequence[str] = (),
        only_reads: bool = False,
        workers: int = 3,
        pause: float = 0.1,
    ) -> None:
        self.driver = driver
        name = f"{driver}-{uuid.uuid4().hex[:8]}"
        self._commits, self._errors = directory / f"{name}.out", directory / f"{name}.err"
        command, variables = _program(driver)
        variables |= {
            "APP_NAME": name,
            "APP_STRING": connection_string(driver, to, timeouts=not defaults),
            "APP_POOL": "" if defaults else _pool_of_manual(driver),
            "APP_STATEMENT": _READ if only_reads else _WRITE,
            "APP_WORKERS": str(workers),
            "APP_PAUSE": str(pause),
        }
        self._is_stopped = False
        with self._commits.open("a") as out, self._errors.open("a") as err:
            self._process = subprocess.Popen(
                [*prefix, *command], env=os.environ | variables, stdout=out, stderr=err
            )

    def commits(self) -> list[Commit]:
        """Return the rows acknowledged so far, by time. Raises RuntimeError after a crash."""
        if not self._is_stopped and self._process.poll() is not None:
            raise RuntimeError(f"{self.driver} has exited: " + "\n".join(self.errors()[-30:]))
        rows = map(str.split, self._commits.read_text().split("\n")[:-1])
        found = (Commit(key, int(who), float(began), float(at)) for key, who, began, at in rows)
        return sorted(found, key=lambda commit: commit.at)

    def errors(self) -> list[str]:
        return self._errors.read_text().splitlines()

    def stop(self) -> None:
        if self._process.poll() is None:
            self._is_stopped = True
            self._process.kill()
            self._process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
