"""Keeps options away from the agents up to 0.4.0, which ignore the fields that they do not know."""

import re
from collections.abc import Callable
from dataclasses import MISSING, fields, is_dataclass, replace
from typing import Any, TypeVar, cast

from pgregent.core.errors import Refused
from pgregent.messages.json_format import default_of
from pgregent.messages.request import OldOption
from pgregent.messages.status import Status

T = TypeVar("T")


def without_ignored_options(request: T, fetch_status: Callable[[], Status]) -> T:
    """Return the request without the dispensable options that the agent would ignore. Raises
    Refused if the agent would ignore another option. `fetch_status` returns that agent's status,
    and is called only if the request has an option that some release ignores."""
    changes: dict[str, object] = {}
    for declared in fields(cast(Any, request)):
        value: object = getattr(request, declared.name)
        default = default_of(declared)
        old: OldOption | None = declared.metadata.get(OldOption)
        if value == default:
            continue
        if default is MISSING or _is_heeded(old, fetch_status):
            if is_dataclass(value):
                changes[declared.name] = without_ignored_options(value, fetch_status)
        elif old is not None and old.is_dispensable:
            changes[declared.name] = default
        else:
            raise Refused(
                f"{fetch_status()['name']}: its agent is of an older release, which would ignore "
                f'the option "{declared.name}"; first upgrade pgregent there',
                "old_release",
            )
    return replace(cast(Any, request), **changes)


def _is_heeded(old: OldOption | None, fetch_status: Callable[[], Status]) -> bool:
    """Whether the agent will either use the option, or refuse the request."""
    if old is not None and not old.since:
        return True
    status = fetch_status()
    release = tuple(int(number) for number in re.findall(r"\d+", status.get("version", "")))
    return bool(status.get("refuses_unknown_fields")) or (old is not None and release >= old.since)
