"""Runs the consumers of replication slots: a subscription, pg_recvlogical and pg_receivewal."""

import re
import signal
import subprocess
import threading
from collections import Counter
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

from psycopg import sql
from psycopg.sql import as_string

from pgregent.operations.drill.writers import create_table
from tests.rigs.cluster.plain import PlainServer
from tests.rigs.ports import free_port
from tests.scenario.hosts import Machine, directory, last_lines

TABLE = "ledger"
_LOGICAL = {"type": "logical", "database": "postgres", "plugin": "pgoutput"}
_INSERT = re.compile(rb"N\x00\x02t\x00\x00\x00.(-?\d+)t\x00", re.DOTALL)
"""The first of two columns in an Insert message of pgoutput."""
_CANNOT_FOLLOW = re.compile(r"""not in this server's history|"START_REPLICATION": $""", re.M)
"""The errors of a pg_receivewal that starts after the end of its timeline, or exactly there."""


class Subscriber:
    slot, definition = "subscription", _LOGICAL
    paused = False

    def __init__(self, machine: Machine, conninfo: str) -> None:
        host = directory(machine.base / "subscriber")
        self._server = PlainServer(host, "data", free_port(), machine.bin_dir, "subscriber")
        self._conninfo = conninfo

    def _sql(self, query: str) -> list[tuple[Any, ...]]:
        with self._server.connect() as conn:
            found = conn.execute(query.encode())
            return found.fetchall() if found.description else []

    def start(self, create_slot: bool) -> None:
        self._server.initdb()
        self._server.configure(
            shared_buffers="16MB",
            dynamic_shared_memory_type="mmap",
            wal_retrieve_retry_interval="1s",
            wal_receiver_status_interval="1s",
            wal_receiver_timeout="10s",
        )
        self._server.start()
        self._sql(as_string(create_table(TABLE)))
        self._subscribe(create_slot, copy_data=False)

    def subscribe_again(self) -> None:
        """Forget the position, and copy the table again, with a slot that exists already."""
        for change in ("DISABLE", "SET (slot_name = NONE)"):
            self._sql(f"ALTER SUBSCRIPTION {self.slot} {change}")
        self._sql(f"DROP SUBSCRIPTION {self.slot}")
        self._sql(f"TRUNCATE {TABLE}")
        self._subscribe(create_slot=False, copy_data=True)

    def _subscribe(self, create_slot: bool, copy_data: bool) -> None:
        self._sql(
            f"CREATE SUBSCRIPTION {self.slot} CONNECTION {sql.quote(self._conninfo)}"
            f" PUBLICATION everything WITH (create_slot = {create_slot}, copy_data = {copy_data})"
        )

    def keys(self) -> Counter[int]:
        return Counter(key for (key,) in self._sql(f"SELECT key FROM {TABLE}"))

    def repair(self, missing: Collection[int], extra: Collection[int]) -> None:
        self._sql(f"DELETE FROM {TABLE} WHERE key = ANY(ARRAY{list(extra)}::bigint[])")
        self._sql(f"INSERT INTO {TABLE} SELECT unnest(ARRAY{list(missing)}::bigint[]), 'repair'")


class _Service:
    """A client that is started again whenever it ends, as by systemd."""

    slot: str

    def __init__(self, machine: Machine, program: str, conninfo: str, options: Sequence[str]):
        self._machine, self._host = machine, directory(machine.base / program)
        self._program, self._conninfo = program, conninfo
        self._options = [*options, "--no-loop", "--status-interval=1"]
        self._stop = threading.Event()
        self._thread: threading.Thread | None = None

    @property
    def _command(self) -> list[object]:
        return [self._machine.bin_dir / self._program, "-d", self._conninfo, "--slot", self.slot]

    @property
    def paused(self) -> bool:
        return self._thread is None

    def start(self, create_slot: bool = False) -> None:
        if create_slot:
            self._machine.run(self._host, [*self._command, *self._creation()])
        self._stop.clear()
        self._thread = threading.Thread(target=self._supervise, daemon=True)
        self._thread.start()

    def _creation(self) -> list[str]:
        return ["--create-slot"]

    def _ended(self) -> None:
        """Do what an operator would have to do before the client restarts. By default, do
        nothing."""

    def _supervise(self) -> None:
        while not self._stop.is_set():
            client = self._machine.spawn(self._host, [*self._command, *self._options])
            while not self._stop.wait(0.5) and client.poll() is None:
                pass
            client.send_signal(signal.SIGINT)
            try:
                client.wait(5)
            except subprocess.TimeoutExpired:
                client.kill()
                client.wait()
            self._ended()

    def stop(self) -> None:
        self._stop.set()
        if self._thread:
            self._thread.join()
        self._thread = None


