"""Tests how the operator's own keys are merged into a file that `pgregent init` generates."""

import pytest
import yaml

from pgregent.member.config.yaml_edit import overlay


@pytest.mark.parametrize("own", [["basebackup"], []])
def test_a_list_replaces_one_that_an_option_has_added(own: list[str]) -> None:
    added = overlay("postgresql:\n  port: 1\n", {"postgresql": {"methods": ["pgbackrest"]}})
    text = overlay(added, {"postgresql": {"methods": own}})
    assert yaml.safe_load(text) == {"postgresql": {"port": 1, "methods": own}}


def test_an_edited_file_keeps_its_indentation_comments_and_other_keys() -> None:
    text = "postgresql:\n    # Ours.\n    parameters: {jit: 1}\n    port: 1  # Not 5432.\n"
    changed = overlay(text, {"postgresql": {"parameters": {"ssl": True}, "port": 1}})
    assert changed == text.replace(" {jit: 1}", "\n      jit: 1\n      ssl: true")
