"""Injects faults into a server that keeps running, for the chaos test and the scenario."""

import os
import resource
import subprocess
import sys
from collections.abc import Generator
from contextlib import contextmanager, suppress
from pathlib import Path

import psycopg

from tests.rigs.waiting import until

_PAGE = 8192


@contextmanager
def catalog_locked(primary: str) -> Generator[None]:
    """Block all logins as VACUUM FULL of pg_authid does, also on the standbys."""
    with psycopg.connect(primary) as conn:
        conn.execute("LOCK pg_authid")
        conn.execute("SELECT pg_switch_wal()")  # The lock's record is sent once it is flushed.
        yield


@contextmanager
def unable_to_fork(postmaster: int) -> Generator[None]:
    """Give this postmaster a limit of one process, as if TasksMax were reached."""
    owner = os.stat(f"/proc/{postmaster}")

    def limit(soft: int) -> int:
        limits = (soft, resource.getrlimit(resource.RLIMIT_NPROC)[1])
        become = f"os.setgid({owner.st_gid}); os.setuid({owner.st_uid})"
        change = f"resource.prlimit({postmaster}, resource.RLIMIT_NPROC, {limits})"
        return subprocess.call([sys.executable, "-Ic", f"import os, resource; {become}; {change}"])

    assert limit(1) == 0
    try:
        yield
    finally:
        with suppress(OSError):
            if os.stat(f"/proc/{postmaster}").st_uid == owner.st_uid:
                limit(resource.getrlimit(resource.RLIMIT_NPROC)[0])


def damage_received_wal(primary: str, standby: str, data_dir: Path) -> None:
    """Overwrite part of a record that the standby has confirmed, but not replayed."""
    with (
        psycopg.connect(primary, autocommit=True) as writer,
        psycopg.connect(standby, autocommit=True) as reader,
    ):
        reader.execute("SELECT pg_wal_replay_pause()")
        state = "SELECT pg_get_wal_replay_pause_state() = 'paused'"
        until("replay is paused", lambda: _value(reader, state))
        writer.execute("SELECT pg_switch_wal()")
        end = _value(writer, "SELECT pg_logical_emit_message(true, 'pad', repeat('x', 100000))")
        inside = f"SELECT * FROM pg_walfile_name_offset('{end}'::pg_lsn - 50000)"
        ((name, offset),) = writer.execute(inside.encode()).fetchall()
        received = f"SELECT pg_last_wal_receive_lsn() >= '{end}'"
        until("the standby has the record", lambda: _value(reader, received))
        with (data_dir / "pg_wal" / name).open("r+b") as segment:
            segment.seek(offset // _PAGE * _PAGE + _PAGE // 2)
            segment.write(b"\xa5" * 64)
        reader.execute("SELECT pg_wal_replay_resume()")


def _value(conn: psycopg.Connection, query: str) -> object:
    return conn.execute(query.encode()).fetchall()[0][0]
