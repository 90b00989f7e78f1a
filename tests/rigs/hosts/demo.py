"""Builds and operates the cluster of docs/install.md with the manual's own commands.

The page marks commands as `on WHERE` or `on WHERE, HOW`. WHERE is a host's name, `the primary`,
`a standby`, `each host`, or `admin`, whose folders are then copied to the hosts. HOW is one of:

until it says so          retry until the command succeeds with the expected output
agent after agent         one host at a time, the primary's last; wait for each new agent
typing WORD               each line is a command; type WORD at its prompts
"""

import http.client
import json
import ssl
import time
import urllib.request
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

import psycopg
import yaml
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from pgregent.operations.drill.downtime import measure_downtime
from pgregent.operations.drill.history import Attempt
from pgregent.operations.drill.writers import ENTRY, Pace
from tests.rigs.cluster.checkers import late_acknowledgements
from tests.rigs.cluster.checkers.rows import lost_or_repeated
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.hosts.hosts import Admin, Host, Hosts
from tests.rigs.hosts.page import RUN, Block, output_differences, recipe
from tests.rigs.waiting import until

DATA_DIR = "/var/lib/postgresql/pgregent/main"
AGAIN, AGENTS, TYPING = "until it says so", "agent after agent", "typing "
ENTRY_POINT = "3. Connect"
WRITER = {"user": "writer", "password": "secret"}
_ASK_S = 10.0
_ENOUGH = 5
# The connection string's timeouts must end a hanging query, not the writers' own timeouts.
_PACE = Pace(rate=10.0, connect_timeout=20.0, query_timeout=30.0)
_STANDBY = ("quorum_standby", "streaming")


