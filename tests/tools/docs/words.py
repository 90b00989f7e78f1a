"""Finds retired words in messages, comments, tests and the manual:
`python -m tests.tools.docs.words [FILE…]`.

The project uses the terms of PostgreSQL's manual and of Patroni. Names that users' programs read
(JSON keys, events, metrics) never change, so a single word in quotes or backticks is not checked.
"""

import ast
import io
import re
import sys
import tokenize
from collections.abc import Iterable, Iterator
from pathlib import Path

ROOT = Path(__file__).parents[3]
CHECKED = ("*.md", "docs/**/*", "src/pgregent/**/*", "deploy/**/*", "tests/**/*")
SUFFIXES = {".md", ".py", ".js", ".html", ".svg", ".yml", ".yaml", ".service"}
UNCHECKED = (
    "tests/tools/docs/words.py",
    "tests/tools/docs/test_words.py",
    "tests/releases/stored/*.yml",
    "src/pgregent/common/manual/files/**/*",
)
"""These files have to spell out the retired words, or earlier releases have written them. The
manual's files in the package are links."""
STORED_STRINGS = {"leave for good", "relay of "}
"""The simulator's tapes store this fault and this choice by name, so these exact strings stay."""

RETIRED = {
    r"logs? (ends|ended|goes|went|has diverged|is whole|was longer)": "WAL",
    r"(end of (the|its|a)|longest|longer|shorter|equally long|whole) logs?(?! (file|line))": "WAL",
    r"(is|are|was|be|not) whole": "complete, or healthy",
    r"(the|its|a|older|earlier|that|this) rules?(?! (of|for|in|file))": "synchronous standby set",
    r"(?<!certificate )authority": "lease",
    r"writes (are|were|was) out": "write downtime",
    r"look(s|ing|ed)? (where|whether|what|how)": "check",
    r"knock(s|ed|ing)?": "probe",
    r"relay(s|ed)?": "cascading upstream",
    r"fed": "downstream",
    r"decoding slots?": "logical slot",
    r"office": "primary role",
    r"heirs?": "candidate",
    r"(?<!in )succession": "failover",
    r"appoint(s|ed|ment|ments)?": "elect",
    r"patience": "timeout",
    r"namesakes?": "duplicate name",
    r"lets? (nobody|no one) in": "does not accept connections",
    r"in vain": "what failed, and for how long",
    r"amnesia": "DCS data loss",
    r"burn(s|ed|t)?": "skip",
    r"starv(es|ed|ing)|hunger": "needs removed WAL",
    r"signs? of life": "heartbeat",
    r"in good order": "cleanly",
    r"in hand": "in progress",
    r"for good": "permanently",
    r"anew": "again",
    r"mend(s|ed)?": "fix",
    r"remarks?": "warning",
    r"strangers?": "another cluster",
    r"(comes?|came|coming) over": "migrate",
    r"own word": "report",
}
"""A pattern, and what to write instead."""

_PATTERNS = {
    re.compile(rf"(?<![\w./-])(?:{words})(?![\w/-])", re.IGNORECASE): better
    for words, better in RETIRED.items()
}
_ONE_WORD = re.compile(r"""(["'`])[\w.-]+\1""")


def _python_texts(source: str) -> Iterator[tuple[int, str]]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and " " in node.value:
            yield node.lineno, node.value
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT:
            yield token.start[0], token.string


def findings(file: Path) -> Iterator[str]:
    """One line for each retired word in a file."""
    source = file.read_text(encoding="utf-8")
    for line, whole in _python_texts(source) if file.suffix == ".py" else [(1, source)]:
        if whole in STORED_STRINGS:
            continue
        text = _ONE_WORD.sub("…", whole)
        for pattern, better in _PATTERNS.items():
            for found in pattern.finditer(text.replace("\n", " ")):
                at = line + text.count("\n", 0, found.start())
                yield f'{file}:{at}: "{found[0]}" is retired; write: {better}'


def checked_files() -> Iterable[Path]:
    """The files whose text users or new developers read."""
    found = {file for pattern in CHECKED for file in ROOT.glob(pattern)}
    found -= {file for pattern in UNCHECKED for file in ROOT.glob(pattern)}
    return sorted(file for file in found if file.suffix in SUFFIXES)


if __name__ == "__main__":
    lines = [line for f in map(Path, sys.argv[1:] or checked_files()) for line in findings(f)]
    print("\n".join(lines) or "no retired words")
    sys.exit(bool(lines))
