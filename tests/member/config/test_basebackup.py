"""Tests which options for pg_basebackup the configuration accepts, and the arguments they
become."""

import json
from typing import Any

import pytest
import yaml

from pgregent.member.config.dynamic import document
from pgregent.member.config.load import check_config, parse_dynamic
from tests.member.config.load_helpers import MINIMAL


def options(given: Any, common: Any = None) -> tuple[str, ...] | str:
    """Return the arguments, or the error."""
    content = yaml.safe_load(MINIMAL)
    content["postgresql"]["basebackup"] = given
    content["bootstrap"] = {"dcs": {"postgresql": {"basebackup": common}}}
    config, found = check_config(yaml.safe_dump(content))
    return config.basebackup(config.bootstrap.dcs) if config is not None else found[0].text


def test_a_list_and_a_mapping_say_the_same() -> None:
    expected = ("--max-rate=100M", "--no-manifest")
    assert options([{"max-rate": "100M"}, "no-manifest"]) == expected
    assert options({"max-rate": "100M", "no-manifest": None}) == expected
    assert options(None, ["progress"]) == ("--progress",)
    assert options(["verbose"], ["progress"]) == ("--verbose",)


@pytest.mark.parametrize(
    ("given", "words"),
    [
        (["pgdata"], "allowed are manifest-force-encode"),
        ([{"pgdata": "/etc"}], "with a value checkpoint"),
        ([{"wal-method": "none"}], "with a value"),
        ([{"wal": "none"}], "with a value"),
        ({"format": "tar"}, "with a value"),
        (["no-sync"], "with a value"),
        ([{"waldir": "wal"}], "an absolute path for waldir"),
        (["label"], "with a value"),
        ([{"label": "a\nb"}], "one line"),
        ([{"label": "a", "max-rate": "1M"}], "with a value"),
        ([{"compress": "gzip"}], "server-gzip"),
        ("no-manifest", "a list or a mapping"),
        ([5], "with a value"),
    ],
)
def test_options_that_change_the_clone_are_rejected(given: Any, words: str) -> None:
    assert words in options(given)


def test_the_dcs_has_them_in_patronis_shape() -> None:
    text = json.dumps({"postgresql": {"basebackup": ["verbose", {"max-rate": "100M"}]}})
    stored = document(parse_dynamic(text, "the file").dcs)
    assert json.loads(stored) == json.loads(text)
