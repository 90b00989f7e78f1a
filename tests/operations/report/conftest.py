from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.operations.report.agents import Agents


@pytest.fixture
def agents(tmp_path: Path) -> Iterator[Agents]:
    found = Agents(tmp_path)
    yield found
    found.close()
