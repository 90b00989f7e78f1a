"""Writes Patroni's keys in the DCS, next to the register, for the tools that read them.

pgregent bases no decision on these keys. Each member writes its own key under members/. The primary
writes the others, in transactions that fail if the register has changed.
"""

import asyncio
import logging
import math
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import NO_PAUSES, WorkPlan
from pgregent.common.ports.dcs import Dcs
from pgregent.common.ports.patroni_keys import HasPatroniKeys, PatroniKeys, Precondition, StoredKey
from pgregent.common.ports.service import HasService, Offer, Service
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.cluster.adopted import is_untouched
from pgregent.core.codec import Keys, decode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.pace import awaits_primary
from pgregent.core.types.observation import PgState
from pgregent.core.types.register import Register
from pgregent.core.types.settings import Settings
from pgregent.member.agent.patroni_keys import documents
from pgregent.member.agent.patroni_keys.reader import Entries, running_patronis
from pgregent.member.api import patroni_documents
from pgregent.member.api.node import Node

ROUND_S = 1.0
"""Seconds between renewals of the keys' TTL, and between checks that the keys are up to date."""
SETTLED_ROUND_S = 2.0
SETTLED_CHECK_S = 5.0
"""While the member is settled, the keys are renewed less often if their TTL allows that. Unless the
member has changed, they are then checked only in the first round after this many seconds."""
RETRY_S = 0.2
REPORT_AFTER_S = 15.0
"""Other tools route clients by these keys, so a failure is reported soon."""
POLL_S = 0.05
SETTLED_POLL_S = 1.0
LEAVE_S = 0.5
FLUSH_S = 2.0
"""Seconds for which a response waits for the keys to be written."""
PATRONI_CHECK_S = 10.0
"""Seconds between checks for a Patroni that was started in this scope."""
POSITIONS_S = 10.0
"""Seconds between writes of a key in which only WAL positions have changed: Patroni's loop_wait."""

_PATRONI_RUNNING = (
    "Patroni is running in this scope as %s; stop it, or it may promote a second primary"
)

log = logging.getLogger("pgregent")


class _Registration:
    """Keeps the member's role up to date in the DCS's service catalog, as Patroni does in Consul.

    Between two roles the entry stays as it is, and the catalog's own check hides it. So a
    restart of the agent does not remove a running server."""

    def __init__(self, service: Service, node: Node) -> None:
        self._service = service
        self._node = node

    async def update(self) -> None:
        """Register the current role. Raises Unavailable."""
        node = self._node
        settings = self._node.state.settings
        if node.state.postgres.state in (PgState.STOPPED, PgState.ABSENT):
            await self._service.register(None)
        elif node.serving or node.is_standby_leader or node.is_replica:
            offer = Offer(
                role=node.role, host=settings.host, port=settings.port, api_url=settings.api_url
            )
            await self._service.register(offer)


@dataclass(frozen=True, slots=True)
class _Written:
    value: bytes
    without_positions: Any
    at: float


