"""Why the guard has killed a server by itself, also while no agent was connected."""

import os
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from pgregent.common.utilities.json_objects import parse_object

LEASE_EXPIRED = "the lease expired, so the guard killed PostgreSQL"
REASONS: Mapping[str, str] = {
    "deadline": LEASE_EXPIRED,
    "stop timeout": "the shutdown outlasted primary_stop_timeout, so the guard killed PostgreSQL",
}
"""By the cause that the guard reports with the postmaster's exit."""
_TAIL_BYTES = 1 << 14


def last_kill(state_dir: Path) -> tuple[str, float] | None:
    """Return the reason and the Unix time, in whole seconds, if the guard's log shows that it has
    killed its last server. The log outlasts a guard that no agent has connected to. Blocks."""
    with suppress(OSError, KeyError, ValueError), (state_dir / "guard.log").open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES))
        for line in reversed(file.read().splitlines()):
            entry = parse_object(line) or {}
            if entry.get("event") in ("start", "exited"):
                return REASONS[entry["cause"]], datetime.fromisoformat(entry["time"]).timestamp()
    return None
