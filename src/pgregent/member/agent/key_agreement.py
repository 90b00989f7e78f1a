"""Asks the other members to prove this member's key, and saves the keys that all of them have."""

import asyncio
import time
from pathlib import Path
from ssl import SSLContext

from pgregent.common.client.client import Client
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.keyring import AgentKeys, Keyring
from pgregent.core.errors import Unavailable
from pgregent.core.state import State
from pgregent.core.types.record import Record
from pgregent.member.agent.key_decisions import Standing, agreed_keys, needs_weak_key, why_unsettled
from pgregent.member.agent.saved_key import load_keys, save_keys
from pgregent.member.api.signed.key_proof import proves_key

CHECK_EVERY = 1.0
REFUSED_PAUSE_S = 5.0
"""A member reads its file for each key that it does not know, so it is asked less often."""


class KeyAgreement:
    def __init__(
        self, keyring: Keyring, state_dir: Path, state: State, tls: SSLContext | None
    ) -> None:
        self._keyring = keyring
        self._state_dir = state_dir
        self._state = state
        self._tls = tls
        self._saved = load_keys(state_dir)
        self._refused: tuple[AgentKeys, float] | None = None
        """The keys that a member has last refused, and when."""
        self.obstacle = ""
        """Why another key than this member's own still speaks for a member; else empty."""

    def start(self, runner: Runner) -> None:
        runner.repeat(
            WorkPlan(name="agreeing on the agents' key", interval=CHECK_EVERY), self._turn
        )

    async def _turn(self) -> None:
        keyring = self._keyring
        if keyring.own.has_weak_form and self._is_weak_key_needed():
            self._agree({}, keyring.own)
        if keyring.is_settled:
            self.obstacle = ""
            self._state.agent.needs_weak_key = False
        elif self._state.register is not None and not self._pauses():
            await self._ask_members(keyring.own)
        if (agreed := keyring.agreed) is not None and agreed != self._saved:
            await asyncio.to_thread(save_keys, self._state_dir, agreed)
            self._saved = agreed

    def _pauses(self) -> bool:
        keys, at = self._refused or (None, 0.0)
        return keys == self._keyring.own and time.monotonic() - at < REFUSED_PAUSE_S

    async def _ask_members(self, own: AgentKeys) -> None:
        members = self._members()
        client = Client(own.member, self._tls)
        answers = await asyncio.gather(*(_standing(client, own, one) for one in members.values()))
        if own != self._keyring.own or members.keys() != self._members().keys():
            return
        standings = dict(zip(members, answers, strict=True))
        self._refused = (own, time.monotonic()) if Standing.DIFFERENT in answers else None
        self._state.agent.needs_weak_key = needs_weak_key(own, self._keyring.agreed, standings)
        self._keyring.proved_by = frozenset(n for n in members if standings[n] is Standing.PROVED)
        self._agree(standings, own)
        self.obstacle = why_unsettled(own, self._keyring.agreed, standings)

    def _agree(self, standings: dict[str, Standing], own: AgentKeys) -> None:
        before = self._keyring.agreed
        agreed = agreed_keys(own, before, standings, is_weak_needed=self._is_weak_key_needed())
        if agreed is not None and agreed != before:
            self._keyring.agree(agreed)

    def _is_weak_key_needed(self) -> bool:
        records = filter(None, self._members().values())
        asked = any(record.needs_weak_key for record in records)
        return asked or self._state.agent.needs_weak_key

    def _members(self) -> dict[str, Record | None]:
        """Return the last record of each other registered member."""
        state = self._state
        named = state.register.named if state.register else ()
        records = {name: peer.record for name, peer in state.peers.items()}
        names = {*records, *state.durable.api_urls, *(member.name for member in named)}
        return {name: records.get(name) for name in names - {state.me.name}}


async def _standing(client: Client, own: AgentKeys, record: Record | None) -> Standing:
    if record is None:
        return Standing.SILENT
    try:
        is_same = await proves_key(client, record.api_url, record.incarnation.name, own.member)
    except Unavailable:
        return Standing.SILENT
    return Standing.PROVED if is_same else Standing.DIFFERENT
