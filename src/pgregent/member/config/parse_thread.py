"""Runs parsing and validation in a thread, so that the event loop can keep renewing the lease."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

# One thread, however many requests arrive: each further one would compete with the event loop for
# the GIL, and the loop's own threads must stay free for work on PostgreSQL.
_THREAD = ThreadPoolExecutor(max_workers=1, thread_name_prefix="parse")


async def run_in_parse_thread[*Arguments, T](
    work: Callable[[*Arguments], T], *arguments: *Arguments
) -> T:
    """Run `work` in the parse thread. It must only compute: no disk or network I/O."""
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work, *arguments)
