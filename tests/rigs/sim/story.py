"""Provides `Story`, with which a test injects chosen faults into a simulated cluster, and checks
how the members react."""

import pickle
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any

from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import Register
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.node import Node

ANNOUNCED = re.compile(r"\[(\w+)\] (.*)")
_starts: dict[str, bytes] = {}


class Story:
    """Starts a healthy simulated cluster of the nodes n1, n2, …, with n1 as the primary of term 1.
    A failed check prints the trace."""

    copies_start = False
    """If true, a story copies the started cluster of an earlier story with the same arguments. The
    copy behaves the same, and saves a third of a typical story's time. conftest.py sets this."""

    def __init__(self, nodes: int = 3, *, seed: int = 1, clients: bool = True, **settings: Any):
        arguments = repr((nodes, seed, clients, sorted(settings.items())))
        if self.copies_start and arguments in _starts:
            vars(self).update(pickle.loads(_starts[arguments]))
            return
        self.cluster = Cluster(f"story {seed}", nodes, **settings)
        self.world, self.dcs = self.cluster.world, self.cluster.dcs
        self.checker = self.cluster.checker
        self._mark = 0
        self.cluster.start(clients)
        self.well(20.0)
        # Within its startup_grace an agent does not take silence for evidence.
        self.run(4.0)
        self.chapter()
        if self.copies_start:
            # A cluster with work under way has generators or closures, and cannot be pickled.
            with suppress(TypeError, AttributeError, pickle.PicklingError):
                _starts[arguments] = pickle.dumps(vars(self))

    def __getitem__(self, name: str) -> Node:
        return self.cluster[name]

    @property
    def register(self) -> Register:
        assert self.dcs.register is not None
        return self.dcs.register

    @property
    def now(self) -> float:
        return self.world.now

    def chapter(self) -> None:
        """Make `expect`, `silent` and `transcript` ignore everything that has happened so far."""
        self._mark = len(self.world.trace)

    def run(self, seconds: float) -> None:
        self.cluster.run(seconds)
        self._nothing_broken()

    def until(self, what: str, done: Callable[[], bool], within: float) -> float:
        """Run until `done` returns true, and return the seconds that it took. Fail after `within`
        seconds, with `what` in the message."""
        began = self.now
        happened = done() or self.cluster.run(within, done)
        self._nothing_broken()
        assert happened, f"not within {within} s: {what}\n{self.transcript()}"
        return self.now - began

    def serves(self, name: str) -> bool:
        """Return whether this member is a primary that accepts writes now."""
        server = self[name].server
        running = server is not None and server.state is PgState.PRIMARY
        return running and self[name].says_it_serves

    def is_suspended(self, name: str) -> bool:
        """Return whether this member's guard has suspended its server."""
        guard = self[name].guard
        return guard is not None and guard.suspended_since is not None

    def primary_is(self, name: str, within: float) -> float:
        return self.until(f"{name} serves", lambda: self.serves(name), within)

    def acknowledges(self, name: str, within: float = 1.0) -> None:
        """Begin a write on this member, and assert that it is acknowledged in `within` seconds."""
        told: list[bool] = []
        self.cluster.write(name, lambda: told.append(True))
        self.until(f"{name} acknowledges a write", lambda: bool(told), within)

    def never_acknowledges(self, name: str, for_seconds: float) -> None:
        told: list[bool] = []
        self.cluster.write(name, lambda: told.append(True))
        self.run(for_seconds)
        assert not told, f"{name} acknowledged a write\n{self.transcript()}"

    def rule(self) -> str:
        return "; ".join(str(rule) for rule in self.register.sync_sets)

    def well(self, within: float = 30.0) -> None:
        """Assert that the cluster becomes healthy in `within` seconds: one primary serves and has
        every acknowledged write, and all standbys stream."""
        problem = self.cluster.settle(within, steadily=0.5)
        self._nothing_broken()
        assert not problem, f"{problem}\n{self.transcript()}"
        self.checker.at_the_end()
        self._nothing_broken()

    def expect(self, *lines: str) -> None:
        """Assert that these events were announced in this order, with any others in between. Each
        line names a member and an event, such as "n2 suspect"."""
        said = [
            (f"{who} {found[1]}", found[2])
            for _, who, what in self.world.trace[self._mark :]
            if (found := ANNOUNCED.match(what))
        ]
        at = 0
        for line in lines:
            while at < len(said) and said[at][0] != line:
                at += 1
            assert at < len(said), f"not announced: {line}\n{self.transcript()}"
            at += 1

    def silent(self, *events: str) -> None:
        """Assert that no member has announced any of these events."""
        for _, who, what in self.world.trace[self._mark :]:
            found = ANNOUNCED.match(what)
            assert not found or found[1] not in events, f"{who} {what}\n{self.transcript()}"

    def block(self, kind: str, a: str, b: str) -> None:
        """Block one kind of traffic ("peers", "sql" or "dcs") between `a` and `b`, both ways."""
        self.world.net.blocked |= {(kind, a, b), (kind, b, a)}

    def isolate(self, name: str, *kinds: str) -> None:
        """Block these kinds of traffic to and from a member: by default "peers", "sql" and
        "dcs"."""
        for kind in kinds or ("peers", "sql", "dcs"):
            for other in ["dcs"] if kind == "dcs" else [*self.cluster.nodes, *self.cluster.gates]:
                if other != name:
                    self.block(kind, name, other)

    def observes(self, name: str, **fields: Any) -> None:
        """Override these fields in the agent's observations of its server, until that server
        ends."""
        server: Any = self[name].server

        def look(answered_at: float) -> Postgres:
            return replace(type(server).look(server, answered_at), **fields)

        server.look = look

    def heal(self) -> None:
        self.world.net.blocked.clear()
        self.dcs.away = False

    def transcript(self) -> str:
        lines = self.world.trace[self._mark :]
        return "\n".join(f"{at:9.3f} {who:5} {what}" for at, who, what in lines)

    def _nothing_broken(self) -> None:
        assert not self.checker.violations, f"{self.checker.violations[0]}\n{self.transcript()}"
