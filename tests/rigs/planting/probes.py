"""Adds a probe before each statement of a file's functions, to learn which tests reach it.

A probe sets one byte of a file that all processes have mapped. coverage.py does not do here: it
saves its data when a process exits, but tests kill agents, and one agent serves many tests.
"""

import ast
from pathlib import Path

from tests.rigs.planting.bugs import FUNCTIONS

_HEADER = """
import builtins as _builtins, mmap as _mmap
if not hasattr(_builtins, "_reached"):
    with open({path!r}, "r+b") as _file:
        _builtins._reached = _mmap.mmap(_file.fileno(), 0)
"""


def with_probes(file: str, source: bytes, shared: Path, places: list[str]) -> bytes:
    """Return the source with probes, and append their `FILE:LINE` to `places`. The probe of
    `places[n]` sets byte n of `shared`."""
    module = ast.parse(source)
    functions = [node for node in ast.walk(module) if isinstance(node, FUNCTIONS)]
    for node in dict.fromkeys(node for function in functions for node in ast.walk(function)):
        for field in ("body", "orelse", "finalbody"):
            block = getattr(node, field, None)
            if isinstance(block, list) and not isinstance(node, ast.ClassDef):
                block[:] = _probed(block, file, places)
    first = next((n for n, one in enumerate(module.body) if not _must_be_first(one)), None)
    if first is not None:
        module.body[first:first] = ast.parse(_HEADER.format(path=str(shared))).body
    return ast.unparse(module).encode()


def _probed(block: list[ast.stmt], file: str, places: list[str]) -> list[ast.stmt]:
    probed: list[ast.stmt] = []
    for statement in block:
        if not _must_be_first(statement):
            probed += ast.parse(f"_reached[{len(places)}] = 1").body
            places.append(f"{file}:{statement.lineno}")
        probed.append(statement)
    return probed


def _must_be_first(statement: ast.stmt) -> bool:
    match statement:
        case ast.Expr(ast.Constant(str())) | ast.ImportFrom("__future__"):
            return True
    return False