class Decoder(_Service):
    """Runs pg_recvlogical. It may get a change twice, as slots are not saved at each
    confirmation."""

    slot, definition = "decoder", _LOGICAL

    def __init__(self, machine: Machine, conninfo: str) -> None:
        plugin = ["-o", "proto_version=1", "-o", "publication_names=everything"]
        options = ["--start", "--file=changes", "--fsync-interval=1", *plugin]
        super().__init__(machine, "pg_recvlogical", conninfo, options)
        self._added: set[int] = set()
        self._removed: set[int] = set()

    def _creation(self) -> list[str]:
        return ["--create-slot", "--plugin=pgoutput"]

    def keys(self) -> Counter[int]:
        file = self._host / "changes"
        found = _INSERT.findall(file.read_bytes()) if file.exists() else []
        return Counter((set(map(int, found)) | self._added) - self._removed)

    def repair(self, missing: Collection[int], extra: Collection[int]) -> None:
        self._added.update(missing)
        self._removed.update(extra)


def segment_number(name: str, size: int) -> int:
    """Return the number of the WAL segment with this file name, ignoring its timeline."""
    return int(name[8:16], 16) * ((1 << 32) // size) + int(name[16:24], 16)


class WalReceiver(_Service):
    """Runs pg_receivewal with a physical slot."""

    slot, definition = "receiver", {"type": "physical"}

    def __init__(self, machine: Machine, conninfo: str) -> None:
        super().__init__(machine, "pg_receivewal", conninfo, ["--directory=wal", "--synchronous"])
        self._wal = directory(self._host / "wal")
        self._size = machine.segment_size

    def _files(self) -> list[Path]:
        return sorted(p for p in self._wal.iterdir() if p.suffix in ("", ".partial"))

    def _ended(self) -> None:
        """If pg_receivewal cannot follow a new timeline, remove its newest segments, as
        docs/troubleshooting.md advises."""
        if _CANNOT_FOLLOW.search(last_lines(self._host / "tools.log", 3)):
            complete = [file for file in self._files() if not file.suffix]
            for file in self._files():
                if complete and file.name >= complete[-1].name:
                    file.unlink()

    def start_afresh(self) -> None:
        """Delete the received WAL and restart, as is necessary after an upgrade or a restore."""
        self.stop()
        for file in self._wal.iterdir():
            file.unlink()
        self.start()

    def has(self, segment: str) -> bool:
        return (self._wal / segment).exists()

    def prune(self) -> None:
        """Remove all but the newest segments, to save memory."""
        files = self._files()
        for file in files:
            if (
                segment_number(file.name, self._size)
                < segment_number(files[-1].name, self._size) - 4
            ):
                file.unlink()

    def gaps(self) -> list[int]:
        numbers = {segment_number(file.name, self._size) for file in self._files()}
        return sorted(set(range(min(numbers), max(numbers))) - numbers)


class Consumers:
    def __init__(self, machine: Machine, conninfo: str) -> None:
        self.subscriber = Subscriber(machine, conninfo)
        self.decoder = Decoder(machine, conninfo)
        self.receiver = WalReceiver(machine, conninfo)
        self.all = (self.subscriber, self.decoder, self.receiver)

    def stop(self) -> None:
        self.decoder.stop()
        self.receiver.stop()
