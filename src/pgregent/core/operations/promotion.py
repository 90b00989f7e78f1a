"""Records in the register whether a promoted standby cluster replaces its upstream.

Nothing is retried here: whoever has asked sees the result in the register, and asks again.
"""

from dataclasses import replace

from pgregent.core.events import DeclarePromotion
from pgregent.core.reasons import Reason
from pgregent.core.register_writes import write_register
from pgregent.core.state import State
from pgregent.core.types.register import Promotion, Register


def declaration_refusal(state: State) -> str:
    """Why this member cannot record the kind of the cluster's promotion; empty if it can."""
    register = state.register
    if register is None or register.primary != state.me or register.electing:
        return Reason("not_primary", f"{state.me.name} does not lead the cluster")
    if _promotion_of(register) is None:
        return Reason("no_change", "this cluster was not promoted from a standby cluster")
    return ""


def declare_promotion(state: State, event: DeclarePromotion) -> None:
    register = state.register
    if register is None or register.term != event.term or declaration_refusal(state):
        return
    old = _promotion_of(register) or Promotion()
    new = replace(
        old,
        kind=event.kind,
        is_confirmed=event.is_confirmed,
        has_subscriptions=event.has_subscriptions,
    )
    if register.is_standby_cluster:
        new = replace(
            new,
            upstream_host=event.upstream_host,
            upstream_port=event.upstream_port,
            upstream_slot=event.upstream_slot,
        )
    if new != register.promotion:
        write_register(state, replace(register, seq=register.seq + 1, promotion=new))


def _promotion_of(register: Register) -> Promotion | None:
    """Return the cluster's promotion, which release 0.5 has recorded only as the first term."""
    if register.promotion is not None or register.is_standby_cluster:
        return register.promotion or Promotion()
    if not register.terms or not (first := register.terms[0]).parent:
        return None
    return Promotion(system_id=register.system_id, parent=first.parent, term=first.term)
