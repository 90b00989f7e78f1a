"""The types with which commands read the register have the keys and values that agents write."""

import dataclasses
from types import UnionType
from typing import Any, get_args, get_origin, get_type_hints, is_typeddict

from pgregent.common.messages.register import RegisterDocument
from pgregent.core.types.register import Register


def written(kind: Any) -> object:
    """Describe the JSON of a stored type. Each key has its type, and whether it is always there."""
    if dataclasses.is_dataclass(kind):
        return {
            field.metadata.get("key", field.name): (
                written(field.type),
                field.default is dataclasses.MISSING,
            )
            for field in dataclasses.fields(kind)
            if field.name != "others"
        }
    if get_origin(kind) is UnionType:
        return written(get_args(kind)[0])  # None is the default, so it is never written.
    return [written(get_args(kind)[0])] if get_origin(kind) is tuple else kind


def read(kind: Any) -> object:
    """Describe the JSON of a document's type in the same way."""
    if is_typeddict(kind):
        hints = get_type_hints(kind)
        return {key: (read(hint), key in kind.__required_keys__) for key, hint in hints.items()}
    return [read(get_args(kind)[0])] if get_origin(kind) is list else kind


def test_the_document_agrees_with_the_register():
    assert read(RegisterDocument) == written(Register)
