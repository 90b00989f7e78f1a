"""Helpers that test_list.py shares with other tests."""

from pathlib import Path

from pgregent.operations.client.target import Target

TARGET = Target(
    scope="demo",
    origin=Path("/a.yml"),
    agents={"n1": ("pg1", 8008), "n2": ("pg2", 8008)},
    key=lambda: b"",
)
