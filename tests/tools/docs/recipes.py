"""Finds the manual's recipes that no test runs. A recipe is a block of commands that changes
something.

A test takes a block with `recipe(PAGE, SECTION, PHRASE)`, or a marked block of install.md or
operations.md with `demo.run(SECTION, PHRASE)` or `demo.follow(SECTION)`. This module reads those
calls, so it also finds one whose block has gone, without running the test.
"""

import ast
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.rigs.hosts.page import RUN, Block, all_blocks

OTHER_PAGES = {
    "commands.md": "cli/test_examples.py runs its examples, and cli/test_help.py parses the rest",
    "development.md": "its commands run the tests",
    "tutorial.md": "setup/up/test_tutorial.py runs every block, and fails for a new one",
}
_MIGRATION = "migration/ takes these steps with a real Patroni, but without systemd"
NOT_FROM_THE_TEXT = {
    ("compose.md", "docker-compose up"): "compose/ starts the same files under another name",
    ("from-patroni.md", "adopt --check"): _MIGRATION,
    ("from-patroni.md", "pause --wait"): _MIGRATION,
    ("from-patroni.md", "disable --now patroni"): _MIGRATION,
    ("install.md", "make deb"): "rigs/hosts/packages.py runs that target's script",
    ("install.md", "scp -r"): "the tests' hosts have no SSH",
    ("operations.md", "install postgresql-"): "the tests' hosts have no sources for apt",
}
"""The exceptions, by page and phrase, with their reasons."""
_FILE_OR_OUTPUT = re.compile(r'[\w.-]+:\s|\{|\w+ "[^"]*" \{')
_ONLY_READS = re.compile(
    r"SELECT |findmnt |journalctl |systemctl status |\S*pg_waldump |\S+ psql .* -c 'select "
    r"|(kubectl -n db|docker-compose) (logs|describe) "
    r"|(.* exec .*)?pgregent (list|why|doctor|report)\b"
)
_CALL = re.compile(r"\b(recipe|demo\.run|demo\.follow)\(")


def _is_recipe(block: Block) -> bool:
    if block.kind not in ("", "on", "not run") or _FILE_OR_OUTPUT.match(block.text):
        return False
    return not all(map(_ONLY_READS.match, block.text.replace("\\\n", "").splitlines()))


def _calls(source: str) -> Iterator[tuple[int, str, list[str]]]:
    """Yield each call's line, its function, and those of its arguments that are constants."""
    nodes = list(ast.walk(ast.parse(source))) if _CALL.search(source) else []
    names = {ast.unparse(n.targets[0]): n.value for n in nodes if isinstance(n, ast.Assign)}
    for node in nodes:
        if isinstance(node, ast.Call) and (call := _CALL.fullmatch(f"{ast.unparse(node.func)}(")):
            values = (names.get(a.id) if isinstance(a, ast.Name) else a for a in node.args)
            if constants := [str(v.value) for v in values if isinstance(v, ast.Constant)]:
                yield node.lineno, call[1], constants


def _taken(pages: Mapping[str, list[Block]], function: str, arguments: list[str]) -> list[Block]:
    if function == "recipe":
        blocks, arguments = pages.get(arguments[0], []), arguments[1:]
    else:
        marked = (*pages.get("install.md", ()), *pages.get("operations.md", ()))
        blocks = [block for block in marked if block.kind in RUN]
    section, phrase, *_ = *arguments, "", ""
    return [block for block in blocks if block.section == section and phrase in block.text]


def mistakes(
    root: Path, exceptions: Mapping[tuple[str, str], str] = NOT_FROM_THE_TEXT
) -> Iterator[str]:
    files = sorted(root.glob("docs/*.md"))
    pages = {file.name: all_blocks(file) for file in files if file.name not in OTHER_PAGES}
    covered = set[Block]()
    for file in sorted(root.glob("tests/**/*.py")):
        for line, function, arguments in _calls(file.read_text(encoding="utf-8")):
            covered.update(found := _taken(pages, function, arguments))
            if not found or (len(found) > 1 and function != "demo.follow"):
                yield f"{file.relative_to(root)}:{line}: {len(found)} blocks match {arguments}"
    for page, phrase in exceptions:
        covered.update(found := [block for block in pages[page] if phrase in block.text])
        if len(found) != 1:
            yield f"tests/tools/docs/recipes.py: {len(found)} blocks of {page} have {phrase!r}"
    for blocks in pages.values():
        for block in blocks:
            if block not in covered and _is_recipe(block):
                remedy = "run it in tests/rigs/hosts/recipes.py, or delete it"
                yield f"docs/{block.place}: no test runs this recipe: {remedy}"
