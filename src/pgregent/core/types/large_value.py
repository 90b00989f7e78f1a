"""A dataclass for values with dozens of fields that an idle agent builds many times a second."""

from dataclasses import dataclass, field, replace
from typing import Any, cast, dataclass_transform


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def large_value[T](cls: type[T]) -> type[T]:
    """Like a frozen dataclass, but only the type checker rejects an assignment. A class that is
    frozen at run time sets each field through a call, and is several times as slow to build."""
    return dataclass(slots=True, unsafe_hash=True)(cls)


def updated[T](value: T, **changes: object) -> T:
    """Like `dataclasses.replace`, but without a copy if the fields have these values already."""
    for name, new in changes.items():
        if getattr(value, name) != new:
            return replace(cast(Any, value), **changes)
    return value
