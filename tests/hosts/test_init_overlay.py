"""Tests how the operator's own keys are merged into a file that `pgregent init` generates."""

import pytest
import yaml

from pgregent.hosts.yaml_overlay import overlay


@pytest.mark.parametrize("own", [["basebackup"], []])
def test_a_list_replaces_one_that_an_option_has_added(own: list[str]) -> None:
    added = overlay("postgresql:\n  port: 1\n", {"postgresql": {"methods": ["pgbackrest"]}})
    text = overlay(added, {"postgresql": {"methods": own}})
    assert yaml.safe_load(text) == {"postgresql": {"port": 1, "methods": own}}
