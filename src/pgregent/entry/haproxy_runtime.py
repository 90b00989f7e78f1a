"""Controls a running HAProxy, configured by `haproxy.render`, through its runtime API."""

import asyncio
import contextlib
import logging
from collections.abc import Iterable, Mapping
from enum import Enum

from pgregent.common.adapters import dns
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.errors import Unavailable
from pgregent.core.routing.routes import Address, Routes
from pgregent.entry.connections import wait_for_response
from pgregent.entry.haproxy import PRIMARY, REPLICA, WATCH_TABLE, Node, socket_address
from pgregent.entry.route_table import Port, RouteTable

log = logging.getLogger("pgregent")

REFRESH_S = 0.5
"""Seconds until the states are sent again; the table's entries expire much later."""
RETRY_S = 0.02
SETTLE_S = 0.02
TIMEOUT_S = 2.0
LOST_AFTER_S = 2.0
PROBE_EVERY_S = 0.25
_CLEAR = f"clear table {WATCH_TABLE}"


class ServerState(Enum):
    """The state to give a server in HAProxy; the value is the HTTP status for its checks."""

    UP = 200
    PAUSED = 404
    """New sessions are held; existing ones stay."""
    DOWN = 503
    """Existing sessions are closed."""


_HEALTH = {ServerState.UP: "up", ServerState.PAUSED: "stopping", ServerState.DOWN: "down"}


class Runtime:
    """HAProxy's runtime API. Each call connects again, and so reaches the newest process."""

    def __init__(self, *, socket: str, option: str = "--socket") -> None:
        self._socket = socket
        self._address = socket_address(socket, option)

    async def run(self, commands: Iterable[str]) -> list[str]:
        """Run the commands; returns the lines of all answers that are not empty.

        Raises Unavailable when HAProxy does not answer in time.
        """
        try:
            async with asyncio.timeout(time_limit(TIMEOUT_S)):
                return await self._run(";".join(commands))
        except TimeoutError:
            why = f"no answer within {time_limit(TIMEOUT_S):g} s"
        except OSError as error:
            why = error.strerror or str(error)
        raise Unavailable("haproxy", f"could not use the runtime API at {self._socket}: {why}")

    async def _run(self, line: str) -> list[str]:
        match self._address:
            case str(path):
                reader, writer = await asyncio.open_unix_connection(path)
            case (host, port):
                reader, writer = await dns.open_connection(host, port)
        try:
            writer.write(f"{line}\n".encode())
            answer = await reader.read(-1)
        finally:
            writer.close()
            with contextlib.suppress(OSError):
                await writer.wait_closed()
        return [line for line in answer.decode(errors="replace").splitlines() if line.strip()]


