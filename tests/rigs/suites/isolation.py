"""This pytest plugin isolates a test from pytest's environment, and from tests that failed.

After a failure, the fixtures that tests share are torn down, too, and whatever is left is removed.
The same happens at the end of each file; there, a process that is left is a failure.
"""

import os
import signal
import tempfile
from collections.abc import Generator
from pathlib import Path

import pytest

from tests.rigs import places, preloaded, timeouts
from tests.rigs.suites import leftovers, per_file

_GRACE_S = 30.0
"""The time that a signalled process gets to exit."""
_FAILED = pytest.StashKey[bool]()
_TMP_PATHS = pytest.StashKey[Path]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--no-preload", action="store_true", help="do not use the fork server; slower")


def pytest_configure(config: pytest.Config) -> None:
    preloaded.enabled = not config.getoption("no_preload")
    # A shell starts a background job with these ignored, and every child would inherit that. A
    # handler is not inherited.
    for number in (signal.SIGINT, signal.SIGQUIT):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    # These are meant for the user's own servers.
    for name in [name for name in os.environ if name.startswith(("PG", "PATRONI"))]:
        del os.environ[name]
    timeouts.set_patient(True)
    os.environ["no_proxy"] = ",".join(filter(None, (os.environ.get("no_proxy"), "127.0.0.1")))
    # A worker's directory is inside its controller's, which cleans up after a worker that crashed.
    parent = os.environ.get(leftovers.MARK) or places.memory()
    scratch = Path(tempfile.mkdtemp(prefix="pgr-", dir=parent)).resolve()
    scratch.chmod(0o755)
    places.scratch, os.environ[leftovers.MARK] = scratch, str(scratch)
    config.add_cleanup(lambda: _remove_all(scratch))


def _remove_all(scratch: Path) -> None:
    preloaded.stop_servers()
    leftovers.end_processes(scratch, (), grace=0.0)
    leftovers.empty(scratch)
    leftovers.remove(scratch)
    leftovers.free_segments()


@pytest.fixture(scope="session", autouse=True)
def _note_tmp_paths(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> None:
    pytestconfig.stash[_TMP_PATHS] = tmp_path_factory.getbasetemp()


def _is_about_timing(item: pytest.Item) -> bool:
    return item.get_closest_marker("timing") is not None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    timeouts.set_patient(not _is_about_timing(item))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if not report.passed:
        item.stash[_FAILED] = True
    return report


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    try:
        yield
    except BaseException:
        _start_afresh(item)
        raise
    if item.stash.get(_FAILED, False):
        _start_afresh(item)
    elif nextitem is None or nextitem.path != item.path:
        left = _sweep(item.config, _GRACE_S)
        if left:
            pytest.fail("\n".join([f"{item.path.name} left processes:", *left]), pytrace=False)
    elif _is_about_timing(nextitem) != _is_about_timing(item):
        _start_afresh(item)  # Shared servers keep the timeouts with which they were started.


def _start_afresh(item: pytest.Item) -> None:
    try:
        # What pytest does after its last test. It has no public way to do it earlier.
        item.session._setupstate.teardown_exact(None)
    finally:
        _sweep(item.config, grace=0.0)


def _sweep(config: pytest.Config, grace: float) -> list[str]:
    assert places.scratch
    per_file.close_all()
    tmp_paths = [config.stash[_TMP_PATHS]] if _TMP_PATHS in config.stash else []
    killed = leftovers.end_processes(places.scratch, tmp_paths, grace)
    leftovers.empty(places.scratch)
    return killed
