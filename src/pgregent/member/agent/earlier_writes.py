"""Tells a new agent when writes last worked, so that a stop of the whole cluster is recorded."""

from collections.abc import Sequence
from math import inf
from pathlib import Path
from typing import cast

from pgregent.common.messages.events import AgentStoppedEvent, LoggedEvent
from pgregent.member.history.decisions.stop import Cause, Stop
from pgregent.member.server.monitor.wal_writes import last_wal_write

AGENT_STOPPED = "agent_stopped"


def earlier_stop(events: Sequence[LoggedEvent], data_dir: Path, boot: float) -> Stop:
    """Return what the previous agent knew at its exit. After a crash, only the time of the last
    write to the WAL is left. `boot` is the Unix time at which the core's clock was 0. Blocks."""
    if events and events[-1].get("event") == AGENT_STOPPED:
        last = cast(AgentStoppedEvent, events[-1])
        if "writable_at" in last:
            return Stop(
                earliest=last["writable_at"] - boot,
                latest=last.get("unwritable_at", inf) - boot,
                cause=next((cause for cause in Cause if cause == last.get("cause")), Cause.DOWN),
            )
    return Stop(earliest=last_wal_write(data_dir) - boot, latest=inf, cause=Cause.DOWN)
