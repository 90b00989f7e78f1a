"""Collects write downtimes for pytest's summary. They are not asserted, as machines are shared."""

from tests.compose.containers.load import Load, outage_ms

noted: list[tuple[str, float]] = []


def note(fault: str, running: Load) -> None:
    """Keep the write downtime around the fault."""
    noted.append((fault, outage_ms(running)))
