"""Lets a standby cluster say whether its promotion replaces the upstream cluster."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from aiohttp import web

from pgregent.common.messages.operations import NO_PROMOTION, PromotionKind, SetPromotionKind
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.keyring import Key
from pgregent.core.errors import Refused
from pgregent.core.events import DeclarePromotion, Event
from pgregent.core.operations.promotion import declaration_refusal
from pgregent.core.types.register import REHEARSAL, REPLACEMENT, Promotion
from pgregent.member.api.node import Node
from pgregent.member.api.signed.route import Served, signed_route
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.standby import former_upstream
from pgregent.member.server.subscriptions.catalog import read_subscriptions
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
        if request.kind not in ("", REPLACEMENT, REHEARSAL, NO_PROMOTION):
            raise Refused(f"kind: found {request.kind!r}, expected {REPLACEMENT} or {REHEARSAL}")
        if refusal := declaration_refusal(self.node.state):
            raise Refused(refusal)
        if request.kind == NO_PROMOTION and request.term:
            raise Refused("this cluster is promoted already; use `pgregent demote-cluster`")
        if request.kind == REHEARSAL and await self._is_only_production():
            raise Refused(
                "this cluster has replaced its upstream, and is production now; rehearse on its "
                "standby cluster",
                "wrong_cluster",
            )
        upstream = self.server.config.upstream_cluster
        host, port = (upstream.host, upstream.port) if upstream else ("", "")
        answer = await self._decide(request.kind, host, port)
        self.post(
            DeclarePromotion(
                term=request.term,
                kind=answer.kind,
                is_confirmed=answer.is_confirmed,
                has_subscriptions=answer.kind == REHEARSAL and await self._has_subscriptions(),
                upstream_host=host,
                upstream_port=port,
                upstream_slot=upstream.slot if upstream else "",
            )
        )
        return answer

    async def _is_only_production(self) -> bool:
        """Whether this is a replacement with no upstream that could be production instead. A
        planned switch records none."""
        register = self.node.state.register
        if register is None or register.is_standby_cluster or register.promotion is None:
            return False
        promotion = register.promotion
        if promotion.kind != REPLACEMENT:
            return False
        return not promotion.upstream_host or await self._is_followed_by_upstream(promotion)

    async def _decide(self, asked: str, host: str, port: str) -> PromotionKind:
        if asked == NO_PROMOTION:
            return PromotionKind(kind="")
        if asked:
            return PromotionKind(kind=asked, is_confirmed=True)
        config = self.server.config
        servers, have_all_answered = await former_upstream.ask_with_senders(config, host, port)
        if writing := next((str(one.server) for one in servers if one.accepts_writes), ""):
            return PromotionKind(kind=REHEARSAL, writing_upstream=writing, is_confirmed=True)
        return PromotionKind(
            kind=REPLACEMENT, is_unchecked=not have_all_answered, is_confirmed=have_all_answered
        )

    async def _has_subscriptions(self) -> bool:
        """Disabled ones count too, because an application under test might enable them."""
        async with self.server.config.local_session() as conn:
            return bool(await read_subscriptions(conn))

    def start(self, runner: Runner) -> None:
        plan = WorkPlan(
            name="checking whether a rehearsal has ended", interval=_LOOK_S, delay=_LOOK_S
        )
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
        servers = await former_upstream.ask(
            config.replication, host, promotion.upstream_port, promotion.term
        )
        histories = {server.history for server in servers} - {b""}
        if not histories or any(server.accepts_writes for server in servers):
            return False
        try:
            own = await asyncio.to_thread(read_history, config.data_dir, promotion.term)
        except Refused, OSError:
            return False  # A major upgrade has removed it.
        return own in histories
