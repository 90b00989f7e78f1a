"""Builds statuses from the fields that matter to a test, which are given as in the JSON."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import MISSING, fields, is_dataclass
from functools import cache
from types import NoneType, UnionType
from typing import Any, get_args, get_origin, get_type_hints

from pgregent.common.messages.json_format import read_answer, write_answer
from pgregent.common.messages.status import ProcessIds, Status
from pgregent.member.api.status import status
from tests.rigs.api.members import node, primary

_HEALTHY = status(node(primary()), ProcessIds)
_types_of = cache(get_type_hints)


def status_with(**changes: Any) -> Status:
    """Return the status of a healthy primary, with these fields replaced."""
    return _healthy_with(json.dumps(write_answer(changes)))


@cache
def _healthy_with(changes: str) -> Status:
    """Tests in simulated time ask for the same status thousands of times."""
    return changed_status(_HEALTHY, **json.loads(changes))


def status_json(**changes: Any) -> dict[str, Any]:
    """Return the same as an agent sends it."""
    return json.loads(json.dumps(write_answer(status_with(**changes))))


def changed_status(before: Status, **changes: Any) -> Status:
    sent = json.dumps(write_answer(before) | write_answer(changes))
    return read_answer(Status, completed(json.loads(sent)))


def completed(document: Mapping[str, Any]) -> dict[str, Any]:
    """Give the missing fields of a status empty values, and add the member's own entry."""
    members = document["members"]
    if all(member["name"] != document["name"] for member in members):
        members = [*members, {"name": document["name"]}]
    return _filled(Status, {**document, "members": members})


def _filled(kind: Any, value: Any) -> Any:
    origin = get_origin(kind)
    arguments = get_args(kind)
    if origin is UnionType:
        return None if value is None and NoneType in arguments else _filled(arguments[0], value)
    if origin in (Sequence, tuple):
        return [_filled(arguments[0], item) for item in value or ()]
    if origin is Mapping:
        return {key: _filled(arguments[1], item) for key, item in (value or {}).items()}
    if not is_dataclass(kind):
        return kind() if value is None and kind is not Any else value
    document = dict(value or {})
    for declared in fields(kind):
        key = declared.metadata.get("key", declared.name)
        if key in document or declared.default is MISSING:
            document[key] = _filled(_types_of(kind)[declared.name], document.get(key))
    return document
