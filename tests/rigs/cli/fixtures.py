"""Provides a temporary directory for the tests of a command."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.rigs.places import make_directory


@pytest.fixture
def place() -> Iterator[Path]:
    """An empty directory that any user can enter."""
    path = make_directory("cli-")
    path.chmod(0o711)
    yield path
    shutil.rmtree(path)
