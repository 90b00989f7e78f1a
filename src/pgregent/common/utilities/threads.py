"""Runs work that may hang, for example on a lost disk, outside the event loop's thread pool."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future

from pgregent.core.errors import Refused


def start_thread[T](work: Callable[[], T], name: str) -> asyncio.Future[T]:
    """Call `work` in a new thread, which does not keep the agent from exiting. Raises Refused."""
    result = Future[T]()
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(work())
        except Exception as error:
            result.set_exception(error)

    try:
        threading.Thread(target=run, name=name, daemon=True).start()
    except RuntimeError as error:
        raise Refused("could not start a thread: raise the limit on processes") from error
    return asyncio.wrap_future(result)


async def wait_for_thread[T](work: Awaitable[T]) -> T:
    """Return a thread's result. A cancelled caller waits for it too, and thus keeps a lock that
    limits the number of threads."""
    running = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.gather(running, return_exceptions=True)
        raise
