"""Tests the faults that an agent injects for a drill, and that it injects them only if its
configuration allows drills."""

import contextlib
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path

import aiohttp
import pytest

from pgregent.common.adapters import faults
from pgregent.common.adapters.processes import descendants, is_alive
from pgregent.common.messages.signing import DRILL, HEADER, sign
from pgregent.common.messages.status import ProcessIds
from pgregent.member.api.signed import drill
from pgregent.member.api.status import run_id
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.waiting import eventually, until

KEY = b"the cluster's key"
PARENT = "import subprocess; subprocess.run(['sleep', '600'])"
Ask = Callable[..., Awaitable[tuple[int, str]]]
NOW = run_id(primary())


@pytest.fixture
def postmaster() -> Iterator[int]:
    """A process with a child, as a postmaster has them."""
    process = subprocess.Popen([sys.executable, "-c", PARENT])
    # A child that appeared only during the teardown would be left behind.
    until("it has a child", lambda: descendants(process.pid))
    yield process.pid
    faults.kill_at_once([*descendants(process.pid), process.pid])
    process.wait()


@contextlib.asynccontextmanager
async def agent(postmaster: int, *, allowed: bool) -> AsyncIterator[Ask]:
    """The agent of that postmaster; yields a function that requests a fault."""
    member = node(primary(), drill=allowed)
    processes = ProcessIds(postmaster=postmaster)
    async with served(member, drill.routes(member, KEY, lambda: processes)) as port:

        async def ask(fault: str, started: str, **more: float) -> tuple[int, str]:
            body = json.dumps({"fault": fault, "started_at": started, **more}).encode()
            url, headers = f"http://{LOOPBACK}:{port}{DRILL}", {HEADER: sign(KEY, DRILL, body)}
            async with (
                aiohttp.ClientSession() as session,
                session.post(url, data=body, headers=headers) as answer,
            ):
                return answer.status, str((await answer.json()).get("code", ""))

        yield ask


def is_frozen(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"


async def test_no_fault_is_injected_unless_drills_are_enabled(postmaster: int) -> None:
    async with agent(postmaster, allowed=False) as ask:
        assert await ask("postgres", NOW) == (409, "drills_disabled")
    async with agent(postmaster, allowed=True) as ask:
        assert await ask("postgres", "an earlier start") == (409, "state_changed")
        assert (await ask("disk", NOW))[0] == 400
        assert is_alive(postmaster)
        assert await ask("postgres", NOW) == (202, "")
        await eventually("it is killed", lambda: not is_alive(postmaster))


async def test_a_rejected_partition_reports_the_reason(postmaster: int) -> None:
    async with agent(postmaster, allowed=True) as ask:
        assert await ask("partition", NOW) == (409, "same_host")


async def test_killed_processes_die_with_their_children(postmaster: int) -> None:
    (child,) = descendants(postmaster)
    async with agent(postmaster, allowed=True) as ask:
        assert await ask("node", NOW) == (202, "")
        await eventually(
            "both are killed", lambda: not is_alive(postmaster) and not is_alive(child)
        )


@pytest.mark.timing
async def test_frozen_processes_are_resumed(postmaster: int) -> None:
    (child,) = descendants(postmaster)
    async with agent(postmaster, allowed=True) as ask:
        assert await ask("freeze", NOW, seconds=0) == (400, "")
        assert await ask("freeze", NOW, seconds=0.5) == (202, "")
        await eventually("both are frozen", lambda: is_frozen(postmaster) and is_frozen(child))
        await eventually("both run", lambda: not is_frozen(postmaster) and not is_frozen(child))
