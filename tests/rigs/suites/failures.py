"""This pytest plugin prints each failure at once, so that nobody waits hours for the summary."""

from collections.abc import Generator

import pytest


class _Printer:
    def __init__(self, terminal: pytest.TerminalReporter) -> None:
        self._terminal = terminal

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> Generator[None]:
        yield
        if report.failed:
            self._terminal.write_sep("_", report.nodeid, red=True)
            self._terminal.write_line(report.longreprtext)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--show-failures", action="store_true", help="print each failure at once")


def pytest_sessionstart(session: pytest.Session) -> None:
    config = session.config
    is_worker = hasattr(config, "workerinput")  # Its controller gets all reports.
    if config.getoption("show_failures") and not is_worker:
        config.pluginmanager.register(_Printer(config.pluginmanager.get_plugin("terminalreporter")))