class PatroniKeyWriter:
    """Keeps the keys up to date, and the member's service if the DCS has one."""

    def __init__(self, keys: PatroniKeys, dcs: Dcs, dcs_keys: Keys, node: Node) -> None:
        self._keys = keys
        self._dcs = dcs
        self._register = dcs_keys.register
        self._node = node
        self._base = base = _base(dcs_keys)
        scope = base.rpartition("/")[2]
        name = node.state.me.name
        service = dcs.service(scope, name) if isinstance(dcs, HasService) else None
        self._registration = _Registration(service, node) if service is not None else None
        self._read_at = self._checked_at = float("-inf")
        self._patronis: tuple[str, ...] = ()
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
        self._ephemeral = (self._member, self._leader)
        self._all = (self._member, *self._documents)
        self._written: dict[str, _Written] = {}
        self._seen = self._snapshot()
        self._is_up_to_date = False
        self._last_write: asyncio.Task[bool] | None = None
        self._updating = asyncio.Lock()

    def start(self, runner: Runner, unsettled: asyncio.Event) -> None:
        """Keep the keys up to date. `unsettled` is set while the member's role can change."""
        plan = WorkPlan(
            name="writing Patroni's keys",
            backoff=NO_PAUSES,
            report_after=REPORT_AFTER_S,
            is_excused=lambda: not self._node.state.dcs.ok,
        )
        registering = None
        if self._registration is not None:
            registering = runner.add(replace(plan, name="registering the member's service"))

        async def update() -> None:
            is_routine = self._is_routine()
            self._seen = self._snapshot()
            self._is_up_to_date = False
            if registering is not None:
                await registering.run(self._register_service)
            async with self._updating:
                if is_routine:
                    await self._keys.keep_alive()
                self._is_up_to_date = is_routine or await self._update_keys()
            await self._check_for_patroni()

        runner.repeat(plan, update, partial(self._wait_for_change, unsettled))

    async def flush(self) -> None:
        """Update the keys now, for a client that reads them next. A later round is the retry."""
        with suppress(Unavailable, Refused, TimeoutError):
            async with asyncio.timeout(time_limit(FLUSH_S)), self._updating:
                if not await self._update_keys():  # ZooKeeper may have lacked the keys' parents.
                    await self._update_keys()

    def _is_routine(self) -> bool:
        """Whether it is enough to renew the keys, because nothing suggests that they are wrong."""
        is_recent = time.monotonic() - self._read_at < SETTLED_CHECK_S
        is_calm = self._round_s() == SETTLED_ROUND_S and self._seen == self._snapshot()
        return self._is_up_to_date and is_recent and is_calm

    def _round_s(self) -> float:
        state = self._node.state
        has_time = state.agent.settled and state.settings.lease > 2 * SETTLED_ROUND_S
        return SETTLED_ROUND_S if has_time else ROUND_S

    async def remove_keys(self) -> None:
        """Remove this agent's ephemeral keys, within LEAVE_S: the next agent may have to take
        PostgreSQL over before the guard's deadline."""
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(LEAVE_S):
                # Never released: a late `flush` would recreate the keys.
                await self._updating.acquire()
                if self._last_write is not None:
                    await asyncio.gather(self._last_write, return_exceptions=True)
                found = await self._keys.read(self._all)
                if self._is_patroni_running(found):
                    return
                await self._drop_leader(found)
                if (own := found.get(self._member)) is not None:
                    await self._keys.remove(self._member, own)
                await self._register_service()

    async def _register_service(self) -> None:
        if self._registration is not None:
            await self._registration.update()

    def _snapshot(self) -> tuple[object, ...]:
        """Return the values that are written to the DCS as soon as they change; first, whether this
        member leads."""
        node = self._node
        state = self._node.state
        position = state.postgres.position
        register = state.register
        return (
            (node.serving, node.is_standby_leader),
            node.pg_state,
            node.role,
            node.replication_state,
            node.scheduled_restart,
            node.current_pending_restart,
            state.settings,
            position.timeline if position is not None else 0,
            register.sync_sets if register is not None else (),
        )

    async def _wait_for_change(self, unsettled: asyncio.Event) -> None:
        """Wait for a change or the next round. A failover needs the DCS, so during one only a
        change of the leader counts."""
        seen = self._seen
        until = time.monotonic() + (self._round_s() if self._is_up_to_date else RETRY_S)
        while (left := until - time.monotonic()) > 0:
            with suppress(TimeoutError):
                async with asyncio.timeout(min(left, SETTLED_POLL_S)):
                    await unsettled.wait()
                    await asyncio.sleep(POLL_S)
            now = self._snapshot()
            if now[0] != seen[0] or (now != seen and not awaits_primary(self._node.state)):
                return

    async def _check_for_patroni(self) -> None:
        """Log the members where Patroni is running, once per change. Raises Unavailable."""
        if time.monotonic() - self._checked_at < PATRONI_CHECK_S:
            return
        self._checked_at = time.monotonic()
        before = self._patronis
        found = await self._dcs.read(self._base)
        self._patronis = running_patronis(found, self._base, leader_counts=False)
        if self._patronis and self._patronis != before:
            log.error(_PATRONI_RUNNING, ", ".join(self._patronis))

    async def _update_keys(self) -> bool:
        """Write the outdated keys; True if all are now current. Raises Unavailable, Refused."""
        self._read_at = time.monotonic()
        self._keys.set_ttl(key_ttl(self._node.state.settings))
        found = await self._keys.read(self._all)
        if self._is_patroni_running(found):
            raise Refused(
                f"Patroni is running as {self._member}; stop either Patroni or this agent"
            )
        if not (self._node.serving or self._node.is_standby_leader):
            await self._drop_leader(found)
            return await self._update_member_key(found)
        up_to_date = await self._update_member_key(found)
        return await self._update_primary_keys(found) and up_to_date

    def _is_patroni_running(self, found: Mapping[str, StoredKey]) -> bool:
        """True if a Patroni with this member's name is running; it may own the key `leader`."""
        own = found.get(self._member)
        return own is not None and documents.is_from_patroni(own.value)

    async def _drop_leader(self, found: Mapping[str, StoredKey]) -> None:
        """Remove the key `leader` if it names this member: an agent that died may have left it."""
        old = found.get(self._leader)
        if old is not None and old.value == self._node.state.me.name.encode():
            await self._keys.remove(self._leader, old)

    async def _update_member_key(self, found: Mapping[str, StoredKey]) -> bool:
        document = documents.member(self._node)
        old = found.get(self._member)
        is_due = self._is_due(self._member, document, old)
        return not is_due or await self._write(self._member, document, old)

    async def _update_primary_keys(self, found: Mapping[str, StoredKey]) -> bool:
        due = {
            key: document
            for key, make in self._documents.items()
            if self._is_due(key, document := make(), found.get(key))
        }
        guard = await self._primary_condition() if due else None
        for key, document in due.items():
            if guard is None or not (self._node.serving or self._node.is_standby_leader):
                return False
            if not await self._write(key, document, found.get(key), guard):
                return False
        return True

    async def _write(
        self, key: str, document: Any, found: StoredKey | None, guard: Precondition | None = None
    ) -> bool:
        """Write a key. Cancelling does not undo a sent request, so `remove_keys` waits for it."""
        value = documents.serialize(document).encode()
        put = self._keys.put(key, value, found, ephemeral=key in self._ephemeral, guard=guard)
        self._last_write = asyncio.create_task(put)
        if done := await asyncio.shield(self._last_write):
            rest = documents.without_positions(document)
            self._written[key] = _Written(value, rest, time.monotonic())
        return done

    def _is_due(self, key: str, document: Any, found: StoredKey | None) -> bool:
        """True if the document has to be stored under the key now."""
        value = documents.serialize(document).encode()
        if found is None or (key in self._ephemeral and not found.held):
            return bool(value)
        if found.value == value:
            return False
        last = self._written.get(key)
        if (
            last is None
            or found.value != last.value
            or last.without_positions != documents.without_positions(document)
        ):
            return bool(value)
        return time.monotonic() - last.at >= POSITIONS_S

    async def _primary_condition(self) -> Precondition | None:
        """Return a write condition on the register, if that names this member as the primary.
        Raises Unavailable, Refused."""
        entry = (await self._dcs.read(self._register)).get(self._register)
        if entry is None:
            return None
        register = decode(Register, entry.value, f"the DCS key {self._register}")
        mine = register.primary == self._node.state.me and not register.electing
        return Precondition(self._register, entry.version) if mine else None


