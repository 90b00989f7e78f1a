"""This pytest plugin sets the time limit of each test, which pytest-timeout enforces.

pytest-timeout alone interrupts a test once, and stops its timer at the first failure. A test could
then still hang in a `finally`, in the end of `with Popen(...)`, or in a fixture's teardown.
"""

import signal
from collections.abc import Generator

import pytest
from pytest_timeout import Settings

_LIMIT_S = 600.0
_EXHAUSTIVE_S = 3600.0
"""Both limits include the test's setup. `pytest.mark.timeout` gives a test another limit."""
_AGAIN_S = 20.0
_SETTINGS = pytest.StashKey[Settings]()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    # `--timeout` is for whoever debugs.
    if config.getoption("timeout") is None:
        for item in items:
            if item.get_closest_marker("timeout") is None:
                is_exhaustive = item.get_closest_marker("exhaustive")
                item.add_marker(pytest.mark.timeout(_EXHAUSTIVE_S if is_exhaustive else _LIMIT_S))


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Settings) -> Generator[None, bool, bool]:
    """Interrupt the test again and again until it has ended."""
    result = yield
    item.stash[_SETTINGS] = settings
    if settings.method == "signal":
        signal.setitimer(signal.ITIMER_REAL, settings.timeout, min(settings.timeout, _AGAIN_S))
    return result


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Restart the timer, so that the teardown gets the full time limit too."""
    if settings := item.stash.get(_SETTINGS, None):
        item.config.hook.pytest_timeout_cancel_timer(item=item)
        item.config.hook.pytest_timeout_set_timer(item=item, settings=settings)
    yield
