"""Helpers that test_warnings.py shares with other tests."""

from typing import Any

import yaml

from tests.member.config.load_helpers import MINIMAL


def with_key(key: str, value: Any) -> str:
    """Return a complete configuration with this key."""
    content = yaml.safe_load(MINIMAL)
    section, parts = content, key.split(".")
    for part in parts[:-1]:
        section = section.setdefault(part, {})
    section[parts[-1]] = value
    return yaml.safe_dump(content, sort_keys=False)
