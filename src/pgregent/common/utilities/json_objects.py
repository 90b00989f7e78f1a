"""Parses text that should be a JSON object, but may be damaged or something else."""

import json
from typing import Any, cast


def parse_object(text: str | bytes) -> dict[str, Any] | None:
    """Return the object; None if the text is no complete JSON object."""
    try:
        found: object = json.loads(text)
    except ValueError:
        return None
    return cast(dict[str, Any], found) if isinstance(found, dict) else None
