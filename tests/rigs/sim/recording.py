"""Records what the core does in a schedule, to show that a refactoring changes none of it."""

import gc
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import fields
from hashlib import sha256
from operator import attrgetter
from typing import Any

from pgregent.core.effects import Effect
from pgregent.core.events import Event
from pgregent.core.state import State
from pgregent.core.types.record import Record
from tests.rigs.sim import agent
from tests.rigs.sim.schedule import Schedule
from tests.rigs.sim.tape import Tape

_NAMES = [field.name for field in fields(Record)]
_values = attrgetter(*_NAMES)


def effects_of(seed: int) -> list[str]:
    """Play a seed, and return a line for each effect and for each change of a member's saved state
    or reason. Heartbeats show only their changed fields, because all would take too long."""
    lines: list[str] = []
    records: dict[tuple[str, type], tuple[Any, ...]] = {}
    real = agent.step

    def shown(name: str, effect: Effect) -> str:
        record, key = getattr(effect, "record", None), (name, type(effect))
        if record is None:
            return repr(effect)
        before, records[key] = records.get(key, (None,) * len(_NAMES)), _values(record)
        rows = zip(_NAMES, before, records[key], strict=True)
        changed = {field: new for field, old, new in rows if new is not old and new != old}
        rest = [getattr(effect, field.name) for field in fields(effect) if field.name != "record"]
        rest = [sorted(value) if isinstance(value, frozenset) else value for value in rest]
        return f"{type(effect).__name__} {changed} {rest}"

    def step(state: State, event: Event, now: float, *rest: Any) -> list[Effect]:
        durable, why, name = state.durable, state.why, state.me.name
        effects = real(state, event, now, *rest)
        if not schedule.world.events:
            return effects  # Of the snapshot, which each process makes only once.
        if state.durable is not durable:
            lines.append(f"{now} {name} {state.durable}")
        if state.why != why:
            lines.append(f"{now} {name} {state.why}")
        lines.extend(f"{now} {name} {shown(name, effect)}" for effect in effects)
        return effects

    schedule = Schedule(Tape(seed))
    agent.step = step
    try:
        schedule.run()
    finally:
        agent.step = real
    return lines


def _digest(seed: int) -> str:
    return sha256("\n".join(effects_of(seed)).encode()).hexdigest()[:16]


def digests(seeds: range, jobs: int) -> Iterator[tuple[int, str]]:
    """Yield each seed with a hash of its effects."""
    with ProcessPoolExecutor(jobs, None, gc.set_threshold, (50_000, 50, 50)) as pool:
        yield from zip(seeds, pool.map(_digest, seeds), strict=True)
