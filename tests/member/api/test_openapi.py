"""Tests that docs/openapi.yaml lists exactly the paths and methods that the agent serves."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import pytest
import yaml

from pgregent.daemon.features import Features
from pgregent.member.api.route_stream import RouteStream
from tests.rigs.api.members import node, primary

FILE = Path(__file__).parents[3] / "docs" / "openapi.yaml"
IMPLIED_METHODS = {"OPTIONS", "HEAD"}
"""The document describes these methods once, for all paths."""


@pytest.fixture(scope="module")
def document() -> Any:
    return yaml.safe_load(FILE.read_text())


def operations(document: Any) -> dict[tuple[str, str], Any]:
    return {
        (verb.upper(), path): operation
        for path, verbs in document["paths"].items()
        for verb, operation in verbs.items()
    }


def test_the_document_lists_the_agents_routes(document: Any) -> None:
    subject = node(primary())
    # No handler is called, so the parts that have no routes of their own need not be real.
    parts = MagicMock(node=subject, gates=RouteStream(subject, lambda: None))
    routes = Features(parts).routes()
    found = {(route.method, route.path.replace(":.*}", "}").rstrip("/") or "/") for route in routes}
    assert {entry for entry in found if entry[0] not in IMPLIED_METHODS} == operations(
        document
    ).keys()


def references(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        yield from (v for k, v in value.items() if k == "$ref")
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from references(item)


def test_all_components_exist_and_are_used(document: Any) -> None:
    named = {
        f"#/components/{kind}/{name}"
        for kind, entries in document["components"].items()
        if kind != "securitySchemes"
        for name in entries
    }
    assert set(references(document)) == named


def test_changing_routes_document_their_security(document: Any) -> None:
    for (verb, path), operation in operations(document).items():
        assert ("security" in operation) == (verb != "GET" or path == "/config"), path
        assert operation["summary"]
        assert verb == "GET" or "403" in operation["responses"], path
