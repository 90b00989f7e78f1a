"""Tests that the check for retired words finds them in prose, and ignores stored names."""

from pathlib import Path

import pytest

from tests.tools.docs.words import findings


@pytest.mark.parametrize(
    ("name", "text", "line"),
    [
        ("page.md", "# Title\n\nSee where its log\nends.\n", 3),
        ("message.py", 'name = 1\nwhy = f"waiting for {name}, in vain"\n', 2),
        ("comment.py", "name = 1  # Its authority is over.\n", 1),
        ("fault.py", 'why = "members leave for good"\n', 1),
        ("page.js", "const text = `Writes were out for ${ms}`;\n", 1),
    ],
)
def test_a_retired_word_is_reported(tmp_path: Path, name: str, text: str, line: int) -> None:
    (tmp_path / name).write_text(text)
    (finding,) = findings(tmp_path / name)
    assert finding.startswith(f"{tmp_path / name}:{line}: ") and "is retired; write: " in finding


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("page.md", "The key `relayed`, a certificate authority, and the end of the log file.\n"),
        ("fault.py", 'name = "leave for good"\n'),
        ("code.py", 'relayed = record["relayed"]\n'),
    ],
)
def test_stored_names_and_ordinary_uses_pass(tmp_path: Path, name: str, text: str) -> None:
    (tmp_path / name).write_text(text)
    assert list(findings(tmp_path / name)) == []
