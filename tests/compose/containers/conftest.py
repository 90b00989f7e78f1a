"""Builds the images for the container tests, and prints the write downtimes that they measured."""

import pytest

from tests.compose.containers import engine, figures


@pytest.fixture(scope="session", autouse=True)
def images() -> None:
    """Build the images that the Compose files name."""
    assert engine.has_image(engine.BASE), f"no image {engine.BASE}: run .ci/container-engine"
    engine.make_images()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the write downtime."""
    if figures.noted:
        terminalreporter.section("write downtime at the entry point")
    for fault, milliseconds in figures.noted:
        terminalreporter.line(f"{milliseconds:8.0f} ms  {fault}")
