"""The agent's main loop: take an event, step the core, save durable state, execute the effects."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping
from functools import lru_cache
from itertools import zip_longest

from pgregent.common.ports import peers as channel
from pgregent.common.ports.clock import Clock
from pgregent.common.ports.dcs import Dcs
from pgregent.common.ports.peers import Introduction, Introductions, Peers
from pgregent.common.ports.postgres import PostgresServer, Upgrades
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.codec import HeartbeatEncoder, Keys, decode
from pgregent.core.effects import (
    Announce,
    Detach,
    Effect,
    Exit,
    Probe,
    Publish,
    PutMember,
    RemoveMember,
    WriteRegister,
)
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import (
    Event,
    Leave,
    PeerClosed,
    PeerHeard,
    PoolerHeard,
    PostgresExited,
    ReadersDiverted,
    Tick,
)
from pgregent.core.pace import next_tick
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.timing import HEARD_WITHIN
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Diversion, PoolerReport, Record
from pgregent.member.agent.archive_duty import Duty, archive_duty, must_stay
from pgregent.member.agent.dcs_link import DcsLink
from pgregent.member.agent.duplicate_address import DuplicateAddressCheck
from pgregent.member.agent.execute import Executor, spawn
from pgregent.member.agent.inbox import Inbox
from pgregent.member.agent.peer_addresses import PeerAddresses
from pgregent.member.agent.server_poller import ServerPoller
from pgregent.member.agent.state_file import StateFile
from pgregent.member.stalls.recorder import StallRecorder

PROMOTION_WAIT_S = 10.0
"""Seconds for which a member that exits waits to see its successor promoted."""
PROMOTION_POLL_S = 0.02

log = logging.getLogger("pgregent")

_address_of = lru_cache(maxsize=256)(api_address)


class Agent:
    """One member. Everything that happens is an event; events are handled one at a time."""

    def __init__(
        self,
        state: State,
        *,
        store: StateFile,
        server: PostgresServer,
        upgrades: Upgrades,
        dcs: Dcs,
        keys: Keys,
        clock: Clock,
        announce: Callable[[Announce], None],
        after_step: Callable[[State, Event], None] = lambda _state, _event: None,
        check_unused: Callable[[], Awaitable[None]],
        peers: Peers,
        introducer: Introductions,
        on_heartbeat: Callable[[Record], None],
        stalls: StallRecorder,
        without_secrets: Callable[[Event], Event] = lambda event: event,
    ) -> None:
        self.state = state
        self._without_secrets = without_secrets
        self._store = store
        self._server = server
        self.dcs = DcsLink(state, dcs, keys, clock, self.post, check_unused=check_unused)
        self._clock = clock
        self._announce = announce
        self._after_step = after_step
        self._peers = peers
        self._introducer = introducer
        self._on_heartbeat = on_heartbeat
        self._stalls = stalls
        self.unsettled = asyncio.Event()
        """Set while the member is not settled: only then can its role change."""
        self.unsettled.set()
        self._inbox = Inbox()
        self._timer: asyncio.TimerHandle | None = None
        self._tick_at: float | None = None
        self._encoder = HeartbeatEncoder()
        self._executor = Executor(server, clock, self.post, self.records, state, upgrades=upgrades)
        self._saved: Durable | None = None
        self._poller = ServerPoller(state, server, self._executor, clock, self.post)
        self._done = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._spawned: set[asyncio.Task[None]] = set()
        self._addresses: dict[str, tuple[str, int]] = {}
        self._addresses_of: tuple[Durable | None, float] = None, 0.0
        """From which durable state the addresses were last chosen, and when."""
        self._peer_addresses = PeerAddresses()
        self._duplicate_addresses = DuplicateAddressCheck(state)
        self._heard_timeline = 0
        """The newest timeline on which a peer has reported WAL."""
        self._archive_duty: Duty | None = None
        """Set if the archive may have to be completed after `run`."""

    def post(self, event: Event) -> None:
        """Queue an event for the core, without secrets, because anyone may read its state."""
        self._inbox.put(self._without_secrets(event))

    def records(self) -> Mapping[str, Record]:
        """Return the peers' latest records."""
        return {n: p.record for n, p in self.state.peers.items() if p.record is not None}

    def set_configured_peers(self, peers: Mapping[str, tuple[str, int]]) -> None:
        """Use these addresses, from the configuration, for peers not reached otherwise."""
        self._peer_addresses.configured = peers

    def on_peer(self, event: channel.PeerEvent) -> None:
        """Handle an event of the channel between agents."""
        match event:
            case channel.PeerMessage(name, payload):
                self._inbox.put_heartbeat(name, payload)
            case channel.PeerClosed(name=name, evidence=evidence):
                record = self.records().get(name)
                # An agent that exited as announced still counts as closed: the core then probes
                # that member's PostgreSQL directly.
                ends = record is not None and (record.leaving or record.agent_restarts > 0)
                left = evidence is channel.Evidence.PEER_LEFT and ends
                died = evidence is channel.Evidence.PEER_CLOSED
                self.post(PeerClosed(name, left or died))
                self._poller.poll_soon()
            case channel.SubscriberMessage(name, payload, has_member_key):
                with contextlib.suppress(Refused):
                    self.post(PoolerHeard(decode(PoolerReport, payload, f"a report from {name}")))
                with contextlib.suppress(Refused):
                    diversion = decode(Diversion, payload, f"a report from {name}")
                    if self.state.me.name in diversion.diverted_from:
                        self.post(ReadersDiverted())
                with contextlib.suppress(Refused):
                    other = decode(Introduction, payload, f"a message from {name}")
                    if has_member_key:
                        self._on_introduction(other)
            case channel.PeerConnected():
                pass

    def _on_introduction(self, other: Introduction) -> None:
        """Note a peer's address, unless the DCS answers: then it alone says who is a member."""
        if not self.state.dcs.reads and (address := _address_of(other.api_url)) is not None:
            self._peer_addresses.note_introduction(other.member, address, self._clock.now())

    def _on_postgres_exit(self, why: str, *, data_at_fault: bool = True) -> None:
        self.post(PostgresExited(why, data_at_fault))

    async def run(self) -> None:
        """Run the agent until the core ends it by Exit or Detach. Raises for any other end."""
        await self._server.open(self._on_postgres_exit, self.post)
        self._tick()
        loops = (self.dcs.read_forever, self.dcs.watch, self._poller.run, self._handle_events)
        self._tasks = [asyncio.create_task(loop(), name=loop.__qualname__) for loop in loops]
        done = asyncio.create_task(self._done.wait())
        await asyncio.wait([*self._tasks, done], return_when=asyncio.FIRST_COMPLETED)
        done.cancel()
        ended = [task for task in self._tasks if task.done()]
        for task in self._tasks:
            task.cancel()
        if self._timer is not None:
            self._timer.cancel()
        self._executor.close()
        for task in ended:
            if task.cancelled():
                raise Unavailable("agent", f"task {task.get_name()} was cancelled unexpectedly")
            task.result()
        if not self._done.is_set():
            raise Unavailable("agent", f"task {ended[0].get_name()} ended unexpectedly")
        log.info("agent exiting on request: %s", self.state.why)

    async def close(self) -> None:
        """After `run`, archive the WAL that a stopped server has left, and disconnect from the
        guard. Call this once the other members know that this one is gone, so that no failover
        waits for it. Raises ArchiveIncomplete."""
        if self._archive_duty is None:
            await self._server.close()
        else:
            try:
                await self._server.complete_archive(self._archive_duty is Duty.SUCCESSOR)
            finally:
                await self._quit()

    def _report_archiving(self, why: str) -> None:
        register = self.state.register
        self._announce(Announce(event="archiving", why=why, term=register.term if register else 0))

    async def _handle_events(self) -> None:
        while True:
            events = await self._inbox.take()
            for event, following in zip_longest(events, events[1:]):
                await self._handle(event, following)
            self._schedule_tick()

    async def _handle(self, event: Event, following: Event | None) -> None:
        if isinstance(event, Leave):
            self._server.prepare_exit(self._report_archiving)
        effects = step(self.state, event, self._clock.now(), self._clock.epoch(), following)
        self._after_step(self.state, event)
        if self.state.durable is not self._saved:
            self._persist()
        for effect in effects:
            await self._perform(effect)
            if isinstance(effect, Probe) and self.state.postgres.streaming:
                self._poller.poll_soon()
        if self.state.agent.settled:
            self.unsettled.clear()
        else:
            self.unsettled.set()
        if isinstance(event, PeerHeard):
            self._stalls.note_heard(event.record)
            self._duplicate_addresses.check(event.record)
            if (position := event.record.position) is not None:
                self._heard_timeline = max(self._heard_timeline, position.timeline)
            if self._poller.is_wanted_after(event.record):
                self._poller.poll_soon()

    def _schedule_tick(self) -> None:
        at = next_tick(self.state)
        if at != self._tick_at:
            if self._timer is not None:
                self._timer.cancel()
            delay = max(0.0, at - self._clock.now())
            self._timer = asyncio.get_running_loop().call_later(delay, self._tick)
            self._tick_at = at

    def _tick(self) -> None:
        self._tick_at = None
        self.post(Tick())

    def _persist(self) -> None:
        """Save the durable state before any effect that relies on it. Raises Unavailable."""
        try:
            self._store.save(self.state.durable)
        except OSError as error:
            # The core's effects must not be executed: the agent exits, and restarts from disk.
            raise Unavailable("disk", f"could not save the member's state: {error}") from error
        self._saved = self.state.durable
        if (register := self._saved.register) is not None:
            self._server.name_slots(register.plain_slots)

    async def _perform(self, effect: Effect) -> None:
        match effect:
            case WriteRegister():
                spawn(self._spawned, self.dcs.write_register(effect))
            case Publish():
                self._publish(effect)
            case PutMember():
                self.dcs.put_member(effect)
            case RemoveMember(name):
                spawn(self._spawned, self.dcs.remove_member(name))
            case Announce():
                self._announce(effect)
            case Exit():
                await self._exit()
            case Detach():
                self._done.set()
            case _:
                self._executor.start(effect)

    async def _exit(self) -> None:
        if self._server.may_have_unarchived_wal():
            spawn(self._spawned, self._exit_once_duty_is_known())
        else:
            await self._quit()
            self._done.set()

    async def _exit_once_duty_is_known(self) -> None:
        """End the agent once it knows who archives its WAL. This runs beside the main loop, which
        still has to receive the successor's heartbeats."""
        until = self._clock.now() + time_limit(PROMOTION_WAIT_S)
        duty = archive_duty(self.state, self._heard_timeline)
        while (duty is Duty.UNDECIDED and self._clock.now() < until) or must_stay(self.state, duty):
            await asyncio.sleep(PROMOTION_POLL_S)
            duty = archive_duty(self.state, self._heard_timeline)
        self._archive_duty = duty
        self._done.set()

    async def _quit(self) -> None:
        with contextlib.suppress(Unavailable, Refused):
            await self._server.quit()

    def _publish(self, effect: Publish) -> None:
        self._peers.publish(self._encoder.encode(effect.record), effect.skipped)
        self._on_heartbeat(effect.record)
        self._stalls.note_sent(effect.record)
        self._connect_peers()

    def _connect_peers(self) -> None:
        state = self.state
        now = self.state.now
        durable, at = self._addresses_of
        if state.agent.settled and durable is state.durable and now - at < HEARD_WITHIN:
            return
        self._addresses_of = state.durable, now
        recorded = {
            name: address
            for name, url in state.durable.api_urls.items()
            if name != state.me.name and (address := _address_of(url)) is not None
        }
        heard = [n for n, peer in state.peers.items() if now - peer.unheard_since < HEARD_WITHIN]
        addresses = self._peer_addresses.choose(recorded, heard, now)
        if addresses != self._addresses:
            self._addresses = addresses
            self._peers.set_peers(addresses)
        is_needed = not state.dcs.reads and now - state.started_at > HEARD_WITHIN
        silent = addresses.keys() - heard if is_needed else ()
        self._introducer.send_to({name: addresses[name] for name in silent})
