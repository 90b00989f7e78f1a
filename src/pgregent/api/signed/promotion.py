"""Lets a standby cluster say whether its promotion replaces the upstream cluster."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from aiohttp import web

from pgregent.api.node import Node
from pgregent.api.signed.route import Served, signed_route
from pgregent.core.errors import Refused
from pgregent.core.events import DeclarePromotion, Event
from pgregent.core.operations.promotion import declaration_refusal
from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Promotion
from pgregent.messages.operations import PromotionKind, SetPromotionKind
from pgregent.periodic.runner import Runner
from pgregent.periodic.work import Plan
from pgregent.ports.keyring import Key
from pgregent.postgres.server import LocalServer
from pgregent.postgres.standby import former_upstream
from pgregent.postgres.wal.timelines import read_history

_LOOK_S = 2.0


@dataclass(frozen=True, slots=True)
class SignedPromotion:
    """`post` sends an event to the core."""

    node: Node
    key: Key
    server: LocalServer
    post: Callable[[Event], None]

    def routes(self) -> list[web.RouteDef]:
        return [signed_route(self.key, Served(SetPromotionKind, self._set_kind))]

    async def _set_kind(self, request: SetPromotionKind) -> PromotionKind:
        if request.kind not in ("", REPLACEMENT, REHEARSAL):
            raise Refused(f"kind: found {request.kind!r}, expected {REPLACEMENT} or {REHEARSAL}")
        if refusal := declaration_refusal(self.node.state):
            raise Refused(refusal)
        config = self.server.config
        upstream = config.upstream_cluster
        host, port = (upstream.host, upstream.port) if upstream else ("", "")
        answer = PromotionKind(kind=request.kind, is_confirmed=True)
        if not request.kind:
            servers, have_all_answered = await former_upstream.ask_with_senders(config, host, port)
            writing = next((str(one.server) for one in servers if one.accepts_writes), "")
            answer = PromotionKind(
                kind=REHEARSAL if writing else REPLACEMENT,
                writing_upstream=writing,
                is_unchecked=not (writing or have_all_answered),
                is_confirmed=bool(writing) or have_all_answered,
            )
        self.post(
            DeclarePromotion(
                term=request.term,
                kind=answer.kind,
                is_confirmed=answer.is_confirmed,
                upstream_host=host,
                upstream_port=port,
            )
        )
        return answer

    def start(self, runner: Runner) -> None:
        plan = Plan(name="checking whether a rehearsal has ended", interval=_LOOK_S, delay=_LOOK_S)
        runner.repeat(plan, self._end_rehearsal)

    async def _end_rehearsal(self) -> None:
        """Make a rehearsal the replacement once its upstream follows it."""
        register = self.node.state.register
        if register is None or register.promotion is None or not self.node.serving:
            return
        promotion = register.promotion
        if promotion.kind == REHEARSAL and await self._is_followed_by_upstream(promotion):
            self.post(DeclarePromotion(term=register.term, kind=REPLACEMENT, is_confirmed=True))

    async def _is_followed_by_upstream(self, promotion: Promotion) -> bool:
        """Whether the former upstream now follows this cluster. A demotion alone would not do: it
        may follow another standby cluster, whose timeline can even have the same number."""
        config = self.server.config
        host = promotion.upstream_host
        servers = await former_upstream.ask(config, host, promotion.upstream_port, promotion.term)
        histories = {server.history for server in servers} - {b""}
        if not histories or any(server.accepts_writes for server in servers):
            return False
        try:
            own = await asyncio.to_thread(read_history, config.data_dir, promotion.term)
        except (Refused, OSError):
            return False  # A major upgrade has removed it.
        return own in histories
