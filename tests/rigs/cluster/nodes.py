"""Defines the base class of test clusters, which finds members' processes, events and health."""

import http.client
import json
import re
import shutil
import subprocess
import threading
import time
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, Self

import psycopg

from pgregent.common.ports.time_limits import time_limit
from tests.rigs import preloaded
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.processes import alive, descendants, kill_all_of, working_in
from tests.rigs.waiting import LIMIT_S, until

# Every standby logs these lines for the writers that connect to it directly.
_NOISE = ("in a read-only transaction", "STATEMENT:  INSERT INTO written")
_ERROR = re.compile(r"\b(ERROR|FATAL|PANIC|error):|^(\w+\.)+[A-Z]\w+: |^\w+Error: ")
"""Matches an error of a server, of a program such as initdb, or at the end of a traceback."""


@dataclass(frozen=True, slots=True)
class Event:
    """One event of the cluster. `at` is when its line of JSON was read, by `time.monotonic()`."""

    at: float
    body: dict[str, Any]

    @property
    def name(self) -> str:
        return str(self.body.get("event"))

    def has(self, **wanted: object) -> bool:
        """Return whether the event has all these keys with these values."""
        return all(self.body.get(key) == value for key, value in wanted.items())


class Events:
    """Reads JSON lines in a thread. Lines that are not JSON objects are kept in `foreign`."""

    def __init__(self, stream: IO[bytes]) -> None:
        self._seen: list[Event] = []
        self.foreign: list[str] = []
        self._thread = threading.Thread(target=self._read, args=(stream,), daemon=True)
        self._thread.start()

    def _read(self, stream: IO[bytes]) -> None:
        with stream:
            for line in stream:
                try:
                    self._seen.append(Event(time.monotonic(), dict(json.loads(line))))
                except ValueError, TypeError:
                    self.foreign.append(line.decode(errors="replace"))

    def mark(self) -> int:
        """Return the current position in the stream. Pass it as `since` to get only later
        events."""
        return len(self._seen)

    def since(self, mark: int = 0) -> list[Event]:
        """Return the events after `mark`."""
        return self._seen[mark:]

    def named(self, name: str, since: int = 0, **wanted: object) -> list[Event]:
        """Return the events of that name whose body holds `wanted`."""
        return [e for e in self.since(since) if e.name == name and e.has(**wanted)]

    def wait(
        self,
        predicate: Callable[[Event], bool],
        timeout: float = LIMIT_S,
        since: int = 0,
        what: str = "",
    ) -> Event:
        """Wait for the first event after `since` that satisfies the predicate, and return it."""

        def found() -> Event | None:
            is_open = self._thread.is_alive()
            event = next(filter(predicate, self.since(since)), None)
            assert event or is_open, f"no event {what}: the stream ended"
            return event

        return until(f"an event {what}", found, timeout=timeout, every=0.01)

    def wait_named(self, name: str, since: int = 0, **wanted: object) -> Event:
        """Wait for the first event after `since` with this name and these values, and return it."""
        return self.wait(lambda e: e.name == name and e.has(**wanted), since=since, what=name)


@dataclass(frozen=True, slots=True)
class Member:
    """A member's name, data directory and addresses, as in the event `ready` of `pgregent up`."""

    name: str
    data_dir: Path
    port: int
    api_url: str
    host: str = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class NodeProcesses:
    """The pids of one member's processes. A pid is None if that process is not running."""

    agent: int | None
    guard: int | None
    postmaster: int | None


