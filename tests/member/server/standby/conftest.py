"""Provides the fixture `site`, a scripted standby and its upstream."""

from pathlib import Path

import pytest

from tests.member.server.standby.scripted import Site


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(tmp_path, monkeypatch)
