"""Reads the site's navigation from the table in README.md's section "Manual"."""

from collections.abc import Iterator
from itertools import dropwhile
from pathlib import Path

from markdown_it.tree import SyntaxTreeNode

from pgregent.common.manual.markdown import MARKDOWN

HOME = "README.md"
_SECTION = "Manual"


def groups(root: Path) -> dict[str, dict[str, str]]:
    """Return, for the task of each row, the label of each page by its path in the repository."""
    blocks = SyntaxTreeNode(MARKDOWN.parse((root / HOME).read_text(encoding="utf-8"))).children
    section = dropwhile(lambda block: (block.type, _text(block)) != ("heading", _SECTION), blocks)
    table = next((block for block in section if block.type == "table"), None)
    rows = [row for part in table.children[1:] for row in part.children] if table else []
    return {_text(row.children[0]): dict(_pages(row)) for row in rows}


def _pages(row: SyntaxTreeNode) -> Iterator[tuple[str, str]]:
    """A link to a section, or to a file that is no page, gets no entry."""
    for node in row.walk():
        if node.type == "link" and (path := str(node.attrs["href"])).endswith(".md"):
            yield path, _text(node)


def _text(node: SyntaxTreeNode) -> str:
    return "".join(part.content for part in node.walk() if part.type in ("text", "code_inline"))


def mistakes(root: Path) -> Iterator[str]:
    """Yield one line for each page that the navigation lacks."""
    listed = {HOME}.union(*groups(root).values())
    for file in sorted([*root.glob("*.md"), *root.glob("docs/**/*.md")]):
        if (path := file.relative_to(root).as_posix()) not in listed:
            yield f'{path}: add it to the table "{_SECTION}" in {HOME}, the navigation of the site'