class Nodes(ABC):
    """The interface of a cluster for trials, faults and benchmarks. Use it as a context manager."""

    base: Path
    """The directory that contains all files of the cluster."""
    bin_dir: Path
    events: Events
    dsn: str
    """The application's connection string, through the entry point."""

    def __init__(self) -> None:
        self.members: dict[str, Member] = {}
        self._streams: list[Events] = []
        self._started: list[preloaded.Process] = []
        """The processes that `close` reaps."""

    def __enter__(self) -> Self:
        try:
            self._set_up()
        except BaseException as error:
            self.__exit__(type(error), error)
            raise
        return self

    def __exit__(self, _: object = None, error: BaseException | None = None, *__: object) -> None:
        try:
            if error and not isinstance(error, KeyboardInterrupt | GeneratorExit):
                error.add_note(self.tail())
        finally:
            self.close()

    def _set_up(self) -> None:
        """Start what runs at the beginning of the `with` block."""
        self.start()

    @abstractmethod
    def start(self) -> object:
        """Start the cluster's processes."""

    def close(self) -> None:
        """Kill the cluster's processes, check that none is left, and remove its directory."""
        kill_all_of(self.base)
        for process in self._started:
            process.wait(LIMIT_S)
        shutil.rmtree(self.base)

    @abstractmethod
    def node(self, name: str) -> NodeProcesses:
        """Return the pids of a member."""

    @abstractmethod
    def cli(self, *arguments: str, timeout: float = LIMIT_S) -> Finished:
        """Run a pgregent command on this cluster."""

    @abstractmethod
    def with_password(self, **changed: Any) -> str:
        """Return `dsn` with these changes and the password in it. Keep the result in memory
        only."""

    @abstractmethod
    def logs(self) -> Iterable[Path]:
        """Return the log files."""

    def other_entries(self) -> dict[str, str]:
        """Return connection strings through further entry points, by their names."""
        return {}

    def follow_events(self) -> None:
        """Read the events from the agents' files, for agents that no `pgregent up` supervises."""
        # Relative paths keep `tail` from counting as a member's process.
        folders = (member.data_dir.relative_to(self.base) for member in self.members.values())
        command = ["tail", "-n", "+1", "-q", "-F", *(f"{f}.pgregent/events.jsonl" for f in folders)]
        self._read_events(
            subprocess.Popen(
                command, cwd=self.base, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
            )
        )

    def _read_events(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdout
        self.events = Events(process.stdout)
        self._streams.append(self.events)
        self._started.append(process)

    def ever(self, name: str, **wanted: object) -> list[Event]:
        """Return the events with this name and these values, across all restarts of the cluster."""
        return [event for stream in self._streams for event in stream.named(name, 0, **wanted)]

    def foreign_lines(self) -> list[str]:
        """Return the lines of the event streams that were not JSON objects."""
        return [line for stream in self._streams for line in stream.foreign]

    def listed(self) -> list[dict[str, Any]]:
        """Return the rows of `pgregent list -f json`."""
        done = self.cli("list", "-f", "json")
        assert done.code == 0, f"list: exit code {done.code}: {done.message}"
        return list(json.loads(done.out))

    def postmaster(self, name: str) -> int:
        """Return the pid in the member's postmaster.pid. Raise AssertionError if that is
        missing."""
        path = self.members[name].data_dir / "postmaster.pid"
        assert path.exists(), f"{name} has no postmaster"
        return int(path.read_text().split()[0])

    def postgres_processes(self, name: str) -> set[int]:
        """Return the pids of the member's PostgreSQL from /proc, even if its postmaster has
        died."""
        return descendants(*working_in(self.members[name].data_dir))

    def all_processes_of(self, name: str) -> set[int]:
        """Return the pids of the member's agent, guard and PostgreSQL."""
        node = self.node(name)
        roots = {pid for pid in (node.agent, node.guard, node.postmaster) if pid}
        return roots.union(self.postgres_processes(name), descendants(*roots))

    def direct(self, name: str) -> str:
        """Return the application's connection string for one member, bypassing the entry point."""
        member = self.members[name]
        return self.with_password(host=member.host, port=member.port)

    def direct_all(self) -> dict[str, str]:
        """Return the direct connection string of every member, by name."""
        return {name: self.direct(name) for name in self.members}

    def superuser(self, name: str) -> str:
        """Return the superuser's connection string for one member."""
        return self.direct(name)

    def sql(self, name: str, query: str) -> list[tuple[Any, ...]]:
        """Run a statement on a member, as the superuser."""
        return execute(self.superuser(name), query)

    def wait_sql(self, name: str, query: str, expected: Sequence[tuple[Any, ...]]) -> None:
        """Wait until a query has this result on a member."""

        def check() -> bool:
            found = self.sql(name, query)
            assert found == list(expected), found
            return True

        until(
            f"{query} returns {expected} on {name}", check, ignoring=(AssertionError, psycopg.Error)
        )

    def wait_slot_copies(self, slot: str) -> None:
        """Wait until every member has this new logical slot. A standby may restart to copy it."""
        query = f"SELECT count(*) FROM pg_replication_slots WHERE slot_name = '{slot}'"
        for name in self.members:
            self.wait_sql(name, query, [(1,)])
        self.wait_healthy()

    def primary(self) -> str:
        """Return the member that is not in recovery. Assert that there is exactly one."""
        writable = self.writable(self.members)
        assert len(writable) == 1, f"{len(writable)} members take writes: {writable}"
        return writable[0]

    def writable(self, names: Iterable[str]) -> list[str]:
        """Return those of these members whose server answers that it is not in recovery."""
        return [name for name in names if self.in_recovery(name) is False]

    def standbys(self) -> list[str]:
        """Return the sorted names of all members except the primary."""
        primary = self.primary()
        return sorted(name for name in self.members if name != primary)

    def in_recovery(self, name: str) -> bool | None:
        """Return the member's `pg_is_in_recovery()`, or None if its server does not answer."""
        try:
            with psycopg.connect(self.direct(name), connect_timeout=round(time_limit(2))) as conn:
                row = conn.execute("SELECT pg_is_in_recovery()").fetchone()
                return bool(row and row[0])
        except psycopg.Error:
            return None

    def status(self, name: str) -> dict[str, Any]:
        """Return the cluster's status from the member's agent, or {} if that does not answer."""
        try:
            url = f"{self.members[name].api_url}/pgregent/status"
            with urllib.request.urlopen(url, timeout=time_limit(2)) as answer:
                return dict(json.load(answer))
        except OSError, http.client.HTTPException:
            return {}

    def unhealthy(self) -> str:
        """Return why the cluster is not healthy, or "" if it is.

        This asks each agent about all members. It also asks each server, because agents notice a
        fault a moment late. It runs no commands, because starting them repeatedly would slow down
        the recovery that the caller waits for.
        """
        for name in self.members:
            status = self.status(name)
            if status.get("primary") == name and not status.get("serving"):
                return f"{name} accepts no writes yet: {status.get('why')}"
            members = status.get("members", [])
            if why := self._not_whole([(m["role"], m["state"], m["timeline"]) for m in members]):
                return f"as {name} sees it: {why}"
        found = {name: self.in_recovery(name) for name in self.members}
        if sorted(map(str, found.values())) != ["False", *["True"] * (len(found) - 1)]:
            return f"not one primary and standbys by pg_is_in_recovery(): {found}"
        return ""

    def unhealthy_by_list(self) -> str:
        """Return why the cluster is not healthy according to `pgregent list`, or "" if it is."""
        return self._not_whole([(row["Role"], row["State"], row["TL"]) for row in self.listed()])

    def _not_whole(self, members: list[tuple[str, str, int]]) -> str:
        """Return what is wrong with these roles, states and timelines, or ""."""
        leaders = [(state, timeline) for role, state, timeline in members if _leads(role)]
        others = {(state, timeline) for role, state, timeline in members if not _leads(role)}
        if [state for state, _ in leaders] != ["running"]:
            return f"not one running primary: {members}"
        if others - {("streaming", leaders[0][1])} or len(members) != len(self.members):
            return f"not all others streaming on its timeline: {members}"
        return ""

    def wait_healthy(self, timeout: float = LIMIT_S, every: float = 0.25) -> str:
        """Wait until there is one primary from which all other members stream, and return its
        name."""

        def healthy() -> str:
            why = self.unhealthy()
            assert not why, why
            return self.primary()

        return until(
            "a healthy cluster", healthy, timeout=timeout, every=every, ignoring=AssertionError
        )

    def can_fail_over(self, primary: str) -> bool:
        """Return whether the primary's agent says that a standby would take over from it."""
        # The comma excludes "no standby would take over from ...".
        return "would take over," in self.status(primary).get("if_dies", {}).get(primary, "")

    def wait_gone(self, pids: set[int], timeout: float = LIMIT_S) -> None:
        """Wait until all these processes have exited."""
        until(f"{pids} are gone", lambda: not any(map(alive, pids)), timeout=timeout)

    def tail(self, lines: int = 25) -> str:
        """Return an excerpt of each log and the last events, for the report of a failure."""
        texts: list[str] = []
        for log in filter(Path.is_file, self.logs()):
            text = log.read_text(errors="replace").splitlines()
            output = [line for line in text if not any(noise in line for noise in _NOISE)]
            texts += [f"--- {log.relative_to(self.base)}", *log_excerpt(output, lines)]
        events = [json.dumps(e.body) for stream in self._streams for e in stream.since()]
        return "\n".join([*texts, "--- last events", *events[-2 * lines :]])


def log_excerpt(log: Sequence[str], lines: int) -> list[str]:
    """Return the last lines, and the last errors before them. A traceback or a shutdown can fill
    those lines, and would hide their cause."""
    errors = [line for line in log[:-lines] if _ERROR.search(line)][-lines:]
    return [*errors, *(["..."] if errors else []), *log[-lines:]]


def execute(conninfo: str, query: str) -> list[tuple[Any, ...]]:
    """Run a statement in a session of its own, and return its rows, if any."""
    with psycopg.connect(conninfo, autocommit=True) as conn:
        found = conn.execute(query.encode())
        return found.fetchall() if found.description else []


def _leads(role: str) -> bool:
    return role.lower() in ("leader", "primary")
