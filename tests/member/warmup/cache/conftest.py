from pathlib import Path

import pytest

from tests.member.warmup.cache.kernel import Kernel


@pytest.fixture
def kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Kernel:
    return Kernel(tmp_path / "data", monkeypatch)
