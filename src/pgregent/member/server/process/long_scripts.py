"""Reports an operator's script that runs long.

Nobody can tell whether such a script makes progress, for example while it waits for a tape. So it
is never killed, unlike a program that pgregent knows.
"""

import time
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import SCRIPT_RUNS_LONG
from pgregent.postgres.programs import tools

REPORTED_AFTER_S = 3600.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Script:
    state_dir: Path
    name: str
    began_at: float


_running: list[_Script] = []
"""Scripts run in several threads."""


@contextmanager
def idle_limit(state_dir: Path, name: str, *, is_script: bool) -> Generator[float | None]:
    """Surround a command of the member with this state directory, and yield the seconds without
    progress after which to kill it. A script has no limit, and is reported under `name`."""
    if not is_script:
        yield tools.IDLE_TIMEOUT_S
        return
    script = _Script(state_dir=state_dir, name=name, began_at=time.monotonic())
    _running.append(script)
    try:
        yield None
    finally:
        _running.remove(script)


def problems(state_dir: Path) -> tuple[Problem, ...]:
    """Return a problem for each of this member's scripts that has run for REPORTED_AFTER_S."""
    now = time.monotonic()
    ages = ((one.name, now - one.began_at) for one in tuple(_running) if one.state_dir == state_dir)
    return tuple(
        Problem(kind=SCRIPT_RUNS_LONG, text=f"{name} has been running for {age // 3600:.0f} h")
        for name, age in ages
        if age >= REPORTED_AFTER_S
    )
