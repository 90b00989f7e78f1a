"""Decides which server a new client goes to, and which sessions may continue. No I/O."""

from collections import Counter
from enum import Enum

from pgregent.core.routing.routes import Address, Routes


class Port(Enum):
    """The entry point's two ports."""

    RW = "read-write"
    RO = "read-only"


class RouteTable:
    """The routes, with each server's session count and most recent connection failure."""

    def __init__(self, failure_seconds: float) -> None:
        self.routes = Routes(primary=None, term=0, reason="The entry point has just started.")
        self._failure_seconds = failure_seconds
        self._serving: tuple[Address, int] | None = None
        self._failures: dict[Address, tuple[float, str]] = {}
        self._load = {port: Counter[Address]() for port in Port}
        self._under_tls = Counter[Address]()
        self._without_tls = set[Address]()

    def change(self, routes: Routes) -> None:
        if routes.primary is not None:
            self._serving = (routes.primary, routes.term)
        elif self._serving is not None and self._serving[1] != routes.term:
            self._serving = None
        self.routes = routes
        self._failures.clear()
        self._without_tls.intersection_update(routes.standbys)

    def pick(self, port: Port, now: float, begins_tls: bool = False) -> Address | None:
        """Choose the server for the next client, preferring those that have not failed recently.

        Read-only clients that begin TLS all go to one standby. Such a client may be sending a
        cancel request, which the gate cannot read, and which only the server that runs the query
        can act on.
        """
        routes = self.routes
        if port is Port.RW:
            return routes.primary
        primary = () if routes.primary is None else (routes.primary,)
        for group in (routes.standbys, primary):
            healthy = [address for address in group if not self.is_failing(address, now)]
            with_tls = [address for address in healthy if address not in self._without_tls]
            if begins_tls and with_tls:
                return max(with_tls, key=self._under_tls.__getitem__)
            if healthy:
                return min(healthy, key=self._load[port].__getitem__)
        return next(iter((*routes.standbys, *primary)), None)

    def may_start(self, port: Port, server: Address, term: int) -> bool:
        """True if a new session whose server was chosen in `term` may still start on `server`."""
        routes = self.routes
        if port is Port.RW:
            return (server, term) == (routes.primary, routes.term)
        return server in routes.standbys or server == routes.primary

    def may_stay(self, port: Port, server: Address, term: int) -> bool:
        """True if an existing session may continue. While there is no primary, the sessions of the
        last one stay, because it may come back in the same term."""
        if port is Port.RW:
            return (server, term) == self._serving
        in_serving = self._serving is not None and server == self._serving[0]
        routes = self.routes
        return in_serving or server in (*routes.standbys, *routes.draining, *routes.silent)

    def unconfirmed(self) -> frozenset[Address]:
        """Return the servers whose sessions may stay, although no agent says that they work."""
        routes = self.routes
        last = () if self._serving is None else (self._serving[0],)
        confirmed = {routes.primary, *routes.standbys, *routes.draining}
        return frozenset(one for one in (*last, *routes.silent) if one not in confirmed)

    def count_client(self, port: Port, server: Address, change: int) -> None:
        """Add `change` (1 or -1) to this server's client count."""
        load = self._load[port]
        load[server] += change
        if not load[server]:
            del load[server]

    def count_tls_session(self, server: Address, change: int) -> None:
        """Add `change` (1 or -1) to this server's count of read-only TLS sessions."""
        self._under_tls[server] += change
        if not self._under_tls[server]:
            del self._under_tls[server]

    def record_tls_support(self, server: Address, has_tls: bool) -> None:
        """Note whether the server accepted an SSLRequest."""
        if has_tls:
            self._without_tls.discard(server)
        else:
            self._without_tls.add(server)

    def servers(self, port: Port) -> set[Address]:
        """Return every server that has clients of the port or may get the next one."""
        routes = self.routes
        routed = {routes.primary} if port is Port.RW else {routes.primary, *routes.standbys}
        return {address for address in routed if address is not None} | set(self._load[port])

    def record_failure(self, server: Address, now: float, why: str) -> None:
        """Note that the server refused, or did not answer."""
        self._failures[server] = (now, why)

    def record_success(self, server: Address) -> None:
        """Note that the server answered."""
        self._failures.pop(server, None)

    def is_failing(self, server: Address, now: float) -> bool:
        """Whether the server failed within the last `failure_seconds`."""
        failure = self._failures.get(server)
        return failure is not None and now - failure[0] < self._failure_seconds

    def why_held(self, port: Port) -> str:
        """Return a sentence that tells a client why it got no server."""
        routes = self.routes
        server = routes.primary if port is Port.RW else next(iter(routes.standbys), routes.primary)
        if server is None:
            return routes.reason
        failure = self._failures.get(server)
        what = failure[1] if failure else "no answer"
        return f"{server[0]}:{server[1]} does not accept connections: {what}."
