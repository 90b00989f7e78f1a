"""Finds broken links and wrong commands in the manual: `python -m tests.tools.docs.check`.

Every link and its anchor lead somewhere, README.md's table lists every page of the manual, and
every command and option of pgregent that a page shows exists. What README.md tells a new operator
to read stays within a limit of words.
"""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import unquote

import click
from markdown_it.token import Token

from deploy.site import navigation
from pgregent.cli.main import main as pgregent
from pgregent.common.manual.markdown import HTML_ADDRESS, MARKDOWN, anchor_of

ROOT = Path(__file__).parents[3]
MOST_WORDS_BEFORE_PRODUCTION = 6_000
"""For README.md, and the pages and sections that it links to under BEFORE_PRODUCTION."""
BEFORE_PRODUCTION = "before-production"
_PAGES = ("*.md", "docs/**/*.md", "bench/**/README*.md", "tests/**/README*.md")
_USE = re.compile(r"(?<![\w.-])(?<!etc/)pgregent(?= )")
_OPTION = re.compile(r"(?<![\w-])--?[A-Za-z][\w-]*")


@dataclass(slots=True)
class Page:
    """What a page has: anchors with their lines and levels, and links and code with their lines."""

    lines: list[str]
    anchors: dict[str, tuple[int, int]] = field(default_factory=dict[str, tuple[int, int]])
    links: list[tuple[int, str]] = field(default_factory=list[tuple[int, str]])
    code: list[tuple[int, str]] = field(default_factory=list[tuple[int, str]])

    def section(self, anchor: str) -> range:
        """The numbers of a section's lines, with its subsections; for "", those of the page."""
        first, level = self.anchors[anchor] if anchor else (1, 0)
        later = (line for line, other in self.anchors.values() if line > first and other <= level)
        return range(first, next(later, len(self.lines) + 1))


def read(text: str) -> Page:
    """Take a page in Markdown apart."""
    page, line, level = Page(text.split("\n")), 1, 0
    for token in MARKDOWN.parse(text):
        line = token.map[0] + 1 if token.map else line
        if token.type in ("fence", "code_block"):
            page.code += _commands(token.content, line + (token.type == "fence"))
        elif token.type == "html_block":
            page.links += _html_links(token.content, line)
        elif token.type == "inline":
            _read_inline(page, token, line)
            if level:
                page.anchors[anchor_of(token, page.anchors)] = line, level
        level = int(token.tag[1]) if token.type == "heading_open" else 0
    return page


def _commands(code: str, line: int) -> Iterator[tuple[int, str]]:
    """The lines, joined where a backslash continues one."""
    for command in re.findall(r"(?:\\\n|[^\n])*\n", code):
        yield line, command.replace("\\\n", " ").strip()
        line += command.count("\n")


def _html_links(html: str, line: int) -> Iterator[tuple[int, str]]:
    for found in HTML_ADDRESS.finditer(html):
        yield line + html.count("\n", 0, found.start()), found[0]


def _read_inline(page: Page, token: Token, line: int) -> None:
    for part in token.children or ():
        line += part.type == "softbreak"
        if part.type == "code_inline":
            page.code.append((line, part.content))
        elif part.type == "html_inline":
            page.links += _html_links(part.content, line)
        elif target := part.attrGet("href") or part.attrGet("src"):
            page.links.append((line, str(target)))


def mistakes(root: Path) -> Iterator[str]:
    """One line for each mistake in the manual of the repository `root`."""
    files = [file for pattern in _PAGES for file in root.glob(pattern)]
    pages = {file.resolve(): read(file.read_text(encoding="utf-8")) for file in sorted(files)}
    for file, page in pages.items():
        name = file.relative_to(root.resolve())
        for line, target in page.links:
            if why := _broken(file, target, pages):
                yield f"{name}:{line}: the link {target}: {why}"
        for line, text in page.code:
            yield from (f"{name}:{line}: {why}" for why in wrong_uses(text))
    yield from navigation.mistakes(root)
    yield from _too_long((root / "README.md").resolve(), pages)


def _too_long(readme: Path, pages: dict[Path, Page]) -> Iterator[str]:
    """Words are counted as by `wc -w`."""
    if BEFORE_PRODUCTION not in pages[readme].anchors:
        yield f"README.md: there is no section #{BEFORE_PRODUCTION}"
        return
    listing = pages[readme].section(BEFORE_PRODUCTION)
    links = [link for line, link in pages[readme].links if line in listing]
    targets = [_target(readme, link) for link in links if not _broken(readme, link, pages)]
    lines = {
        (file, line)
        for file, anchor in [(readme, ""), *targets]
        if file in pages
        for line in pages[file].section(anchor)
    }
    words = sum(len(pages[file].lines[line - 1].split()) for file, line in lines)
    if words > MOST_WORDS_BEFORE_PRODUCTION:
        yield (
            f"README.md: a new operator has to read {words} words, and the limit is "
            f"{MOST_WORDS_BEFORE_PRODUCTION}"
        )


def _target(file: Path, link: str) -> tuple[Path, str]:
    path, _, anchor = link.partition("#")
    return (file.parent / unquote(path)).resolve() if path else file, anchor


def _is_elsewhere(link: str) -> bool:
    return re.match(r"[a-z]+:", link) is not None


def _broken(file: Path, link: str, pages: dict[Path, Page]) -> str:
    if _is_elsewhere(link):
        return ""
    path, anchor = _target(file, link)
    if not path.exists():
        return "there is no such file"
    if anchor and path in pages and anchor not in pages[path].anchors:
        return "that page has no such heading"
    return ""


def wrong_uses(text: str) -> Iterator[str]:
    """What a line of code shows of pgregent that its parser does not know."""
    for use in _USE.finditer(text):
        begins = re.fullmatch(r"[ $]*(\S*/bin/)?", text[: use.start()]) is not None
        yield from _unknown(_arguments(text, use.end()), begins)


def _unknown(words: list[str], begins: bool) -> Iterator[str]:
    """`begins`: whether pgregent stands first in the line; else it may be an argument of another
    program."""
    command: click.Command = pgregent
    shown = "pgregent"
    while isinstance(command, click.Group) and words and re.fullmatch(r"[a-z][a-z-]*", words[0]):
        inner = command.get_command(click.Context(command), words[0])
        shown = f"{shown} {words.pop(0)}"
        if inner is None:
            if begins or command is not pgregent:
                yield f"`{shown}`: there is no such command"
            return
        command = inner
    if command is not pgregent or begins:
        known = {"-h", "--help"}.union(*((*p.opts, *p.secondary_opts) for p in command.params))
        for option in _OPTION.findall(" ".join(words)):
            if option not in known:
                yield f"`{shown}` has no option {option}"


def _arguments(text: str, start: int) -> list[str]:
    """The words from there to the end of the shell command, without those in quotes."""
    rest = text[start:]
    for quote in "'\"":
        if text[:start].count(quote) % 2:
            rest = rest.partition(quote)[0]
    return re.split("[|;&()#`]", re.sub("'[^']*'|\"[^\"]*\"", "", rest))[0].split()


if __name__ == "__main__":
    found = list(mistakes(ROOT))
    print("\n".join(found) or "the manual's links and commands are right")
    sys.exit(bool(found))
