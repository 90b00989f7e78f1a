"""Checks that docs/messages.md explains each code of the core's states and refusals once."""

import ast
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[3]
FOLDERS = (ROOT / "src/pgregent/core", ROOT / "src/pgregent/member/health")


def codes_in(file: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(file.read_text())):
        match node:
            case ast.Call(ast.Name("Reason") | ast.Attribute(attr="explain"), [code, _]):
                parts = (code.body, code.orelse) if isinstance(code, ast.IfExp) else (code,)
                yield from (str(part.value) for part in parts if isinstance(part, ast.Constant))


def mistakes() -> Iterator[str]:
    lines = (ROOT / "docs" / "messages.md").read_text().splitlines()
    cells = (line.split("|")[1] for line in lines if line.startswith("| `"))
    explained = Counter(code for cell in cells for code in re.findall(r"`([a-z_]+)`", cell))
    files = (file for folder in FOLDERS for file in folder.rglob("*.py"))
    codes = Counter({code for file in files for code in codes_in(file)})
    yield from (f"docs/messages.md: `{code}` is missing" for code in codes - explained)
    for code in explained - codes:
        yield f"docs/messages.md: `{code}` is listed twice, or the source has no such code"
