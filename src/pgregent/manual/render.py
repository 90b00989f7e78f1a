"""Renders a page of the manual as HTML that needs no script, inline style or other host."""

import posixpath
import re
from collections.abc import Collection, Iterator
from html import escape
from itertools import pairwise

from markdown_it import MarkdownIt
from markdown_it.token import Token

from pgregent import __version__
from pgregent.manual.names import STYLE, name_of
from pgregent.manual.references import FILES, ROUTE

MARKDOWN = MarkdownIt("commonmark").enable("table")
_PAGE = """\
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title} · pgregent's manual</title>
<link rel="icon" href="/ui/icon.svg" type="image/svg+xml">
<link rel="stylesheet" href="{route}/{style}">
<nav><a href="{route}/#manual">Manual of pgregent {version}</a> <a href="/ui">This cluster</a></nav>
<main>
{body}</main>
</html>
"""


def render(path: str) -> str:
    """Return the HTML of the page with this path in the repository."""
    tokens = MARKDOWN.parse((FILES / path).read_text(encoding="utf-8"))
    titles: dict[str, str] = {}
    for token, following in pairwise(tokens):
        if token.type == "heading_open":
            anchor = anchor_of(following, titles)
            token.attrSet("id", anchor)
            titles[anchor] = _text(following)
    for token in tokens:
        _adapt(token, path)
    return _PAGE.format(
        title=escape(next(iter(titles.values()), path)),
        route=ROUTE,
        style=STYLE,
        version=__version__,
        body=MARKDOWN.renderer.render(tokens, MARKDOWN.options, {}),
    )


def anchor_of(heading: Token, taken: Collection[str]) -> str:
    """Return the anchor that GitHub makes of a heading's text."""
    anchor = re.sub(r"[^\w\- ]", "", _text(heading).lower()).replace(" ", "-")
    numbered = (f"{anchor}-{i}" for i in range(1, len(taken) + 1))
    return next((one for one in (anchor, *numbered) if one not in taken), anchor)


def _text(heading: Token) -> str:
    return "".join(part.content for part in heading.children or ())


def _adapt(token: Token, page: str) -> None:
    """Change a block's addresses to those at an agent, and its inline style to a class."""
    if style := token.attrs.pop("style", None):
        token.attrSet("class", str(style).removeprefix("text-align:"))
    if token.type == "html_block":
        token.content = re.sub(
            r'(?<= src=")[^"]+', lambda found: _served_at(found[0], page) or "", token.content
        )
    if token.children:
        token.children = list(_with_served_links(token.children, page))


def _with_served_links(parts: list[Token], page: str) -> Iterator[Token]:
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
            if (served := _served_at(target, page)) is None:
                unserved = _path(target, page)
                continue
            part.attrSet(key, served)
        yield part


def _path(target: str, page: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target.partition("#")[0]))


def _served_at(target: str, page: str) -> str | None:
    """Return the address for a link on `page`, or None if its file is not in the package."""
    if re.match(r"#|[a-z]+:", target):
        return target
    path = _path(target, page)
    _, mark, anchor = target.partition("#")
    return f"{ROUTE}/{name_of(path)}{mark}{anchor}" if (FILES / path).is_file() else None
