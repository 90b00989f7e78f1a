"""Reads, watches and writes the register and the members' keys for the core."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable

from pgregent.common.ports.clock import Clock
from pgregent.common.ports.dcs import CasConflict, CasDone, CasUnknown, Dcs
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.cluster.view import is_foreign_register
from pgregent.core.codec import Keys, decode, encode
from pgregent.core.effects import PutMember, WriteRegister
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import (
    CasAnswer,
    DcsFailed,
    Event,
    MemberPut,
    RegisterChanged,
    RegisterRead,
)
from pgregent.core.intervals import read_interval
from pgregent.core.state import State
from pgregent.core.timing import READ_EVERY
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.member.agent.server_poller import POLL_UNSTABLE_S, slowdown

log = logging.getLogger("pgregent")

READ_PAUSE_PER_PEER = 0.02


class DcsLink:
    """Posts what the DCS answers as events. `check_unused` raises Unavailable if no cluster may be
    created in a scope that has no register."""

    def __init__(
        self,
        state: State,
        dcs: Dcs,
        keys: Keys,
        clock: Clock,
        post: Callable[[Event], None],
        *,
        check_unused: Callable[[], Awaitable[None]],
    ) -> None:
        self._check_unused = check_unused
        self._state = state
        self._dcs = dcs
        self._keys = keys
        self._clock = clock
        self._post = post
        self._decoded: dict[str, tuple[bytes, Register | Record]] = {}
        """The DCS's values at the last read."""
        self._versions: dict[int, int] = {}
        self._read_now = asyncio.Event()
        self._put: asyncio.Task[None] | None = None
        self._to_put: PutMember | None = None

    def put_member(self, effect: PutMember) -> None:
        """Write this member's key in the background. Of waiting writes, only the last is made."""
        if self._to_put is None or not effect.if_absent:
            self._to_put = effect
        if self._put is None or self._put.done():
            self._put = asyncio.create_task(self._put_newest())

    async def flush_member_key(self) -> None:
        """Wait up to one second for the last write of this member's key."""
        if self._put is not None:
            await asyncio.wait([self._put], timeout=1.0)

    async def _put_newest(self) -> None:
        while (effect := self._to_put) is not None:
            self._to_put = None
            failure = ""
            key = self._keys.member(effect.record.incarnation.name)
            value = encode(effect.record)
            try:
                if not effect.if_absent:
                    await self._dcs.put(key, value)
                elif isinstance(result := await self._dcs.cas(key, 0, value), CasUnknown):
                    failure = result.reason
            except Unavailable as error:
                failure = error.reason
            self._post(MemberPut(failure))

    async def remove_member(self, name: str) -> None:
        """Remove a member's key, if the DCS is reachable."""
        with contextlib.suppress(Unavailable):
            await self._dcs.remove(self._keys.member(name))
            self._read_now.set()

    async def write_register(self, effect: WriteRegister) -> None:
        """Compare and swap the register, and post the outcome."""
        asked_at = self._clock.now()
        try:
            version = await self._version_of(effect.expected)
            if version is None:
                self._post(CasAnswer(effect, False, "the register has changed"))
                self._read_now.set()
                return
            result = await self._dcs.cas(self._keys.register, version, encode(effect.register))
        except Unavailable as error:
            self._post(CasAnswer(effect, False, str(error)))
            return
        except Exception as error:
            log.exception("could not write the register")
            self._post(CasAnswer(effect, None, str(error)))
            return
        match result:
            case CasDone(new_version):
                self._versions = {effect.register.seq: new_version}
                self._post(CasAnswer(effect, True, asked_at=asked_at))
            case CasConflict():
                self._read_now.set()
                self._post(CasAnswer(effect, False, "the register has changed"))
            case CasUnknown(reason):
                self._read_now.set()
                self._post(CasAnswer(effect, None, reason))

    async def _version_of(self, seq: int) -> int | None:
        """Return the DCS's version of the register with this seq; None if the DCS holds another
        one."""
        if seq == 0:
            return 0
        if seq not in self._versions:
            await self._read()
        return self._versions.get(seq)

    async def _read(self) -> None:
        asked_at = self._clock.now()
        values = await self._dcs.read(self._keys.prefix)
        register: Register | None = None
        members: list[Record] = []
        before = self._decoded
        self._decoded = {}
        for key, value in values.items():
            known = before.get(key)
            kind = Register if key == self._keys.register else Record
            if known is None or known[0] != value.value:
                try:
                    known = value.value, decode(kind, value.value, f"the DCS key {key}")
                except Refused as error:
                    if kind is Register:
                        raise Unavailable("dcs", str(error)) from error
                    continue
            found = known[1]
            self._decoded[key] = known
            if isinstance(found, Register):
                register = found
                # Never overwrite the register of another cluster, whatever its seq.
                ours = not is_foreign_register(self._state.register, register)
                self._versions = {register.seq: value.version} if ours else {}
            else:
                # This member's own key may be the only record of how far its WAL reached.
                members.append(found)
        if register is None and self._state.register is None:
            await self._check_unused()
        self._post(RegisterRead(register, asked_at, tuple(members)))

    async def read_forever(self) -> None:
        """Read all keys at intervals, and after each change."""
        while True:
            self._read_now.clear()
            began = self._clock.now()
            try:
                await self._read()
            except Unavailable as error:
                self._post(DcsFailed(error.reason))
                await asyncio.sleep(0.2)
            # A member that meanwhile misses a peer needs a read, to know that it is not cut off.
            await self._wait_for_change(min(READ_EVERY, read_interval(self._state)))
            if (rest := began + read_interval(self._state) - self._clock.now()) > 0:
                await self._wait_for_change(rest)

    async def _wait_for_change(self, seconds: float) -> None:
        await wait_at_most(self._read_now, seconds)

    async def watch(self) -> None:
        """Watch the keys until cancelled."""
        await asyncio.gather(self._watch_register(), self._watch_members())

    async def _watch_register(self) -> None:
        async for value in self._dcs.watch(self._keys.register):
            if value is not None:
                with contextlib.suppress(Refused):  # The read reports it.
                    self._post(RegisterChanged(decode(Register, value, "the register")))
            self._read_soon(has_register=value is not None)

    def _read_soon(self, *, has_register: bool) -> None:
        """Schedule a read. Many standbys that have the register need not all read at once."""
        if has_register and (delay := POLL_UNSTABLE_S * (slowdown(self._state) - 1)):
            asyncio.get_running_loop().call_later(delay, self._read_now.set)
        else:
            self._read_now.set()

    async def _watch_members(self) -> None:
        """Read at once after a change, and then pause: in an election all members write their keys,
        and each would read all keys after each of these writes."""
        async for _ in self._dcs.watch(self._keys.members):
            self._read_now.set()
            pause = READ_PAUSE_PER_PEER * len(self._state.peers) * self._state.crowding
            await asyncio.sleep(min(pause, self._state.settings.suspect_after / 4))
