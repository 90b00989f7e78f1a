"""Tests how a configuration is read that has Patroni's settings for one role."""

import json
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.member.config.load import (
    check_config,
    load,
    parse_dynamic,
    parse_patroni_dynamic,
    parse_stored,
)
from pgregent.member.config.restored import with_backup
from pgregent.member.config.role_keys import explain
from tests.member.config.warnings_helpers import with_key

NAMES = [
    f"{name}_{role}"
    for name in ("pg_hba", "pg_ident", "parameters")
    for role in ("primary", "replica", "standby_leader")
]
KEYS = ("postgresql", "pg_hba_primary")
STORED = {"postgresql": {"pg_hba_primary": ["host all reporter all reject"]}}


@pytest.mark.parametrize("section", ["postgresql", "bootstrap.dcs.postgresql"])
@pytest.mark.parametrize("name", NAMES)
def test_a_file_is_accepted_with_a_warning(section: str, name: str) -> None:
    keys = (*section.split("."), name)
    config, (warning,) = check_config(with_key(f"{section}.{name}", ["a secret"]))
    assert config is not None and config.role_keys == (keys,)
    assert warning.line and explain(keys) in warning.text and "secret" not in warning.text


def test_the_environments_yaml_counts_as_a_file() -> None:
    environ = {"PATRONI_CONFIGURATION": with_key("postgresql.pg_hba_primary", ["a"])}
    assert load(None, environ).config.role_keys == (KEYS,)


@pytest.mark.parametrize("empty", [None, [], {}])
def test_an_empty_key_loses_nothing(empty: Any) -> None:
    config, warnings = check_config(with_key("postgresql.pg_hba_primary", empty))
    assert config is not None and (config.role_keys, warnings) == ((), ())


@pytest.mark.parametrize("parse", [parse_stored, parse_patroni_dynamic])
def test_a_stored_key_is_accepted_with_a_warning(parse: Any) -> None:
    loaded = parse(json.dumps(STORED), "the DCS")
    (warning,) = loaded.warnings
    assert loaded.dcs.role_keys == (KEYS,) and explain(KEYS) in warning
    # A command waits until the agent's configuration equals the stored one.
    assert loaded.dcs != parse('{"postgresql": {}}', "the DCS").dcs


@pytest.mark.parametrize("before", [{}, {"postgresql": {"pg_hba_primary": ["another line"]}}])
def test_a_key_cannot_be_added_or_changed(before: Any) -> None:
    with pytest.raises(Refused) as refused:
        parse_dynamic(json.dumps(STORED), "the change", before)
    assert refused.value.code == "unsupported_key" and explain(KEYS) in str(refused.value)


def test_a_stored_key_does_not_block_other_changes() -> None:
    assert parse_dynamic(json.dumps({**STORED, "ttl": 40}), "the change", STORED).dcs.ttl == 40


def test_a_restore_does_not_add_a_backups_key() -> None:
    assert not parse_dynamic(json.dumps(with_backup({}, STORED)), "the restore").dcs.role_keys