class HaproxyEntry:
    """Accepts routes as the gate does, and applies them to HAProxy."""

    def __init__(self, nodes: Iterable[Node], socket: str) -> None:
        self._names = {(node.host, node.port): node.name for node in nodes}
        self._runtime = Runtime(socket=socket)
        self._table = RouteTable(0)
        self._term: dict[Address, int] = {}
        """The term in which each server was last the primary."""
        self._wanted: dict[str, ServerState] | None = None
        self._cut: set[str] = set()
        self._lost: set[Address] = set()
        """The servers that do not respond, and of which no agent says that they run."""
        self._changed = asyncio.Event()
        self._last_error = ""

    @property
    def states(self) -> Mapping[str, ServerState]:
        """The state of each LISTENER/NAME; empty while no routes are known."""
        return self._wanted or {}

    def set_routes(self, routes: Routes | None) -> None:
        """Make HAProxy follow `routes`; None: no routes are known, HAProxy's own checks decide."""
        if routes is None:
            # Terms may change unnoticed from now on: forget which sessions may stay.
            self._table = RouteTable(0)
            self._term = {}
            wanted = None
        else:
            self._track_term(routes)
            wanted = self._server_states()
        if wanted != self._wanted or self._cut:
            self._wanted = wanted
            self._changed.set()

    def _track_term(self, routes: Routes) -> None:
        self._table.change(routes)
        self._lost &= self._table.unconfirmed()
        primary = routes.primary
        term = routes.term
        if primary is None or primary not in self._names:
            return
        if self._term.setdefault(primary, term) != term:
            # Same primary in a new term: HAProxy sees no change, so close its sessions here.
            self._cut.add(f"{PRIMARY}/{self._names[primary]}")
        self._term[primary] = term

    def _server_states(self) -> dict[str, ServerState]:
        states: dict[str, ServerState] = {}
        for address, name in self._names.items():
            states[f"{PRIMARY}/{name}"] = self._primary_state(address)
            states[f"{REPLICA}/{name}"] = self._standby_state(address)
        return states

    def _standby_state(self, address: Address) -> ServerState:
        routes = self._table.routes
        if address in routes.standbys:
            return ServerState.UP
        is_lost = address in self._lost and not self._table.depends_on_last_primary(address)
        stays = self._table.may_stay(Port.RO, address, routes.term) and not is_lost
        return ServerState.PAUSED if stays else ServerState.DOWN

    def _primary_state(self, address: Address) -> ServerState:
        if address == self._table.routes.primary:
            return ServerState.UP
        if not self._term:
            # No primary was seen yet: the sessions may be those of the current term.
            return ServerState.PAUSED
        stays = self._table.may_stay(Port.RW, address, self._term.get(address, -1))
        return ServerState.PAUSED if stays else ServerState.DOWN

    async def run(self) -> None:
        """Keep HAProxy at the states of the last `set_routes`, also after a restart of HAProxy."""
        while True:
            # A check during a change can bring back the old state: send the new one twice.
            pause = SETTLE_S if self._changed.is_set() else REFRESH_S
            self._changed.clear()
            try:
                await self._apply()
            except Unavailable as error:
                self._report(error.reason)
                self._changed.set()
                await asyncio.sleep(RETRY_S)
            else:
                self._report("")
                await wait_at_most(self._changed, pause)

    async def find_lost_servers(self) -> None:
        """Until cancelled, probe the servers whose agents are silent. The next routes close the
        readers of one that does not respond."""

        async def probe(server: Address) -> None:
            try:
                async with asyncio.timeout(time_limit(LOST_AFTER_S)):
                    await wait_for_response(server, PROBE_EVERY_S)
            except TimeoutError:
                self._lost.add(server)

        while True:
            await asyncio.sleep(LOST_AFTER_S / 2)
            await asyncio.gather(*map(probe, self._table.unconfirmed() - self._lost))

    async def close(self) -> None:
        """Return control to HAProxy's own health checks at once."""
        with contextlib.suppress(Unavailable):
            await self._runtime.run([_CLEAR])

    async def _apply(self) -> None:
        wanted = self._wanted
        cut = frozenset(self._cut)
        commands = [_CLEAR] if wanted is None else [*_table(wanted), *_cuts(cut), *_states(wanted)]
        if lines := await self._runtime.run(commands):
            raise Unavailable(
                "haproxy",
                f"HAProxy answered {lines[0]!r}: check that haproxy.cfg was generated by `pgregent "
                "haproxy config`",
            )
        self._cut -= cut
        await self._unstick_clients(wanted or {})

    async def _unstick_clients(self, states: Mapping[str, ServerState]) -> None:
        """Forget which client hosts use a lagging standby: HAProxy goes on sending a host's new
        sessions to its server while that is paused."""
        paused = {server for server, state in states.items() if state is ServerState.PAUSED}
        if not any(server.startswith(f"{REPLICA}/") for server in paused):
            return
        # A row begins with the listener's id and name, and the server's id and name.
        rows = map(str.split, await self._runtime.run([f"show servers state {REPLICA}"]))
        ids = [row[2] for row in rows if "/".join(row[1:4:2]) in paused]
        # The answer is an error if haproxy.cfg is from a release without that table.
        await self._runtime.run(f"clear table {REPLICA} data.server_id eq {i}" for i in ids)

    def _report(self, error: str) -> None:
        if error == self._last_error:
            return
        self._last_error = error
        if error:
            log.warning("%s", error)
        else:
            log.info("HAProxy's runtime API is available again")


def _table(states: Mapping[str, ServerState]) -> list[str]:
    return [
        f"set table {WATCH_TABLE} key /{server} data.gpt0 {word.value}"
        for server, word in states.items()
    ]


def _states(states: Mapping[str, ServerState]) -> list[str]:
    # Servers that go down first: the old primary loses its sessions before the new one is up.
    commands: list[str] = []
    for server, state in sorted(states.items(), key=lambda item: -item[1].value):
        commands.append(f"set server {server} health {_HEALTH[state]}")
        if state is ServerState.DOWN:
            commands += _cuts([server])
    return commands


def _cuts(servers: Iterable[str]) -> list[str]:
    commands: list[str] = []
    for server in servers:
        commands.append(f"shutdown sessions server {server}")
        listener, _, name = server.partition("/")
        if listener == PRIMARY:
            commands.append(f"shutdown sessions server {REPLICA}/{name}:{PRIMARY}")
    return commands