def key_ttl(settings: Settings) -> int:
    """Return the TTL of the ephemeral keys. The key `leader` has to outlast a silence that causes
    no failover, because tools such as vip-manager act when it vanishes. That silence may begin just
    before a renewal, which comes in the first round after a quarter of the TTL."""
    return math.ceil(max(settings.lease, (settings.failover_timeout + SETTLED_ROUND_S) * 4 / 3))


def patroni_key_writer(dcs: Dcs, dcs_keys: Keys, node: Node) -> PatroniKeyWriter | None:
    """Return the writer for this member; None for a DCS that Patroni's tools cannot read."""
    if not isinstance(dcs, HasPatroniKeys):
        return None
    keys = dcs.patroni_keys(key_ttl(node.state.settings))
    return PatroniKeyWriter(keys, dcs, dcs_keys, node)


async def check_no_patroni(
    dcs: Dcs, dcs_keys: Keys, name: str, *, guarded: bool = False
) -> Entries:
    """Return all keys of this scope; none if the DCS is unreachable. Raises Refused if Patroni is
    running there. Once the agents have a primary, only a Patroni that is the leader or has this
    member's `name` counts.

    Patroni's `leader` and member keys vanish when it exits. If a register exists, `leader` proves
    nothing: a pgregent agent may have left it. With `guarded`, PostgreSQL still runs under its
    guard, and its agent starts even if a Patroni was started later.
    """
    base = _base(dcs_keys)
    try:
        found = await dcs.read(base)
    except Unavailable as error:
        log.warning("could not check whether Patroni or another cluster uses this scope: %s", error)
        return {}
    entry = found.get(dcs_keys.register)
    patronis = running_patronis(found, base, leader_counts=entry is None)
    leader = found.get(f"{base}/leader")
    leads = leader is not None and leader.value.decode(errors="replace") in patronis
    is_active = entry is not None and not leads and _is_active(entry.value, dcs_keys)
    if patronis and entry is not None and (guarded or is_active):
        log.error(_PATRONI_RUNNING, ", ".join(patronis))
        patronis = () if guarded or name not in patronis else (name,)
    if patronis:
        raise Refused(
            f"Patroni is running under the DCS key {base} ({', '.join(patronis)}); stop Patroni on "
            "all its members first, or choose another scope",
            "patroni_running",
        )
    return found


def _is_active(register: bytes, dcs_keys: Keys) -> bool:
    """True if agents have acted on the register since a cluster was adopted."""
    found = decode(Register, register, f"the DCS key {dcs_keys.register}")
    return not found.released and not is_untouched(found)


def _base(dcs_keys: Keys) -> str:
    """Return the prefix of Patroni's keys: <namespace>/<scope>."""
    return dcs_keys.prefix.rpartition("/")[0]
