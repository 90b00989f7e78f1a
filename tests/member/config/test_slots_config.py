"""Tests how the configuration keys `slots` and `ignore_slots` are read and stored."""

import json
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.member.config.dynamic import document
from pgregent.member.config.load import parse_dynamic
from pgregent.member.config.sections.slots import ANY, ignored_names, physical_slots


def test_they_go_through_the_dcs_as_they_are() -> None:
    text = """{"permanent_slots": {"barman": {"type": "physical"}, "other": {}},
        "ignore_slots": [{"name": "theirs", "type": "physical"}]}"""
    dcs = parse_dynamic(text, "the DCS").dcs
    assert list(dcs.slots) == ["barman", "other"]
    assert parse_dynamic(document(dcs), "the DCS").dcs == dcs


def test_with_a_database_and_a_plugin_it_is_logical() -> None:
    text = """{"slots": {"cdc": {"database": "shop", "plugin": "pgoutput"}, "barman": null}}"""
    dcs = parse_dynamic(text, "the DCS").dcs
    assert dcs.slots["cdc"] == {"type": "logical", "database": "shop", "plugin": "pgoutput"}
    assert physical_slots(dcs.slots) == {"barman"}


def test_an_empty_value_is_a_physical_slot() -> None:
    dcs = parse_dynamic('{"slots": {"a": null, "b": 0, "c": false}}', "the DCS").dcs
    assert physical_slots(dcs.slots) == {"a", "b", "c"}


@pytest.mark.parametrize(
    ("upstream", "expected"), [({}, "on_primary"), ({"host": "other-site"}, "on_standby")]
)
def test_cluster_type_limits_a_physical_slot(upstream: dict[str, str], expected: str) -> None:
    slots = {
        "on_primary": {"type": "physical", "cluster_type": "primary"},
        "on_standby": {"cluster_type": "standby"},
        "on_both": None,
        "cdc": {"database": "shop", "plugin": "pgoutput", "cluster_type": "standby"},
    }
    dcs = parse_dynamic(json.dumps({"slots": slots, "standby_cluster": upstream}), "the DCS").dcs
    assert set(dcs.applicable_slots) == {expected, "on_both", "cdc"}
    assert parse_dynamic(document(dcs), "the DCS").dcs == dcs


def test_null_makes_a_slot_in_a_new_section_and_removes_it_from_an_existing_one() -> None:
    patch = {"slots": {"a": None}}
    assert merge_patch({}, patch) == patch
    assert merge_patch({"slots": {"a": None, "b": 0}}, patch) == {"slots": {"b": 0}}
    assert merge_patch({"slots": {}}, patch) == {"slots": {}}


@pytest.mark.parametrize(
    ("ignored", "names"),
    [
        ([], set()),
        ([{"name": "a"}, {"name": "b", "type": "physical"}], {"a", "b"}),
        ([{"type": "physical"}], {ANY}),
        ([{"type": "logical"}, {"name": "a", "plugin": "p"}, {"database": "d"}], set()),
    ],
)
def test_which_physical_slots_are_ignored(ignored: list[dict[str, str]], names: set[str]) -> None:
    assert ignored_names(ignored) == names


@pytest.mark.parametrize(
    ("content", "words"),
    [
        ('{"slots": []}', "expected slots, as in"),
        ('{"slots": {"A": {}}}', "a name has 1 to 63 of a-z"),
        ('{"slots": {"a": {"type": "logical"}}}', "a: found .*, expected slots, as in"),
        ('{"slots": {"a": {"type": "physical", "plugin": "p"}}}', "a: found .*, expected slots"),
        ('{"slots": {"a": {"database": "d", "plugin": ""}}}', "a: found .*, expected slots"),
        (
            '{"slots": {"a": {"cluster_type": "replica"}}}',
            "expected cluster_type primary or standby",
        ),
        ('{"slots": {"a": 5}}', "a: found 5, expected slots, as in"),
        ('{"ignore_slots": {"name": "a"}}', "expected a list of slots' properties"),
        ('{"ignore_slots": [{"nam": "a"}]}', "properties are name, type, database, plugin"),
        ('{"ignore_slots": [{}]}', "properties are name, type, database, plugin"),
        ('{"ignore_slots": [{"type": "other"}]}', "properties are name, type, database, plugin"),
    ],
)
def test_errors(content: Any, words: str) -> None:
    with pytest.raises(Refused, match=words):
        parse_dynamic(content, "the DCS")
