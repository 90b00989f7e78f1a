"""Writes the results in docs/proof: JSON with one measurement on each line."""

import json
from pathlib import Path
from typing import Any


def save(results: dict[str, Any], path: Path) -> None:
    """Replace the file. An interruption leaves the earlier one."""
    new = path.with_name(f"{path.name}.new")
    new.write_text(_text(results) + "\n")
    new.replace(path)


def _text(value: Any) -> str:
    match value:
        case dict():
            lines = (f"{json.dumps(key)}: {_text(each)}" for key, each in value.items())
            return "{\n" + ",\n".join(lines) + "\n}"
        case [dict(), *_]:
            return "[\n" + ",\n".join(json.dumps(each) for each in value) + "\n]"
        case _:
            return json.dumps(value)
