"""Renders a page of the manual as HTML that needs no script, inline style or other host."""

from html import escape

from pgregent import __version__
from pgregent.common.manual.markdown import as_html, parse, title_of
from pgregent.common.manual.names import STYLE, name_of
from pgregent.common.manual.references import ROUTE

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
    tokens = parse(path, lambda other: f"{ROUTE}/{name_of(other)}")
    return _PAGE.format(
        title=escape(title_of(tokens) or path),
        route=ROUTE,
        style=STYLE,
        version=__version__,
        body=as_html(tokens),
    )
