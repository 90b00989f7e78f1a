"""Checks the rules of docs/development.md that ruff and pyright do not know: each package is
described, and a constructor with several values of one type takes keywords."""

import ast
from collections.abc import Iterator
from pathlib import Path

ORDERED_PAIRS = {"Position"}
"""A WAL position is compared and written as the pair (timeline, LSN)."""


def undescribed_packages(source: Path, code_map: str) -> Iterator[str]:
    for file in sorted(source.glob("*/**/__init__.py")):
        package = file.parent.relative_to(source)
        if not ast.get_docstring(ast.parse(file.read_text())):
            yield f"{file}: add a docstring with the package's job and its entry point"
        if f"`{package.name}`" not in code_map and f"`{package}`" not in code_map:
            yield f"docs/development.md: the map lacks the package {package}"


def swappable_fields(file: Path) -> Iterator[str]:
    for node in ast.parse(file.read_text()).body:
        if isinstance(node, ast.ClassDef) and node.name not in ORDERED_PAIRS:
            types = list(_positional_types(node))
            if len(set(types)) < len(types):
                yield f"{file}:{node.lineno}: {node.name} repeats a type, so it needs kw_only=True"


def _positional_types(node: ast.ClassDef) -> Iterator[str]:
    decorators = " ".join(map(ast.unparse, node.decorator_list))
    if "dataclass" not in decorators or "kw_only=True" in decorators:
        return
    for field in node.body:
        if isinstance(field, ast.AnnAssign):
            text = ast.unparse(field)
            if not any(word in text for word in ("ClassVar", "init=False", "kw_only=True")):
                yield ast.unparse(field.annotation).removesuffix(" | None")


def mistakes(root: Path) -> Iterator[str]:
    source = root / "src" / "pgregent"
    page = (root / "docs" / "development.md").read_text()
    code_map = page.partition("## Map of the code")[2].partition("\n## ")[0]
    yield from undescribed_packages(source, code_map)
    for file in sorted(source.rglob("*.py")):
        yield from swappable_fields(file)
