"""Each problem that an agent notices appears in `pgregent why`, `pgregent doctor` and a metric.

No server runs. The observations are those that tests/member/server gets from real servers.
"""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.cli.why import explanation_lines
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.status import ProcessIds
from pgregent.core.backoff import Retry
from pgregent.core.state import State
from pgregent.core.types import problem_kinds as kinds
from pgregent.core.types.observation import Fault, PgState, Problem
from pgregent.core.wal.damaged_wal import damage_problem
from pgregent.member.api import metrics
from pgregent.member.api.status import status
from pgregent.member.health.finding_kinds import KINDS
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.report import run_checks
from tests.rigs.api import members


def observing(**fields: Any) -> State:
    state = members.standby(postgres=replace(members.STANDBY, **fields))
    state.server.upstream = members.N1
    return state


def failing_to_clone() -> State:
    state = observing(state=PgState.ABSENT)
    state.retries.failed["clone"] = Retry(
        target=members.N1, since=0.0, lasted=60.0, error="Permission denied", wanted_at=state.now
    )
    return state


CONDITIONS: dict[str, tuple[State, str]] = {
    "0/5000000": (observing(problems=(damage_problem(0x5000000),)), kinds.MEMBER_UNFIT),
    "could not fork": (
        observing(fault=Fault(text="could not fork", seconds=9.0, of_disk=False)),
        kinds.MEMBER_UNFIT,
    ),
    "a disk hangs": (
        observing(fault=Fault(text="a disk hangs", seconds=9.0, of_disk=True)),
        kinds.MEMBER_UNFIT,
    ),
    "no libpq": (observing(state=PgState.STOPPED, control_error="no libpq"), kinds.MEMBER_UNFIT),
    "no walsender": (
        observing(streaming=False, upstream_error="no walsender"),
        kinds.STANDBY_STUCK,
    ),
    "Permission denied": (failing_to_clone(), kinds.WORK_FAILING),
    **{
        f"cause of {kind}": (
            observing(problems=(Problem(kind=kind, text=f"cause of {kind}"),)),
            kind,
        )
        for kind in (
            kinds.CATALOG_LOCKED,
            kinds.WRAPAROUND,
            kinds.CPU_THROTTLED,
            kinds.LOCALE_MISSING,
            kinds.TABLESPACE_STALLED,
            kinds.STORAGE_MISSING,
            kinds.STORAGE_INCOMPLETE,
            kinds.CHECKSUM_FAILURE,
        )
    },
}
"""By the cause that the messages have to name: a member's state, and the kind of its problem."""


@pytest.mark.parametrize("cause", CONDITIONS)
def test_it_is_in_why_in_doctor_and_in_a_metric(cause: str) -> None:
    state, kind = CONDITIONS[cause]
    node = members.node(state)
    own = status(node, ProcessIds)
    statuses = Statuses({"n2": own})
    assert any(cause in line for line in explanation_lines(statuses))
    findings = run_checks(Cluster(own, state.register, statuses.by_node, statuses.problems))
    assert kind in KINDS
    assert any((one.kind, one.member) == (kind, "n2") and cause in one.text for one in findings)
    assert f'pgregent_{kind}{{scope="demo",name="n2"}} 1' in metrics.render(node).splitlines()
