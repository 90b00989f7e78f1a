"""Writes Patroni's keys in the DCS, next to the register, for the tools that read them.

pgregent bases no decision on these keys. Each member writes its own key under members/. The primary
writes the others, in transactions that fail if the register has changed.
"""

import asyncio
import logging
import math
import time
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from pgregent.agent.patroni_keys import documents
from pgregent.agent.patroni_keys.reader import Entries, running
from pgregent.api import patroni_documents
from pgregent.api.node import Node
from pgregent.core.codec import Keys, decode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.migration.adoption import is_untouched
from pgregent.core.types import Register
from pgregent.ports.dcs import Dcs
from pgregent.ports.patroni_keys import Found, Guard, HasPatroniKeys, PatroniKeys

ROUND_S = 1.0
"""Seconds between checks that the keys still exist."""
AGAIN_S = 0.2
POLL_S = 0.05
LEAVE_S = 0.5
LOOK_S = 10.0
"""Seconds between checks for a Patroni that was started in this scope."""
POSITIONS_S = 5.0
"""Seconds between writes of a key in which only WAL positions have changed."""

_BESIDE = "Patroni is running in this scope as %s; stop it, or it may promote a second primary"

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True)
class _Written:
    value: bytes
    settled: Any
    at: float


class PatroniKeeper:
    """Keeps the keys up to date."""

    def __init__(self, keys: PatroniKeys, dcs: Dcs, place: Keys, node: Node) -> None:
        self._keys = keys
        self._dcs = dcs
        self._register = place.register
        self._node = node
        self._base = base = _base(place)
        self._looked_at = float("-inf")
        self._theirs: tuple[str, ...] = ()
        self._member = f"{base}/members/{node.state.me.name}"
        self._leader = f"{base}/leader"
        self._documents: dict[str, Callable[[], Any]] = {
            self._leader: lambda: node.state.me.name,
            # `adoption.overtaken` expects no `initialize` without `sync`.
            f"{base}/sync": lambda: documents.sync(node),
            f"{base}/initialize": lambda: node.state.postgres.system_id,
            f"{base}/status": lambda: documents.status(node),
            f"{base}/history": lambda: patroni_documents.history(node),
        }
        self._all = (self._member, *self._documents)
        self._written: dict[str, _Written] = {}
        self._fails = False
        self._last_write: asyncio.Task[bool] | None = None

    async def run(self) -> None:
        """Keep the keys up to date until cancelled. An unreachable DCS is logged once."""
        while True:
            seen = self._moment()
            whole = False
            try:
                whole = await self._round()
                await self._look_for_patroni()
                self._fails = False
            except (Unavailable, Refused) as error:
                if not self._fails:
                    log.warning("could not update Patroni's keys in the DCS: %s", error)
                self._fails = True
            except Exception:
                log.exception("could not update Patroni's keys in the DCS")
            await self._rest(seen, ROUND_S if whole else AGAIN_S)

    async def leave(self) -> None:
        """Remove this agent's ephemeral keys, within LEAVE_S: the next agent may have to take
        PostgreSQL over before the guard's deadline."""
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(LEAVE_S):
                if self._last_write is not None:
                    await asyncio.gather(self._last_write, return_exceptions=True)
                found = await self._keys.read(self._all)
                if self._is_patronis(found):
                    return
                await self._drop_leader(found)
                if (own := found.get(self._member)) is not None:
                    await self._keys.remove(self._member, own)

    def _moment(self) -> tuple[object, ...]:
        """Return the values that are written to the DCS as soon as they change."""
        node, state = self._node, self._node.state
        position, register = state.postgres.position, state.register
        return (
            node.serving,
            node.leads,
            node.pg_state,
            node.role,
            node.replication_state,
            node.scheduled_restart,
            position.timeline if position is not None else 0,
            register.rules if register is not None else (),
        )

    async def _rest(self, seen: tuple[object, ...], seconds: float) -> None:
        until = time.monotonic() + seconds
        while True:
            await asyncio.sleep(POLL_S)
            if self._moment() != seen or time.monotonic() >= until:
                return

    async def _look_for_patroni(self) -> None:
        """Log the members where Patroni is running, once per change. Raises Unavailable."""
        if time.monotonic() - self._looked_at < LOOK_S:
            return
        self._looked_at, before = time.monotonic(), self._theirs
        found = await self._dcs.read(self._base)
        self._theirs = running(found, self._base, leader_counts=False)
        if self._theirs and self._theirs != before:
            log.error(_BESIDE, ", ".join(self._theirs))

    async def _round(self) -> bool:
        """Write the outdated keys; True if all are now current. Raises Unavailable, Refused."""
        found = await self._keys.read(self._all)
        if self._is_patronis(found):
            raise Refused(
                f"Patroni is running as {self._member}; stop either Patroni or this agent"
            )
        if not (self._node.serving or self._node.leads):
            await self._drop_leader(found)
            return await self._keep_member(found)
        whole = await self._keep_member(found)
        return await self._keep_primarys(found) and whole

    def _is_patronis(self, found: Mapping[str, Found]) -> bool:
        """True if a Patroni with this member's name is running; it may own the key `leader`."""
        own = found.get(self._member)
        return own is not None and documents.is_patronis(own.value)

    async def _drop_leader(self, found: Mapping[str, Found]) -> None:
        """Remove the key `leader` if it names this member: an agent that died may have left it."""
        old = found.get(self._leader)
        if old is not None and old.value == self._node.state.me.name.encode():
            await self._keys.remove(self._leader, old)

    async def _keep_member(self, found: Mapping[str, Found]) -> bool:
        document, old = documents.member(self._node), found.get(self._member)
        if not self._is_due(self._member, document, old, True):
            return True
        value = documents.text(document).encode()
        done = await self._write(self._keys.put(self._member, value, old, ephemeral=True))
        return self._noted(self._member, document, done)

    async def _keep_primarys(self, found: Mapping[str, Found]) -> bool:
        due = {
            key: document
            for key, make in self._documents.items()
            if self._is_due(key, document := make(), found.get(key), key == self._leader)
        }
        guard = await self._in_office() if due else None
        for key, document in due.items():
            if guard is None or not (self._node.serving or self._node.leads):
                return False
            value, ephemeral = documents.text(document).encode(), key == self._leader
            done = await self._write(
                self._keys.put(key, value, found.get(key), ephemeral=ephemeral, guard=guard)
            )
            if not self._noted(key, document, done):
                return False
        return True

    async def _write(self, put: Coroutine[Any, Any, bool]) -> bool:
        """Write a key. Cancelling does not undo a sent request, so `remove_keys` waits for it."""
        self._last_write = asyncio.create_task(put)
        return await asyncio.shield(self._last_write)

    def _is_due(self, key: str, document: Any, found: Found | None, ephemeral: bool) -> bool:
        """True if the document has to be stored under the key now."""
        value = documents.text(document).encode()
        if found is None or (ephemeral and not found.held):
            return bool(value)
        if found.value == value:
            return False
        last = self._written.get(key)
        if last is None or found.value != last.value or last.settled != documents.settled(document):
            return bool(value)
        return time.monotonic() - last.at >= POSITIONS_S

    def _noted(self, key: str, document: Any, done: bool) -> bool:
        if done:
            value = documents.text(document).encode()
            self._written[key] = _Written(value, documents.settled(document), time.monotonic())
        return done

    async def _in_office(self) -> Guard | None:
        """Return a write condition on the register, if that names this member as the primary.
        Raises Unavailable, Refused."""
        entry = (await self._dcs.read(self._register)).get(self._register)
        if entry is None:
            return None
        register = decode(Register, entry.value, f"the DCS key {self._register}")
        mine = register.primary == self._node.state.me and not register.electing
        return Guard(self._register, entry.version) if mine else None


