"""Tests that the core's durations are defined in one file, and have the relations to each other
that the protocol needs."""

import ast
from pathlib import Path

import pytest

from pgregent.core import timing as t
from pgregent.core.types.settings import Settings

CORE = Path(t.__file__).parent

LONGER = {
    "a key is written before its member counts as dead": (t.ALIVE_WITHIN, t.PUT_EVERY),
    "a primary reads the DCS before a loss is accepted": (t.DCS_FRESH, t.READ_EVERY),
    "a member that writes to the DCS is not isolated": (t.ISOLATED_AFTER, t.HEARD_WITHIN),
    "the DCS shows a heartbeat within the default suspect_after": (
        Settings(name="n1").suspect_after,
        2 * t.STALL,
    ),
    "a tick comes before an agent counts as frozen": (
        t.HEARD_WITHIN,
        t.HEARTBEAT + t.STANDBY_SLACK,
    ),
    "a standby is heard by the others": (t.HEARD_WITHIN, t.SLOW_HEARTBEAT + t.HEARTBEAT),
    "the guard's time moves before half a short lease is over": (
        t.MIN_SHORT_LEASE / 2,
        t.guard_step(t.MIN_SHORT_LEASE) + t.HEARTBEAT,
    ),
    "a member whose poll is late still sends its heartbeat in time": (
        t.LATE_AFTER,
        t.BEAT_SLACK + t.STANDBY_SLACK,
    ),
    "a member that gets heartbeats is not isolated": (
        t.ISOLATED_AFTER,
        t.LONGEST_INTERVAL + t.LATE_AFTER,
    ),
    "a watchdog knows the lease of the last heartbeat": (
        t.WATCHDOG_STEP + t.HEARD_WITHIN,
        t.LONGEST_INTERVAL + 2 * t.BEAT_SLACK,
    ),
    "a watcher is not missed after one lost report": (t.REPORT_MISSED, 2 * t.READ_EVERY),
    "standbys try a login before their primary gives up": (t.give_up_fault_after(0), t.LOGIN_EVERY),
    "damaged WAL gets a second repair": (t.GIVE_WAY_AFTER, t.RETRY_AFTER),
    "a stuck standby is restarted before it is cloned": (t.RECLONING.first, t.STEP_TIMEOUT),
    "poolers stay paused while a primary tries to hand over": (t.RECOVERY_LIMIT, t.STEP_TIMEOUT),
}


@pytest.mark.parametrize("relation", LONGER)
def test_relations(relation: str) -> None:
    longer, shorter = LONGER[relation]
    assert longer > shorter


def test_no_other_module_of_the_protocol_has_a_duration() -> None:
    files = {*CORE.rglob("*.py")} - {*CORE.glob("doctor/*.py"), CORE / "timing.py"}
    constants = [
        f"{file.relative_to(CORE)}: {ast.unparse(node)}"
        for file in files
        for node in ast.parse(file.read_text()).body
        if isinstance(node, ast.Assign)
        and any(isinstance(getattr(part, "value", None), float) for part in ast.walk(node))
    ]
    assert constants == []
