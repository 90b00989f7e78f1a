"""Tests the check that keeps imports off the agent's loop."""

from pathlib import Path

import pytest

from tests.tools import late_imports

IN_A_THREAD = "await asyncio.to_thread(importlib.import_module, 'heavy')"


@pytest.mark.parametrize(
    ("program", "part", "is_wrong"),
    [
        ("import part", "lazy from heavy import Work\ndef run(): Work()", True),
        ("import part", "lazy import heavy\ndef run(): heavy.work()", True),
        ("def in_a_thread(): import part", "lazy import heavy\ndef run(): heavy.work()", True),
        ("import part", "async def run(): import heavy", True),
        ("import part", f"async def run(): {IN_A_THREAD}; import heavy", False),
        ("import part", "lazy from heavy import Work\ndef run(work: Work) -> Work: ...", False),
        ("import heavy, part", "lazy import heavy\ndef run(): heavy.work()", False),
        ("import part", "lazy import heavy\nroutes_on_demand('heavy', lambda: heavy.a())", False),
        ("import part", "lazy import heavy\nroutes_on_demand('other', lambda: heavy.a())", True),
        ("import part", "lazy import heavy\nroutes_on_demand('heavy', heavy.a)", True),
        ("import other", "lazy import heavy\ndef run(): heavy.work()", False),
    ],
)
def test_a_late_import_is_found(tmp_path: Path, program: str, part: str, is_wrong: bool) -> None:
    (tmp_path / "src").mkdir()
    (tmp_path / "src/program.py").write_text(program)
    (tmp_path / "src/part.py").write_text(part)
    assert len([*late_imports.mistakes(tmp_path, ("program",))]) == is_wrong
