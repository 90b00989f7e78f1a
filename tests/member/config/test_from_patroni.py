"""Tests that docs/from-patroni.md lists the keys of Patroni that pgregent rejects, ignores or
treats differently."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.member.config.load import check_config
from pgregent.member.config.patroni_keys import IGNORED_KEYS, UNSUPPORTED_KEYS
from pgregent.member.config.yaml_document import NO_EFFECT, dotted
from tests.member.config.load_helpers import MINIMAL
from tests.tools.docs.config_tables import rows

PAGE = Path(__file__).parents[3] / "docs" / "from-patroni.md"
ROLES = ("superuser", "replication", "rewind")
REFUSED = sorted(map(dotted, UNSUPPORTED_KEYS))


def named(heading: str, column: int = 0) -> list[str]:
    """The keys in that column of the table below that heading."""
    _, _, section = PAGE.read_text().partition(f"## {heading}\n")
    lines = re.findall(r"^\| (.+) \|$", section.partition("\n## ")[0], re.MULTILINE)
    cells = [line.split(" | ")[column] for line in lines]
    keys = [key for cell in cells for key in re.findall("`([^`]+)`", cell)]
    return [one for key in keys for one in dict.fromkeys(key.replace("ROLE", r) for r in ROLES)]


def test_all_refused_keys_are_named_once() -> None:
    assert sorted(named("Keys that are refused", 1)) == REFUSED


def test_all_ignored_keys_are_named_once() -> None:
    assert sorted(named("Keys without effect", 1)) == sorted(IGNORED_KEYS)


def test_the_keys_that_differ_are_accepted_and_have_an_effect() -> None:
    found = named("Keys that differ")
    assert found
    assert sorted(found) == sorted({*found})
    assert {*found} <= {row.key for row in rows() if not row.meaning.startswith(NO_EFFECT)}


@pytest.mark.parametrize("key", REFUSED)
def test_what_is_refused_is_refused_by_its_name(key: str) -> None:
    content = yaml.safe_load(MINIMAL)
    content["bootstrap"] = {"x": {"command": "/a/script"}}
    section, parts = content, key.split(".")
    for part in parts[:-1]:
        section = section.setdefault(part, {})
    section[parts[-1]] = "x"
    if parts[0] == "etcd3":
        del content["local"]
        section["host"] = "etcd1"
    assert key in {found.key for found in errors(content)}


def errors(content: dict[str, Any]) -> list[Any]:
    config, found = check_config(yaml.safe_dump(content))
    return [] if config is not None else list(found)
