"""Saves values as JSON files in the state directory, and reads them back."""

import json
from dataclasses import asdict
from functools import cache
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.failure_log import warn_once


@cache
def _adapter(kind: Any) -> TypeAdapter[Any]:
    return TypeAdapter(kind)


def load[T](path: Path, kind: type[T]) -> T | None:
    """Return the value in the file; None if it is missing or damaged. Fields that only a newer
    release knows are ignored."""
    try:
        found = json.loads(path.read_bytes())
        return _adapter(kind).validate_python(found)
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:
        # The text of a ValueError could show a saved password.
        why = error.strerror if isinstance(error, OSError) else "it is damaged"
        warn_once(f"could not read {path}, continuing without it: {why}")
        return None


def save(path: Path, value: object) -> None:
    """Replace the file durably. Raises Refused."""
    write_file(path, json.dumps(value, default=_to_json) + "\n")


def _to_json(value: Any) -> object:
    if isinstance(value, Path):
        return str(value)
    return asdict(value) if hasattr(value, "__dataclass_fields__") else sorted(value)
