"""This pytest plugin runs an asynchronous test on each event loop that its mark names."""

import asyncio
from collections.abc import Callable

import pytest
import uvloop

_FACTORIES = {"asyncio": asyncio.new_event_loop, "uvloop": uvloop.new_event_loop}


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "event_loops(*names): run on these of asyncio and uvloop")


@pytest.hookimpl(optionalhook=True)  # The tests of these plugins run without pytest-asyncio.
def pytest_asyncio_loop_factories(
    item: pytest.Item,
) -> dict[str, Callable[[], asyncio.AbstractEventLoop]]:
    mark = item.get_closest_marker("event_loops")
    return {name: _FACTORIES[name] for name in (mark.args if mark else ("asyncio",))}
