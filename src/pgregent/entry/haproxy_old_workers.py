"""Closes the sessions that would hang in HAProxy's old workers.

After a reload, existing sessions stay in the old worker process. It runs no health checks, and only
the master CLI reaches it. It rejects commands for a server, so its sessions are closed one by one.
"""

import asyncio
import logging
import re
from collections.abc import Mapping

from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.errors import Unavailable
from pgregent.entry.haproxy import PRIMARY, REPLICA
from pgregent.entry.haproxy_runtime import Runtime, ServerState

log = logging.getLogger("pgregent")

CHECK_EVERY_S = 1.0
_FAILURES_TO_WARN = 3
"""The master drops its connections in each reload."""
_COMMANDS_PER_LINE = 100
"""A line must fit into HAProxy's buffer."""
_NO_MEMBER = ("", "<none>")
"""What a session that is being held has in place of a member's name."""
_WORKER = re.compile(r"(?m)^(\d+) +worker ")
_SESSION = re.compile(rf"(0x[0-9a-f]+): .* be=({PRIMARY}|{REPLICA}) srv=(\S+)")


class OldWorkers:
    """Applies the servers' states to the old workers of the master at `socket`, if that is the
    master of the HAProxy whose runtime API is at `runtime`."""

    def __init__(self, *, socket: str, runtime: str) -> None:
        self._master = Runtime(socket=socket, option="--master-socket")
        self._runtime = Runtime(socket=runtime)
        self._states: Mapping[str, ServerState] = {}
        self._changed = asyncio.Event()

    def set_states(self, states: Mapping[str, ServerState]) -> None:
        """Set the state of each LISTENER/NAME; without states, all sessions stay."""
        if states != self._states:
            self._states = states
            self._changed.set()

    async def run(self) -> None:
        """Check the old workers after each change, and regularly."""
        failures = 0
        while True:
            self._changed.clear()
            try:
                await self._check_workers()
            except Unavailable as error:
                failures += 1
                if failures == _FAILURES_TO_WARN:
                    log.warning(
                        "sessions from before a reload of HAProxy can hang in a failover: %s; "
                        "restart HAProxy with -W and -S, as in docs/haproxy.md",
                        error.reason,
                    )
            else:
                if failures >= _FAILURES_TO_WARN:
                    log.info("HAProxy's master CLI is available again")
                failures = 0
            await wait_at_most(self._changed, CHECK_EVERY_S)

    async def _check_workers(self) -> None:
        processes = "\n".join(await self._ask("show proc"))
        # Another cluster's HAProxy has the same listeners, and all its members would look removed.
        own = {f"Pid: {pid}" for pid in _WORKER.findall(processes)}
        if own.isdisjoint(await self._runtime.run(["show info"])):
            raise Unavailable("haproxy", "--master-socket and --socket lead to different HAProxies")
        old = processes.partition("# old workers")[2]
        failure = None
        for pid in _WORKER.findall(old):
            try:
                await self._close_lost_sessions(pid)
            except Unavailable as error:
                failure = error  # The other workers may respond.
        if failure:
            raise failure

    async def _close_lost_sessions(self, pid: str) -> None:
        # An old worker accepts no clients, so no other client's session can reuse an id.
        sessions = map(_SESSION.match, await self._ask(f"@!{pid} show sess"))
        lost = [found[1] for found in sessions if found and self._is_lost(found[2], found[3])]
        if lost:
            log.info("closing sessions in HAProxy's old process %s: %d", pid, len(lost))
        commands = [f"@!{pid} shutdown session {session}" for session in lost]
        for start in range(0, len(commands), _COMMANDS_PER_LINE):
            await self._ask(*commands[start : start + _COMMANDS_PER_LINE])

    def _is_lost(self, listener: str, server: str) -> bool:
        """Whether the server is down, or was removed, so that nobody would report its failure."""
        name, _, tracked = server.partition(":")
        if not self._states or name in _NO_MEMBER:
            return False
        return self._states.get(f"{tracked or listener}/{name}") in (ServerState.DOWN, None)

    async def _ask(self, *commands: str) -> list[str]:
        # Unlike a worker, the master keeps the connection open after its answer.
        return await self._master.run([*commands, "quit"])
