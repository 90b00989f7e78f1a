"""Parses and validates beside the event loop, which has a lease to renew meanwhile."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar, TypeVarTuple

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

# One thread, however many requests come: each further one would take the interpreter's lock from
# the event loop, and the loop's own threads have to stay free for work on PostgreSQL.
_THREAD = ThreadPoolExecutor(max_workers=1, thread_name_prefix="parse")


async def off_loop(work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
    """What `work` returns. It only computes: it waits neither for a disk nor for the network."""
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work, *arguments)
