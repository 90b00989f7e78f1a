"""Builds HTML and SVG as a tree, so that every text is escaped."""

from collections.abc import Mapping
from xml.etree import ElementTree

Element = ElementTree.Element
Child = Element | str | None
_POLICY = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'"


def make(tag: str, attributes: Mapping[str, str], *children: Child) -> Element:
    """Return an element with these children, omitting those that are None."""
    element = Element(tag, dict(attributes))
    for child in children:
        if isinstance(child, str):
            if len(element):
                element[-1].tail = (element[-1].tail or "") + child
            else:
                element.text = (element.text or "") + child
        elif child is not None:
            element.append(child)
    return element


def document(title: str, style: str, *body: Child) -> str:
    """Return a self-contained page, which loads no other resources."""
    head = make(
        "head",
        {},
        make("meta", {"charset": "utf-8"}),
        make("meta", {"http-equiv": "Content-Security-Policy", "content": _POLICY}),
        make("meta", {"name": "viewport", "content": "width=device-width, initial-scale=1"}),
        make("meta", {"name": "color-scheme", "content": "light dark"}),
        make("title", {}, title),
        make("style", {}, style),
    )
    page = make("html", {"lang": "en"}, head, make("body", {}, *body))
    return f"<!doctype html>\n{ElementTree.tostring(page, encoding='unicode', method='html')}\n"