class Demo:
    """The manual's cluster. `hosts` has the members' hosts, and `known` also has the spare
    hosts."""

    def __init__(
        self, hosts: Hosts, admin: Admin, pages: Iterable[Block], members: Iterable[str]
    ) -> None:
        self.admin = admin
        self.folders = admin.directory / "pgregent-hosts"
        self.known = hosts.by_name
        self.hosts = {name: hosts.by_name[name] for name in members}
        self._pages = [block for block in pages if block.kind in RUN]

    # --- the manual ----------------------------------------------------------------------------

    def follow(self, section: str, on: Host | None = None) -> None:
        """Run all blocks of a section; with `on`, only on that host."""
        found = [block for block in self._pages if block.section == section]
        assert found, f"the manual has no section {section!r}"
        for block in found:
            if block.kind != "application":  # It runs when an application has it.
                self._run_block(block, on)

    def run(self, section: str, phrase: str, on: Host | None = None) -> str:
        """Run the section's only block that contains the phrase, and return its output."""
        return self._run_block(self.block(section, phrase), on)

    def block(self, section: str, phrase: str) -> Block:
        """Return the section's only block that contains the phrase."""
        [found] = [b for b in self._pages if b.section == section and phrase in b.text]
        return found

    def _run_block(self, block: Block, on: Host | None) -> str:
        """Run the block on its hosts or on `on`. Raises AssertionError for unexpected output."""
        place, _, how = block.where.partition(", ")
        script = block.shell + block.text
        if block.kind == "file":
            self.on_each(lambda host: host.write(block.where, block.text), on)
        elif place == "each host" and how == AGENTS:
            self._restart_agents(script, on)
        elif place == "each host":
            self.on_each(lambda host: self._run_and_compare(host, how, block), on)
        elif place == "the new host" and on:
            on.sh(block.text)
        elif place == "admin":
            self._run_and_compare(self.admin, how, replace(block, shell=""))
            self.copy_folders()
        else:
            return self._run_and_compare(on or self._host(place), how, block)
        return ""

    def _run_and_compare(self, host: Host | Admin, how: str, block: Block) -> str:
        def said() -> str:
            said = host.sh(block.shell + block.text)
            wrong = output_differences(block.shown, said) if block.shown else []
            assert not wrong, f"{block.place}: {wrong}\n{said}"
            return said

        if how.startswith(TYPING):
            return type_lines(host, block.text, how.removeprefix(TYPING), block.shell)
        assert how in ("", AGAIN), f"{block.place}: {how!r} is not known here"
        return retry("the output matches the page", said) if how else said()

    def _host(self, place: str) -> Host:
        roles = {"the primary": self.primary, "a standby": self.standby}
        return roles[place]() if place in roles else self.known[place]

    def copy_folders(self) -> None:
        """Copy each folder of `init` to its host."""
        for name, host in self.known.items():
            if (self.folders / name).exists():
                host.receive(self.folders / name)

    def on_each(self, work: Callable[[Host], object], on: Host | None = None) -> None:
        """Run `work` in parallel on the members' hosts, or only on `on`."""
        hosts = [*self.hosts.values()] if on is None else [on]
        with ThreadPoolExecutor(len(hosts)) as pool:
            list(pool.map(work, hosts))

    def _restart_agents(self, script: str, on: Host | None) -> None:
        """Restart the agent of `on` with this script, or all agents in turn, the primary's last."""
        primary = self.primary()
        hosts = sorted(self.hosts.values(), key=lambda host: host is primary)
        for host in hosts if on is None else [on]:
            old = agent(host)
            host.sh(script)
            self.wait_another_agent(host, old)

    # --- the cluster ---------------------------------------------------------------------------

    @property
    def _tls(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.folders / "ca.crt")
        # Like curl and libpq, accept an operator's CA that has no keyUsage.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context

    def password(self, of: str) -> str:
        """Return a password of cluster.yml."""
        return yaml.safe_load((self.folders / "cluster.yml").read_text())["passwords"][of]

    def admit(self, role: str) -> None:
        """Admit a role to all databases, through the proxies and from the hosts' network."""
        command = recipe("operations.md", "Admit an application", "--add-hba")
        self.primary().sh(command.replace("app app samecluster", f"all {role} 192.0.2.0/24"))

    def admit_writer(self) -> dict[str, str]:
        """Create and admit the applications' role, and return its login."""
        self.wait_healthy()
        host = self.primary()
        if not _sql(host, "SELECT 1 FROM pg_roles WHERE rolname = 'writer'"):
            _sql(host, "CREATE ROLE writer LOGIN SUPERUSER PASSWORD 'secret'")
        self.admit("writer")
        # The agents apply a change after `edit-config` has stored it.
        login = f"PGPASSWORD=secret psql -qAtX -h {host.address} -p 5432 -U writer postgres"
        query = f". /etc/pgregent/env; {login} -c 'SELECT 1'"
        until("the role is admitted", lambda: host.sh(query), ignoring=AssertionError)
        return WRITER

    def ask(self, host: Host, route: str) -> Any:
        """Return the JSON document with which a host's agent answers."""
        url = f"https://{host.address}:8008{route}"
        with urllib.request.urlopen(url, timeout=_ASK_S, context=self._tls) as answer:
            return json.load(answer)

    def members(self, host: Host) -> list[dict[str, Any]]:
        """Return the members that a host's agent reports, or [] if it does not answer."""
        try:
            return list(self.ask(host, "/cluster")["members"])
        except OSError, http.client.HTTPException:
            return []

    def leaders(self) -> set[str]:
        """Return the primaries that the reachable agents report."""
        found: set[str] = set()
        for host in filter(lambda host: host.is_on, self.hosts.values()):
            members = self.members(host)
            found |= {str(m["name"]) for m in members if m["role"] == "leader"}
        return found

    def primary(self) -> Host:
        """Return the host of the primary, on which all agents that answer agree."""
        [name] = until("one primary", lambda: found if len(found := self.leaders()) == 1 else None)
        return self.hosts[name]

    def wait_another_agent(self, host: Host, old: int) -> None:
        """Wait until the agent with the pid `old` has been replaced, and the new agent answers."""
        until("another agent", lambda: agent(host) not in (0, old))
        until("the new agent answers", lambda: self.members(host))

    def wait_another_primary(self, old: Host) -> Host:
        """Wait until another host's PostgreSQL is the primary; return that host."""

        def another() -> bool:
            leaders = self.leaders()
            return len(leaders) == 1 and old.name not in leaders

        self._wait_until(f"a primary that is not {old.name}", another)
        return self.primary()

    def standby(self) -> Host:
        """Return the host of a standby."""
        primary = self.primary()
        return next(host for host in self.hosts.values() if host is not primary)

    def timeline(self) -> int:
        """Return the primary's timeline."""
        members = self.members(self.primary())
        return next(int(m["timeline"]) for m in members if m["role"] == "leader")

    def wait_healthy(self) -> None:
        """Wait until every agent says that there are a primary and standbys that stream."""
        self._wait_until(
            "a leader, and all others stream, as every agent sees it", self._is_healthy
        )

    def _is_healthy(self) -> bool:
        views: set[tuple[tuple[str, str, str, int], ...]] = set()
        for host in self.hosts.values():
            members = self.members(host)
            view = [(m["name"], m["role"], m["state"], m.get("timeline", 0)) for m in members]
            views.add(tuple(sorted(view)))
        if len(views) != 1:
            return False
        [view] = views
        roles = sorted((role, state) for _, role, state, _ in view)
        timelines = {timeline for *_, timeline in view}
        standbys = [_STANDBY] * (len(self.hosts) - 1)
        return roles == [("leader", "running"), *standbys] and len(timelines) == 1

    def _wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        try:
            until(what, condition)
        except AssertionError as error:
            seen = {name: self.members(host) for name, host in self.hosts.items()}
            raise AssertionError(f"{error}: {seen}") from None

    def logs(self) -> str:
        """Return the tails of all hosts' service logs."""
        return "".join(host.logs() for host in self.hosts.values())


