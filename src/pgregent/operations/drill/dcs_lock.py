"""Makes the DCS of `pgregent up`, an SQLite file, unavailable for writes."""

import sqlite3
import time
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Unavailable

_LOCK_TIMEOUT_S = 5.0


@contextmanager
def locked(database: Path) -> Generator[float]:
    """Lock an SQLite file against other writers, and yield the time just before. Raises Unavailable
    if the lock is not granted within 5 s."""
    conn = sqlite3.connect(database, timeout=time_limit(_LOCK_TIMEOUT_S), isolation_level=None)
    try:
        moment = time.monotonic()
        try:
            conn.execute("BEGIN EXCLUSIVE")
        except sqlite3.OperationalError as error:
            raise Unavailable("dcs", f"could not lock {database}: {error}") from None
        yield moment
        conn.execute("ROLLBACK")
    finally:
        conn.close()
