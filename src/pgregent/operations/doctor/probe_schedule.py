"""Decides when an agent probes its member."""

from collections.abc import Collection
from dataclasses import replace

from pgregent.common.messages.status import Status
from pgregent.core.state import State
from pgregent.member.health.finding_kinds import NOTE
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.report import run_checks

_QUICK_REPEATS = 5
_SLOW_TURNS = 3


def may_probe(state: State, cluster: Cluster) -> bool:
    """Whether probes would neither disturb an operation, nor add load to a server in trouble."""
    if state.register is None or state.register.electing or state.register.pending_upgrade:
        return False
    if not (state.running or state.is_kept) or state.running_effect or state.postgres.fault:
        return False
    return not any(_has_operation(status) for _, status in cluster.answers())


def _has_operation(status: Status) -> bool:
    return (
        status.switchover
        or status.restarting
        or status.restore.under_way
        or status.rollback.under_way
    )


def has_probe_findings(cluster: Cluster, name: str, ignored: Collection[str]) -> bool:
    """Whether this member's probes cause a finding that raises an alert."""
    others = {member: one for member, one in cluster.probes.items() if member != name}
    caused = set(run_checks(cluster)) - set(run_checks(replace(cluster, probes=others)))
    return any(one.severity != NOTE and one.kind not in ignored for one in caused)


def turns_until_repeat(repeats: int) -> int:
    """Return after how many checks a member with findings is probed again. The first repeats come
    at once, so that a passing fault is gone before its alert would fire."""
    return 1 if repeats < _QUICK_REPEATS else _SLOW_TURNS
