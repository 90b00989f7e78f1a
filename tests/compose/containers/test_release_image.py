"""Tests the archive of `make image`."""

from pathlib import Path

import pytest

from deploy import release
from pgregent import __version__
from tests.compose.containers.engine import BASE, run

pytestmark = [pytest.mark.needs("containers"), pytest.mark.timeout(1200)]


def test_the_saved_image_loads_and_runs(tmp_path: Path) -> None:
    archive = release.build_image(tmp_path, BASE, ["15"])
    assert list(tmp_path.iterdir()) == [archive]
    image = f"localhost/pgregent:{__version__}"
    run("docker", "image", "rm", "--no-prune", image)
    run("docker", "load", "--input", str(archive), timeout=600)
    said = run("docker", "run", "--rm", "--network", "none", image, "pgregent", "--version")
    assert __version__ in said
