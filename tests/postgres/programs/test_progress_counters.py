"""Which changes of a server's processes are progress. Files stand in for the kernel's, because no
test can keep a process waiting for a disk."""

from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.postgres.programs import progress
from tests.operations.backups.restore.files import write

RECOVERING = f"startup recovering {1:024}"
WAITING = f"startup waiting for {1:024}"
MUCH = 1 << 30


@dataclass(frozen=True, kw_only=True)
class Process:
    title: str
    state: str = "S (sleeping)"
    switches: int = 0
    read: int = 0
    written: int = 0
    memory: int = 0


class Server:
    """Has one process besides its postmaster."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self._folder = folder
        self._titles: dict[int, bytes] = {}
        self.now = 1000.0
        monkeypatch.setattr(progress, "_PROC", folder)
        monkeypatch.setattr(progress, "time", SimpleNamespace(monotonic=lambda: self.now))
        monkeypatch.setattr(progress, "children_titled", lambda *_: self._titles)

    def show(self, process: Process, *, after: float) -> None:
        self.now += after
        self._titles = {7: f"postgres: n1: {process.title}".encode()}
        io = f"rchar: {process.read}\nwchar: {process.written}\n"
        status = (
            f"Name:\tpostgres\nState:\t{process.state}\nVmRSS:\t{process.memory} kB\n"
            f"voluntary_ctxt_switches:\t{process.switches}\n"
        )
        write(self._folder, {"7/io": io, "7/task/7/io": io, "7/status": status})


AT_DISK = "D (disk sleep)"


@pytest.mark.parametrize(
    ("of_start", "before", "change", "is_progress"),
    [
        (False, Process(title="checkpointer"), {"written": 1}, True),
        (False, Process(title="walsender"), {"read": 1}, True),
        (False, Process(title="checkpointer"), {"switches": 1}, False),
        (False, Process(title="checkpointer", state=AT_DISK), {"switches": 1}, True),
        (False, Process(title="checkpointer", state=AT_DISK), {"memory": 1}, False),
        (False, Process(title="logger"), {"written": MUCH}, False),
        (False, Process(title=RECOVERING), {"read": 1}, True),
        (True, Process(title="startup"), {"read": 1}, True),
        (True, Process(title="checkpointer"), {"written": 1}, True),
        (True, Process(title=RECOVERING), {"read": MUCH, "written": 1}, False),
        (True, Process(title=RECOVERING), {"written": MUCH}, True),
        (True, Process(title=RECOVERING, state=AT_DISK), {"switches": 1}, True),
        (True, Process(title=WAITING, state=AT_DISK), {"switches": 1}, False),
        (True, Process(title=WAITING), {"title": f"startup waiting for {2:024}"}, True),
        (True, Process(title=WAITING), {"title": f"startup waiting for {2:08}{1:016}"}, False),
        (
            True,
            Process(title="startup waiting for 00000002.history"),
            {"title": "startup waiting for RECOVERYHISTORY"},
            False,
        ),
    ],
)
async def test_what_counts_as_progress(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    *,
    of_start: bool,
    before: Process,
    change: dict[str, Any],
    is_progress: bool,
) -> None:
    server = Server(tmp_path, monkeypatch)
    watched = progress.Progress(1, of_start=of_start)
    server.show(before, after=10)
    assert await watched.idle_for() == 0
    server.show(replace(before, **change), after=10)
    assert await watched.idle_for() == (0 if is_progress else 10)


async def test_the_processes_are_read_once_a_second(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = Server(tmp_path, monkeypatch)
    watched, idle = progress.Progress(1), list[float]()
    for written in range(4):
        server.show(Process(title="checkpointer", written=written), after=0.5)
        idle.append(await watched.idle_for())
    assert idle == [0.5, 0, 0.5, 0]