class Applications:
    """Writers on the host `client`. Each uses the page's connection string, but tries a different
    host's HAProxy first."""

    def __init__(self, demo: Demo) -> None:
        self._demo = demo
        dsn = demo.block(ENTRY_POINT, "host=").text
        parts: dict[str, Any] = {**conninfo_to_dict(dsn), **demo.admit_writer()}
        parts["sslrootcert"] = str(demo.folders / parts["sslrootcert"])
        hosts = str(parts["host"]).split(",")
        turned = {n: ",".join(hosts[n:] + hosts[:n]) for n in range(len(hosts))}
        self.dsn, *others = [make_conninfo(**{**parts, "host": h}) for h in turned.values()]
        self._others = {f"{hosts[n]} first": dsn for n, dsn in enumerate(others, 1)}
        self._paths = (ENTRY, *self._others)
        self._writers = Writers(self.dsn, others=self._others, through_entry=1, pace=_PACE)
        self.given_up = (0.0, 0.0)
        """The period whose inserts a restore may discard."""

    def dsn_through(self, host: Host) -> str:
        """Return the connection string for only this host's HAProxy."""
        return make_conninfo(self.dsn, host=host.address)

    def path_through(self, host: Host) -> str:
        """Return the path of the application that tries this host's HAProxy first."""
        path = f"{host.address} first"
        return path if path in self._others else ENTRY

    @contextmanager
    def writing(self) -> Generator[None]:
        """Keep the applications writing until the block ends."""
        with psycopg.connect(self.dsn, autocommit=True) as conn:
            conn.execute(CREATE.encode())
        with self._writers:
            yield

    @property
    def history(self) -> list[Attempt]:
        """Return a copy of the applications' attempts so far."""
        return self._writers.history

    def wait_served(self, since: float) -> None:
        """Wait until every application has committed inserts that began after `since`."""

        def served() -> bool:
            return all(self._writers.acknowledged_since(since, p) >= _ENOUGH for p in self._paths)

        try:
            until("every application is served", served)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.history[-5:]}") from None

    def downtimes(self, fault: float) -> list[float]:
        """Return each application's write downtime around a fault, in seconds."""
        history, now = self.history, time.monotonic()
        return [round(measure_downtime(history, path, fault, now).gap, 1) for path in self._paths]

    def violations(self) -> list[str]:
        """Check each member's rows against the history, and return the violations. The applications
        must have stopped writing."""
        found = late_acknowledgements(self.history)
        found += [f"no response: {a}" for a in self.history if a.detail.startswith("no answer")]
        since, end = self.given_up
        history = [
            replace(a, outcome="unknown") if since < a.end and a.start < end else a
            for a in self.history
        ]
        for name, keys in self._rows().items():
            found += [f"{name}: {text}" for text in lost_or_repeated(history, keys)]
        return found

    def _rows(self) -> dict[str, list[int]]:
        end = _sql(self._demo.primary(), "SELECT pg_current_wal_lsn()")
        rows: dict[str, list[int]] = {}
        for host in self._demo.hosts.values():
            until(f"{host.name} has {end}", partial(_has_replayed, host, end))
            rows[host.name] = [int(key) for key in _sql(host, f"SELECT key FROM {TABLE}").split()]
        return rows


def type_lines(host: Host | Admin, commands: str, word: str, shell: str = "") -> str:
    """Run each line with its own input, because apt reads all of it. Return their output."""
    return "".join(host.sh(shell + line, f"{word}\n" * 2) for line in commands.splitlines())


def retry(what: str, attempt: Callable[[], str]) -> str:
    """Repeat a command until it succeeds, and return its output, which may be empty."""
    return until(what, lambda: [attempt()], every=0.5, ignoring=AssertionError)[0]


def agent(host: Host) -> int:
    """Return the pid of the unit's main process, in the host's pid namespace."""
    return int(host.sh("systemctl show -P MainPID pgregent"))


def _has_replayed(host: Host, lsn: str) -> bool:
    standby = "pg_is_in_recovery() AND pg_last_wal_replay_lsn() < "
    return _sql(host, f"SELECT {standby}'{lsn}'") == "f"


def _sql(host: Host, query: str) -> str:
    psql = f". /etc/pgregent/env; psql -qAtX -h {host.address} -p 5432"
    return host.sh(f'{psql} -c "{query}"').strip()


def postmaster(host: Host) -> int:
    return int(host.sh(f"head -1 {DATA_DIR}/postmaster.pid"))
