"""Sends and receives on the authenticated connections, and reports what happens to them."""

import asyncio
import math
import time
from collections.abc import Collection, Iterator

from pgregent.common.adapters import round_trips
from pgregent.common.adapters.peers import timers
from pgregent.common.adapters.peers.auth import Role
from pgregent.common.adapters.peers.link import Link
from pgregent.common.adapters.peers.own_end import OwnEnd
from pgregent.common.adapters.peers.websocket import Ended
from pgregent.common.ports.keyring import accepted
from pgregent.common.ports.peers import (
    Evidence,
    OnEvent,
    PeerClosed,
    PeerConnected,
    PeerMessage,
    SubscriberMessage,
)
from pgregent.core.errors import Refused


class Links:
    """The open links of one channel: at most one with each peer or subscriber."""

    def __init__(self, own: OwnEnd, on_event: OnEvent) -> None:
        self._own = own
        self._on_event = on_event
        is_subscriber = own.role is Role.SUBSCRIBER
        self._silence_s = timers.SUBSCRIBER_SILENCE_S if is_subscriber else timers.PEER_SILENCE_S
        self._open: dict[tuple[Role, str], Link] = {}
        self._latest: bytes | None = None
        """The payload to send. A newer one replaces it, also if it has not been sent."""
        self._delivered: dict[str, bytes] = {}
        """Each peer's last payload. Every new connection begins with the peer's latest one."""
        self.why_absent: dict[str, str] = {}
        """For each peer, why its last link has ended, or the last attempt to get one."""

    def __iter__(self) -> Iterator[Link]:
        return iter(self._open.values())

    def of_peer(self, name: str) -> Link | None:
        """Return the open link with this member."""
        return self._open.get((Role.PEER, name))

    def forget(self, name: str) -> None:
        """Forget what is known of a former member."""
        self.why_absent.pop(name, None)
        self._delivered.pop(name, None)

    def publish(self, payload: bytes, skipped: Collection[str]) -> None:
        """Send the payload on every link, except to the `skipped` peers."""
        self._latest = payload
        for link in self:
            if link.name not in skipped or link.role is Role.SUBSCRIBER:
                link.unsent.set()
            if link.needs_repeats:
                asyncio.get_running_loop().call_later(
                    timers.REPEAT_AFTER_S, self._repeat, link, payload
                )

    def _repeat(self, link: Link, payload: bytes) -> None:
        """Send the payload again, unless a newer one has followed."""
        if payload is self._latest:
            link.unsent.set()

    def report(self, payload: bytes, to: Collection[str]) -> None:
        """Send the payload to those of these agents that are connected."""
        self._latest = payload
        for link in self:
            if link.name in to:
                link.unsent.set()

    async def serve(self, link: Link) -> str:
        """Run the link to its end, and return why it has ended. It replaces the other end's older
        link."""
        if not self._own.is_open:
            raise Refused(f"{self._own.name} is stopping")
        key = (link.role, link.name)
        if older := self._open.get(key):
            self.end(older, Evidence.LOCAL, f"replaced by a newer connection of {link.name}")
        self._open[key] = link
        if link.role is Role.PEER:
            round_trips.note(link.name, *link.wire.round_trip())
            self._on_event(PeerConnected(link.name))
        if self._latest is not None and self._own.role is Role.PEER:
            link.unsent.set()
        over = asyncio.create_task(link.over.wait())
        works = (self._receive(link), self._send(link), self._end_when_stalled(link))
        tasks = [asyncio.create_task(work) for work in works]
        try:
            done, _ = await asyncio.wait([over, *tasks], return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            self.end(link, Evidence.LOCAL, f"{self._own.name} closed the connection")
            for task in (over, *tasks):
                task.cancel()
            await asyncio.wait([over, *tasks])
        return link.reason

    def end(self, link: Link, evidence: Evidence, reason: str) -> None:
        """End a link, and report that if it is with a peer."""
        if link.over.is_set():
            return
        link.over.set()
        link.reason = reason
        del self._open[link.role, link.name]
        if link.role is Role.PEER:
            self.why_absent[link.name] = reason
            if evidence is not Evidence.LOCAL:
                self._delivered.pop(link.name, None)
            self._on_event(PeerClosed(name=link.name, evidence=evidence, reason=reason))

    async def _receive(self, link: Link) -> None:
        """Report the link's payloads until it ends."""
        try:
            # Otherwise redialing a peer that has stopped publishing would make it look alive.
            repeated = self._delivered.get(link.name)
            while True:
                payload = link.verifier.verify(await link.wire.receive(None))
                if link.over.is_set():
                    return  # Its successor may have delivered newer payloads.
                link.note_receipt()
                if link.role is Role.SUBSCRIBER:
                    is_member = link.key in accepted(self._own.key)
                    self._on_event(SubscriberMessage(link.name, payload, is_member))
                elif payload != repeated:
                    self._delivered[link.name] = payload
                    repeated = None
                    self._on_event(PeerMessage(link.name, payload, link.received_at))
        except Ended as end:
            self.end(link, self._evidence_of(link, end), str(end))
        except Refused as refusal:
            self.end(link, Evidence.LOCAL, str(refusal))

    def _evidence_of(self, link: Link, end: Ended) -> Evidence:
        """Return what the end of a link says about the peer."""
        # A live peer also closes a connection that it has replaced, or given up on. If its close
        # frame is lost, only its kernel's reset arrives.
        if link.is_being_replaced():
            return Evidence.LOCAL
        is_given_up = time.monotonic() - link.received_at > 0.8 * timers.PEER_SILENCE_S
        if is_given_up and end.evidence is Evidence.PEER_CLOSED:
            return Evidence.TIMEOUT
        return end.evidence

    async def _send(self, link: Link) -> None:
        """Send the latest payload whenever it is unsent, and the kernel has sent the previous
        one."""
        try:
            while True:
                await link.unsent.wait()
                link.sending_since = time.monotonic()
                while link.wire.unsent_bytes():  # noqa: ASYNC110 (there is no event for it)
                    await asyncio.sleep(timers.UNSENT_POLL_S)
                link.unsent.clear()
                await link.wire.send(link.signer.sign(self._latest or b""))
                link.sending_since = math.inf
        except ConnectionError:
            # The peer's last frame may still be unread: let the receiver report the reason.
            await link.over.wait()

    async def _end_when_stalled(self, link: Link) -> None:
        """End a link on which nothing comes or nothing leaves, or a peer's whose key is revoked."""
        # A timeout for each frame would cost as much as the frame.
        silence_s = self._silence_s if link.role is Role.PEER else math.inf
        accepted_at = time.monotonic()
        while True:
            now = time.monotonic()
            if link.role is Role.SUBSCRIBER or link.key in accepted(self._own.key):
                accepted_at = now
            elif now - accepted_at > timers.REVOKED_S:
                return self.end(link, Evidence.LOCAL, "the connection's key was revoked")
            to_receive = link.received_at + silence_s - now
            to_send = min(link.sending_since, now) + timers.STALLED_S - now
            if to_receive <= 0:
                return self.end(link, Evidence.TIMEOUT, f"silent for {silence_s:g} s")
            if to_send <= 0:
                why = f"nothing could be sent for {timers.STALLED_S:g} s"
                return self.end(link, Evidence.TIMEOUT, why)
            await asyncio.sleep(min(to_receive, to_send))
