"""Prepares a long absence and a repair, in the same way for pgregent and for the bare tools."""

import os
from collections.abc import Sequence
from pathlib import Path

from bench.large import steps
from bench.workloads import connect, value
from tests.rigs.waiting import until

_FIRST_USER_OID = 16384
_ROWS_PER_COMMIT = 32_000
"""About 32 MB of WAL."""


def write_and_remove_wal(primary: str, megabytes: int) -> None:
    """Write this much WAL without growing the database. Then wait until the archive has it, and the
    primary has removed its beginning: no slot keeps that any more."""
    with connect(primary) as conn:
        conn.execute("SET synchronous_commit = local")
        conn.execute("CREATE TABLE churn (id int, pad text)")
        start = value(conn, "SELECT pg_current_wal_lsn()")
        while value(conn, f"SELECT pg_current_wal_lsn() - '{start}'") < megabytes << 20:
            conn.execute(
                "TRUNCATE churn; INSERT INTO churn SELECT i, repeat(md5(i::text), 30)"
                f" FROM generate_series(1, {_ROWS_PER_COMMIT}) i".encode()
            )
        conn.execute("DROP TABLE churn")
        # The names are compared without their timelines.
        has_removed = (
            f"SELECT min(substr(name, 9)) > substr(pg_walfile_name('{start}'), 9)"
            " FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'"
        )

        def is_removed() -> bool:
            conn.execute("CHECKPOINT")
            return bool(value(conn, has_removed))

        steps.wait_archived(primary)
        until("the primary has removed the WAL", is_removed, timeout=600, every=1.0)
        conn.execute("CHECKPOINT")
    os.sync()


def back_up(pgbackrest: Sequence[str], cwd: Path) -> None:
    """Take an incremental backup of the primary, or a full one if it is the first."""
    steps.run_program(*pgbackrest, "--type=incr", "backup", cwd=cwd)


def files_to_change(data_dir: Path, template0: int) -> list[Path]:
    """Return 1 % of all files: the largest one, and others of evenly spread ranks by size. They
    belong to the user's tables or to template0, which an idle server does not read."""
    files = [path for path in data_dir.rglob("*") if path.is_file()]
    unread = [
        path
        for path in data_dir.glob("base/*/*")
        if (number := path.name.partition(".")[0]).isdecimal()
        and (int(number) >= _FIRST_USER_OID or path.parent.name == str(template0))
        and path.stat().st_size
    ]
    unread.sort(key=lambda path: (-path.stat().st_size, path))
    count = min(len(unread), max(1, round(len(files) / 100)))
    return [unread[rank * len(unread) // count] for rank in range(count)]


def damage(standby: str, data_dir: Path) -> dict[Path, bytes]:
    """Change the last byte in 1 % of the standby's files, and return the right bytes."""
    with connect(standby) as conn:
        template0 = value(conn, "SELECT oid::int FROM pg_database WHERE datname = 'template0'")
    right = {path: _last_byte(path) for path in files_to_change(data_dir, template0)}
    for path, byte in right.items():
        with path.open("r+b") as file:
            file.seek(-1, os.SEEK_END)
            file.write(bytes([byte[0] ^ 0xFF]))
    os.sync()
    return right


def check_repaired(right: dict[Path, bytes]) -> None:
    wrong = [str(path) for path, byte in right.items() if _last_byte(path) != byte]
    assert not wrong, f"the repair has left {len(wrong)} damaged files, such as {wrong[0]}"


def _last_byte(path: Path) -> bytes:
    with path.open("rb") as file:
        file.seek(-1, os.SEEK_END)
        return file.read()
