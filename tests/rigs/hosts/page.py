"""Splits a page of the manual into its code blocks. A comment above each gives its kind:

<!-- file PATH -->          a file to write on every host
<!-- in every shell -->     shell setup for all later commands
<!-- on WHERE -->           commands to run there; see demo.py
<!-- shows -->              the output of the commands above; `…` stands for any lines
<!-- application -->        an application's connection string
<!-- not run: WHY -->       a block that the tests skip
"""

import re
import textwrap
from collections import Counter
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

from markdown_it import MarkdownIt

DOCS = Path(__file__).resolve().parents[3] / "docs"
_HEADING = re.compile(r"(?m)^## (.*)")
_BLOCK = re.compile(r"(?m)^(?P<above>.*)\n(?P<text> {4}.*(?:\n+ {4}.*)*)")
_MARKER = re.compile(r"<!-- (file|in every shell|on|shows|application|not run)(?::? (.+))? -->")
RUN = ("file", "on", "application")
_ANY_LINES = "…"
# What differs from run to run: LSNs, member names, numbers and column widths.
_VARIES = (
    (r"\S+/manual/", "…/manual/"),
    *((r"\b[0-9A-F]+/[0-9A-F]+\b", "LSN"), (r"\b(db|n|postgresql)\d\b", "MEMBER")),
    *((r"\d+", "N"), (r"--+", "-"), (r"\s+", " ")),
)


@dataclass(frozen=True, slots=True)
class Block:
    """An indented block; `section` is its heading or "", `place` its page and first line. `shell`
    is run before it, and `shown` is its expected output ("" if the page shows none)."""

    section: str
    place: str
    kind: str
    where: str
    text: str
    shell: str = ""
    shown: str = ""


def blocks(page: Path) -> list[Block]:
    """Return the page's blocks. Raises ValueError for a block without a comment above it."""
    text, shell = page.read_text(), ""
    found: list[Block] = []
    for match in _BLOCK.finditer(text):
        above = match["above"]
        if above and not above.startswith("<!--"):
            continue  # An indented line directly below text continues that text.
        place = f"{page}, line {len(text[: match.start('text')].splitlines()) + 1}"
        marker = _MARKER.fullmatch(above)
        if marker is None:
            raise ValueError(f"{place}: the block has no comment that gives its kind")
        section = ["", *_HEADING.findall(text, 0, match.start())][-1]
        content = textwrap.dedent(match["text"]) + "\n"
        match marker[1]:
            case "in every shell":
                shell = content
            case "shows":
                if not found or found[-1].kind != "on" or found[-1].shown:
                    raise ValueError(f"{place}: output without commands above it")
                found[-1] = replace(found[-1], shown=content)
            case kind:
                found.append(Block(section, place, kind, marker[2] or "", content, shell))
    return found


def unmarked_blocks(page: Path, *sections: str) -> list[str]:
    """Return the blocks of these sections, for a page whose text says where each is run."""
    text = page.read_text()
    return [
        textwrap.dedent(match["text"]) + "\n"
        for match in _BLOCK.finditer(text)
        if not match["above"] and ["", *_HEADING.findall(text, 0, match.start())][-1] in sections
    ]


@cache
def all_blocks(page: Path) -> list[Block]:
    """Return the page's blocks, also fenced ones and those in lists. Without a comment above it, a
    block's `kind` is ""."""
    text, section = page.read_text(), ""
    lines = ["", *text.split("\n")]
    found: list[Block] = []
    for token in MarkdownIt("commonmark").parse(text):
        line = token.map[0] + 1 if token.map else 0
        if token.type == "heading_open" and token.tag == "h2":
            section = lines[line].removeprefix("## ")
        elif token.type in ("fence", "code_block"):
            marker = _MARKER.fullmatch(lines[line - 1])
            kind, where = marker.groups("") if marker else ("", "")
            found.append(Block(section, f"{page.name}:{line}", kind, where, token.content))
    return found


def recipe(page: str, section: str, phrase: str = "") -> str:
    """Return the section's only block that contains the phrase, for a test that runs it. Pass
    constants, because tests/tools/docs/recipes.py reads the calls."""
    [found] = [b for b in all_blocks(DOCS / page) if b.section == section and phrase in b.text]
    return found.text


def output_differences(shown: str, said: str) -> list[str]:
    """Return the expected lines that are missing from the output and, unless the page omits lines,
    the unexpected ones. Order, member names and numbers are ignored."""
    expected = _lines(shown)
    is_complete = not expected.pop(_ANY_LINES, 0)
    found = _lines(said)
    missing = [f"not said: {line}" for line in (expected - found).elements()]
    return missing + [f"not shown: {line}" for line in (found - expected).elements() if is_complete]


def _lines(text: str) -> Counter[str]:
    for pattern, word in _VARIES:
        text = "\n".join(re.sub(pattern, word, line).strip() for line in text.splitlines())
    return Counter(filter(None, text.splitlines()))
