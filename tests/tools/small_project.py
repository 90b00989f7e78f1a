"""Writes a small checkout with the plugins of the real one, for tests of the tools."""

import textwrap
from pathlib import Path

from tests.conftest import pytest_plugins


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(textwrap.dedent(text))


def configure(root: Path, plugins: list[str] = pytest_plugins) -> None:
    options = " ".join(["--import-mode=importlib -pno:asyncio", *(f"-p{one}" for one in plugins)])
    write(root, {"pytest.ini": f"[pytest]\naddopts = {options}\n"})
