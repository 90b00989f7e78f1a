"""The fixture `stage` starts gates on free ports, and closes them after the test."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import pytest

from pgregent.entry.gate.proxy.server import Gate
from tests.entry.gate.stage import LOOPBACK, Stage, Staging, within


@pytest.fixture
async def stage() -> AsyncIterator[Staging]:
    async with contextlib.AsyncExitStack() as exits:

        async def build(start: dict[str, Any] | None = None, **options: Any) -> Stage:
            gate = Gate(**{"hold_timeout": 3600.0, **options})
            await gate.start(**{"rw": (LOOPBACK, 0), "ro": (LOOPBACK, 0), **(start or {})})
            exits.push_async_callback(lambda: within(gate.close()))
            return Stage(gate, exits)

        yield build
