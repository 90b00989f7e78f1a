"""Helpers for optional background tasks."""

import asyncio
from typing import Any


def has_ended(task: asyncio.Future[Any] | None) -> bool:
    return task is None or task.done()


def cancel(*tasks: asyncio.Future[Any] | None) -> None:
    for task in filter(None, tasks):
        task.cancel()
