"""Runs the real agent with hooks that kill it at a point of the protocol, or shift its wall clock.

The file $CHAOS_DIR/point names the point: "before WHAT" is just before an effect, and "after WHAT"
is when its answer arrives. The first agent to get there renames the file and sends itself SIGKILL.

$CHAOS_DIR/clock-$CHAOS_NODE holds the offset of this node's wall clock, in seconds. If
$CHAOS_DIR/wait-$CHAOS_NODE exists, the agent removes it and waits for SIGCONT after its imports,
which take most of its startup time.
"""

import importlib
import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from pgregent.core import effects
from pgregent.core.events import CasAnswer, Done, Event
from pgregent.core.types.register import Register
from pgregent.member.agent.loop import Agent

WRITES = ("electing", "appoint", "append", "drop")
OTHERS = ("seal", "vote", "promote", "barrier", "apply")
POINTS = tuple(f"{when} {what}" for what in (*WRITES, *OTHERS) for when in ("before", "after"))
_EFFECTS: dict[type[Any], str] = {
    effects.Seal: "seal",
    effects.Promote: "promote",
    effects.Barrier: "barrier",
    effects.ApplySyncSet: "apply",
}
_folder = Path(os.environ.get("CHAOS_DIR", "/nonexistent"))
_node = os.environ.get("CHAOS_NODE", "")


def kind_of_write(before: Register | None, after: Register) -> str:
    """Return the name that the points use for this change of the register, or "" if it has none."""
    if before is None or after.term != before.term:
        return "appoint"
    if after.electing != before.electing:
        return "electing" if after.electing else "back"
    if len(after.sync_sets) != len(before.sync_sets):
        return "append" if len(after.sync_sets) > len(before.sync_sets) else "drop"
    return ""


def reach(point: str) -> None:
    """Kill this process if `point` is the requested one, and no other agent has reached it
    first."""
    file = _folder / "point"
    try:
        if file.read_text() != point:
            return
        file.rename(_folder / f"point-of-{_node}")
    except OSError:
        return
    os.kill(os.getpid(), signal.SIGKILL)


def watch_effects() -> None:
    """Patch `Agent` so that it calls `reach` before each effect and after its answer."""
    perform: Callable[..., Any] = getattr(Agent, "_perform")  # noqa: B009
    post = Agent.post
    written: dict[int, str] = {}
    voted: set[int] = set()
    sent: set[int] = set()

    async def hooked_perform(self: Agent, effect: effects.Effect) -> None:
        what = _EFFECTS.get(type(effect), "")
        match effect:
            case effects.WriteRegister(_, register):
                what = written[register.seq] = kind_of_write(self.state.register, register)
            case effects.Publish(record):
                if record.vote is not None and record.vote.round not in voted:
                    what = "vote"
            case _:
                pass
        reach(f"before {what}")
        await perform(self, effect)
        if isinstance(effect, effects.Publish) and effect.record.vote is not None:
            voted.add(effect.record.vote.round)

    def hooked_post(self: Agent, event: Event) -> None:
        if voted - sent:
            # By the next event, the vote has been sent.
            sent.update(voted)
            reach("after vote")
        if isinstance(event, CasAnswer):
            reach(f"after {written.get(event.effect.register.seq, '')}")
        elif isinstance(event, Done):
            reach(f"after {_EFFECTS.get(type(event.effect), '')}")
        post(self, event)

    setattr(Agent, "_perform", hooked_perform)  # noqa: B010
    Agent.post = hooked_post


def shift_clock() -> None:
    """Patch `time.time` to add the offset in the node's clock file, which it reads on each call."""
    right = time.time
    file = _folder / f"clock-{_node}"

    def wrong() -> float:
        with suppress(OSError, ValueError):
            return right() + float(file.read_text())
        return right()

    time.time = wrong


def wait_if_requested() -> None:
    with suppress(FileNotFoundError):
        (_folder / f"wait-{_node}").unlink()
        importlib.import_module("pgregent.daemon.main")
        os.kill(os.getpid(), signal.SIGSTOP)


def main() -> None:
    watch_effects()
    shift_clock()
    from pgregent.cli.main import main as pgregent

    wait_if_requested()
    sys.argv[0] = "pgregent"
    pgregent()


if __name__ == "__main__":
    main()
