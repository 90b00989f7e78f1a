"""Reads a page of the manual as GitHub does, and makes its links work outside the repository."""

import posixpath
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from html import escape
from itertools import pairwise

from markdown_it import MarkdownIt
from markdown_it.token import Token

from pgregent.common.manual.references import FILES

MARKDOWN = MarkdownIt("commonmark").enable("table")
HTML_ADDRESS = re.compile(r'(?:(?<=\ssrc=")|(?<=\shref="))[^"]+')
Locate = Callable[[str], str]
"""Returns the address at which a reader finds the file with this path in the repository."""


def parse(page: str, locate: Locate) -> list[Token]:
    """Return the page with this path in the repository, with its anchors and addresses."""
    tokens = MARKDOWN.parse((FILES / page).read_text(encoding="utf-8"))
    anchors: set[str] = set()
    for token, following in pairwise(tokens):
        if token.type == "heading_open":
            anchor = anchor_of(following, anchors)
            token.attrSet("id", anchor)
            anchors.add(anchor)
    for token in tokens:
        _adapt(token, page, locate)
    return tokens


def as_html(tokens: Sequence[Token]) -> str:
    return MARKDOWN.renderer.render(tokens, MARKDOWN.options, {})


def title_of(tokens: Sequence[Token]) -> str | None:
    """Return the text of the first heading."""
    return next((text_of(b) for a, b in pairwise(tokens) if a.type == "heading_open"), None)


def anchor_of(heading: Token, taken: Collection[str]) -> str:
    """Return the anchor that GitHub makes of a heading's text."""
    anchor = re.sub(r"[^\w\- ]", "", text_of(heading).lower()).replace(" ", "-")
    numbered = (f"{anchor}-{i}" for i in range(1, len(taken) + 1))
    return next((one for one in (anchor, *numbered) if one not in taken), anchor)


def text_of(inline: Token) -> str:
    """Return the text of a heading or a cell, without its markup."""
    return "".join(part.content for part in inline.children or ())


def _adapt(token: Token, page: str, locate: Locate) -> None:
    """Change a block's addresses to those for its reader, and its inline style to a class."""
    if style := token.attrs.pop("style", None):
        token.attrSet("class", str(style).removeprefix("text-align:"))
    for part in (token, *(token.children or ())):
        if part.type in ("html_block", "html_inline"):
            part.content = HTML_ADDRESS.sub(
                lambda found: _address(found[0], page, locate) or "", part.content
            )
    if token.children:
        token.children = list(_with_addresses(token.children, page, locate))


def _with_addresses(parts: list[Token], page: str, locate: Locate) -> Iterator[Token]:
    """A link to a file that is only in the source, such as a test, becomes text with its path."""
    unserved = ""
    for part in parts:
        if part.type == "link_close" and unserved:
            note = f" (<code>{escape(unserved)}</code> in pgregent's source)"
            part = Token("html_inline", "", 0, content=note)
            unserved = ""
        elif part.type in ("link_open", "image"):
            key = "src" if part.type == "image" else "href"
            target = str(part.attrs[key])
            if (address := _address(target, page, locate)) is None:
                unserved = _path(target, page)
                continue
            part.attrSet(key, address)
        yield part


def _path(target: str, page: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target.partition("#")[0]))


def _address(target: str, page: str, locate: Locate) -> str | None:
    """Return the address for a link on `page`, or None if its file is not in the package."""
    if re.match(r"#|[a-z]+:", target):
        return target
    path = _path(target, page)
    _, mark, anchor = target.partition("#")
    return f"{locate(path)}{mark}{anchor}" if (FILES / path).is_file() else None
