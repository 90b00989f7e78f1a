"""Promotes a standby cluster and demotes a cluster, through their agents.

The dynamic configuration asks for either, and `core/cluster/standby_cluster.py` carries it out.
"""

import time
from collections.abc import Mapping
from typing import Any, Literal

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import PromotionKind, SetPromotionKind
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Unavailable
from pgregent.core.types.register import REPLACEMENT, Promotion
from pgregent.member.server.standby.upstream_archive import NO_ARCHIVE
from pgregent.operations.client.dynamic_config import read_stored, store_config
from pgregent.operations.client.follow import polls, remaining_problem, require_commits
from pgregent.operations.client.members import require_register
from pgregent.operations.client.output import say, warn
from pgregent.operations.client.target import Target

KEY = "standby_cluster"
FORMER_KEY = "former_standby_cluster"
"""Keeps the section for the end of a rehearsal. The register is too public for its commands."""
NO_UPSTREAM = {"restore_command": NO_ARCHIVE}
"""The section of a cluster that is being reopened."""
_WAIT_S = 60.0
_STREAMS_S = 5.0
_RECORD_S = 15.0
_ASK_UPSTREAM_S = 15.0


def promote(target: Target, *, may_return: bool = False) -> None:
    """Request the promotion, and wait until the primary commits. Call `record_kind` first. Raises
    Refused, Unavailable."""
    store_section(target, {}, may_return=may_return)
    wait_for_role(target, "primary")
    require_commits(target, "it is promoted")


def demote(target: Target, section: Mapping[str, Any]) -> None:
    """Store the `standby_cluster` section, and wait until the primary has restarted as the standby
    leader. Raises Refused, Unavailable."""
    store_section(target, section)
    wait_for_role(target, "standby_leader")


def reopen(target: Target) -> None:
    """Make a replaced cluster production again: demote it without an upstream, and promote it. On
    its new timeline no notice concerns it, and gates accept it. Raises Refused, Unavailable."""
    demote(target, NO_UPSTREAM)
    record_kind(target, REPLACEMENT)
    promote(target)


def warn_unless_streaming(target: Target) -> None:
    """Warn if the standby leader does not begin to stream. That is no error, because the upstream
    cluster is often promoted only afterwards."""
    if why := remaining_problem(target, _STREAMS_S, _why_not_streaming):
        warn(f"warning: {why}; check the upstream's address, pg_hba.conf and replication password")


def record_kind(target: Target, kind: str) -> PromotionKind:
    """Ask the leader until the register has the kind. Without a `kind`, the leader decides by
    asking the upstream. Raises Refused, Unavailable."""
    answer = None
    for statuses in polls(target, time_limit(_RECORD_S)):
        register = statuses.register
        if register is None:
            continue
        if answer and _is_recorded(register.promotion or Promotion(), answer):
            return answer
        # A repeated request must not turn the leader's guess into the operator's word.
        request = SetPromotionKind(term=register.term, kind=kind)
        answer = target.ask(register.primary.name, request, _ASK_UPSTREAM_S)
    raise Unavailable("dcs", "the kind of the promotion was not stored; see `pgregent why`")


def _is_recorded(promotion: Promotion, answer: PromotionKind) -> bool:
    return (promotion.kind, promotion.is_confirmed) == (answer.kind, answer.is_confirmed)


def _why_not_streaming(statuses: Statuses) -> str:
    name = statuses.standby_leader or "the standby leader"
    leader = statuses.member(name)
    if leader and leader.state == "streaming":
        return ""
    why = leader.why if leader else "unknown"
    return f"{name} does not stream from the upstream cluster yet: {why}"


def store_section(target: Target, section: Mapping[str, Any], *, may_return: bool = False) -> None:
    """Replace the `standby_cluster` section. An empty one requests the promotion. If the cluster
    `may_return` to its upstream, the present section is kept."""
    stored = read_stored(target)
    config = {**stored.config, KEY: dict(section)}
    former = config.pop(FORMER_KEY, None)
    if may_return and (kept := stored.config.get(KEY) or former):
        config[FORMER_KEY] = kept
    store_config(target, stored, config)


def wait_for_role(target: Target, role: Literal["primary", "standby_leader"]) -> None:
    """Wait until a member has the role, and print its name. Raises Unavailable."""
    last_message = ""
    began = time.monotonic()
    for statuses in polls(target, time_limit(_WAIT_S)):
        if (best := statuses.best) is None:
            continue
        name = best.primary if role == "primary" else best.standby_leader
        why = best.why
        member = best.member(name)
        runs = member is not None and member.state in ("running", "streaming")
        if runs and (best.serving or role != "primary"):
            say(require_register(best).why)
            say(f"{name} is the {role.replace('_', ' ')} of {target.scope}")
            return
        if why != last_message:
            last_message = why
            say(why)
    raise Unavailable(
        "members",
        f"still in progress after {time.monotonic() - began:.0f} s: {last_message}; "
        "see `pgregent why`",
    )