def patroni_keeper(dcs: Dcs, place: Keys, node: Node) -> PatroniKeeper | None:
    """Return the writer for this member; None for a DCS that Patroni's tools cannot read."""
    if not isinstance(dcs, HasPatroniKeys):
        return None
    keys = dcs.patroni_keys(math.ceil(node.state.settings.lease))
    return PatroniKeeper(keys, dcs, place, node)


async def refuse_beside_patroni(
    dcs: Dcs, place: Keys, name: str, *, in_hand: bool = False
) -> Entries:
    """Return all keys of this scope; none if the DCS is unreachable. Raises Refused if Patroni is
    running there. Once the agents have a primary, only a Patroni that is the leader or has this
    member's `name` counts.

    Patroni's `leader` and member keys vanish when it exits. If a register exists, `leader` proves
    nothing: a pgregent agent may have left it. With `guarded`, PostgreSQL still runs under its
    guard, and its agent starts even if a Patroni was started later.
    """
    base = _base(place)
    try:
        found = await dcs.read(base)
    except Unavailable:
        return {}
    entry = found.get(place.register)
    theirs = running(found, base, leader_counts=entry is None)
    leader = found.get(f"{base}/leader")
    leads = leader is not None and leader.value.decode(errors="replace") in theirs
    begun = entry is not None and not leads and _has_begun(entry.value, place)
    if theirs and entry is not None and (in_hand or begun):
        log.error(_BESIDE, ", ".join(theirs))
        theirs = () if in_hand or name not in theirs else (name,)
    if theirs:
        raise Refused(
            f"Patroni is running under the DCS key {base} ({', '.join(theirs)}); stop Patroni on "
            "all its members first, or choose another scope"
        )
    return found


def _has_begun(register: bytes, place: Keys) -> bool:
    """True if agents have acted on the register since a cluster was adopted."""
    found = decode(Register, register, f"the DCS key {place.register}")
    return not found.released and not is_untouched(found)


def _base(place: Keys) -> str:
    """Return the prefix of Patroni's keys: <namespace>/<scope>."""
    return place.prefix.rpartition("/")[0]
