"""The members of a cluster, however it was started: their processes, their events, their health."""

import http.client
import json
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

from pgregent.ports.time_limits import time_limit
from tests.rigs import preloaded
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.processes import alive, descendants, kill_all_of, working_in
from tests.rigs.waiting import LIMIT_S, until

# What every standby says to the writers that ask it directly.
_NOISE = ("in a read-only transaction", "STATEMENT:  INSERT INTO written")


@dataclass(frozen=True, slots=True)
class Event:
    """One line of JSON and when it was read (time.monotonic() seconds)."""

    at: float
    body: dict[str, Any]

    @property
    def name(self) -> str:
        return str(self.body.get("event"))

    def has(self, **wanted: object) -> bool:
        """Return whether the body holds every one of `wanted`."""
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
                except (ValueError, TypeError):
                    self.foreign.append(line.decode(errors="replace"))

    def mark(self) -> int:
        """Return a place in the stream: `since` it, only later events count."""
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
        """Return the first event after `since` that fits."""

        def found() -> Event | None:
            is_open = self._thread.is_alive()
            event = next(filter(predicate, self.since(since)), None)
            assert event or is_open, f"no event {what}: the stream ended"
            return event

        return until(f"an event {what}", found, timeout=timeout, every=0.01)

    def wait_named(self, name: str, since: int = 0, **wanted: object) -> Event:
        """Return the first event that `named` would return."""
        return self.wait(lambda e: e.name == name and e.has(**wanted), since=since, what=name)


@dataclass(frozen=True, slots=True)
class Member:
    """A member as the `ready` line names it."""

    name: str
    data_dir: Path
    port: int
    api_url: str
    host: str = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class NodeProcesses:
    """Pids of one member; None where there is no such process now."""

    agent: int | None
    guard: int | None
    postmaster: int | None


class Nodes(ABC):
    """A cluster as trials, faults and benchmarks see it. Use as a context manager."""

    base: Path
    """Everything of the cluster is below it."""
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
        """Start everything and wait until it serves."""

    def close(self) -> None:
        """Kill whatever is left, prove that nothing is, and remove the directory."""
        kill_all_of(self.base)
        for process in self._started:
            process.wait(LIMIT_S)
        shutil.rmtree(self.base)

    @abstractmethod
    def node(self, name: str) -> NodeProcesses:
        """Return the pids of a member."""

    @abstractmethod
    def cli(self, *arguments: str, timeout: float = LIMIT_S) -> Finished:
        """Run a command of the product on this cluster."""

    @abstractmethod
    def with_password(self, **changed: Any) -> str:
        """Return `dsn` with the password itself, and other changes: in memory only."""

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
        """Return the events of that name from the first start on."""
        return [event for stream in self._streams for event in stream.named(name, 0, **wanted)]

    def foreign_lines(self) -> list[str]:
        """Return what was read as events and was no JSON object."""
        return [line for stream in self._streams for line in stream.foreign]

    def listed(self) -> list[dict[str, Any]]:
        """Return the rows of `pgregent list -f json`."""
        done = self.cli("list", "-f", "json")
        assert done.code == 0, f"list: exit code {done.code}: {done.message}"
        return list(json.loads(done.out))

    def postmaster(self, name: str) -> int:
        """Return the pid in postmaster.pid; AssertionError where there is no such file."""
        path = self.members[name].data_dir / "postmaster.pid"
        assert path.exists(), f"{name} has no postmaster"
        return int(path.read_text().split()[0])

    def postgres_processes(self, name: str) -> set[int]:
        """Return every process of the member's server, postmaster or none, by /proc alone."""
        return descendants(*working_in(self.members[name].data_dir))

    def all_processes_of(self, name: str) -> set[int]:
        """Return agent, guard and every process of the member's server."""
        node = self.node(name)
        roots = {pid for pid in (node.agent, node.guard, node.postmaster) if pid}
        return roots.union(self.postgres_processes(name), descendants(*roots))

    def direct(self, name: str) -> str:
        """Return the application's connection string for one member, past the entry point."""
        member = self.members[name]
        return self.with_password(host=member.host, port=member.port)

    def direct_all(self) -> dict[str, str]:
        """Return direct() of every member."""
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

    def primary(self) -> str:
        """Return the one member that takes writes, by SQL; AssertionError unless it is one."""
        writable = self.writable(self.members)
        assert len(writable) == 1, f"{len(writable)} members take writes: {writable}"
        return writable[0]

    def writable(self, names: Iterable[str]) -> list[str]:
        """Return those of `names` that say, by SQL, that they are not in recovery."""
        return [name for name in names if self.in_recovery(name) is False]

    def standbys(self) -> list[str]:
        """Return the other members, in order of their names."""
        primary = self.primary()
        return sorted(name for name in self.members if name != primary)

    def in_recovery(self, name: str) -> bool | None:
        """Return whether the member says so by SQL; None where it does not answer."""
        try:
            with psycopg.connect(self.direct(name), connect_timeout=round(time_limit(2))) as conn:
                row = conn.execute("SELECT pg_is_in_recovery()").fetchone()
                return bool(row and row[0])
        except psycopg.Error:
            return None

    def status(self, name: str) -> dict[str, Any]:
        """Return what the member's agent says of the cluster, {} where it does not answer."""
        try:
            url = f"{self.members[name].api_url}/pgregent/status"
            with urllib.request.urlopen(url, timeout=time_limit(2)) as answer:
                return dict(json.load(answer))
        except (OSError, http.client.HTTPException):
            return {}

    def unhealthy(self) -> str:
        """Return why the cluster is not healthy, or "".

        Each agent is asked how all members are, and each server, since agents notice a fault a
        moment later. Commands are left out: to start them again and again slows down what is waited
        for.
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
        """Return the same by `pgregent list`."""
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
        """Wait until agents and SQL agree on one primary and all others streaming; return it."""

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
        """Wait until none of `pids` lives."""
        until(f"{pids} are gone", lambda: not any(map(alive, pids)), timeout=timeout)

    def tail(self, lines: int = 25) -> str:
        """Return the ends of all logs, for the report of a failure."""
        texts: list[str] = []
        for log in filter(Path.is_file, self.logs()):
            text = log.read_text(errors="replace").splitlines()
            output = [line for line in text if not any(noise in line for noise in _NOISE)]
            texts += [f"--- {log.relative_to(self.base)}", *output[-lines:]]
        events = [json.dumps(e.body) for stream in self._streams for e in stream.since()]
        return "\n".join([*texts, "--- last events", *events[-2 * lines :]])


def execute(conninfo: str, query: str) -> list[tuple[Any, ...]]:
    """Run a statement in a session of its own, and return its rows, if any."""
    with psycopg.connect(conninfo, autocommit=True) as conn:
        found = conn.execute(query.encode())
        return found.fetchall() if found.description else []


def _leads(role: str) -> bool:
    return role.lower() in ("leader", "primary")
