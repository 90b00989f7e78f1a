"""Tests that a configuration key which pgregent does not know or does not apply causes a warning or
an error."""

import re
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.member.config.load import check_config, parse_patroni_dynamic
from pgregent.member.config.patroni_keys import IGNORED_KEYS
from pgregent.member.config.yaml_document import NO_EFFECT, Finding
from tests.member.config.load_helpers import MINIMAL
from tests.member.config.warnings_helpers import with_key


def keys_in(finding: Finding) -> list[str]:
    """Return the keys that the finding's text quotes."""
    return re.findall(r'["`]([\w.]+)["`]', finding.text)


def found(key: str, value: Any = "x") -> tuple[bool, Finding]:
    config, findings = check_config(with_key(key, value))
    (one,) = findings
    return config is not None, one


@pytest.mark.parametrize("key", IGNORED_KEYS)
def test_an_ignored_key_gets_one_warning(key: str) -> None:
    accepted, warning = found(key)
    assert (accepted, warning.key, warning.text) == (True, key, f"{NO_EFFECT}: {IGNORED_KEYS[key]}")
    assert warning.line


@pytest.mark.parametrize(
    ("key", "suggested"),
    [
        ("ttl", ["bootstrap.dcs.ttl"]),
        ("restapi.metrics", []),
        ("postgresql.bin_dri", ["postgresql.bin_dir"]),
        ("postgresql.work_mem", ["parameters"]),
        ("bootstrap.dcs.pg_hba", ["bootstrap.dcs.postgresql.pg_hba"]),
        ("postgresql.listen_addresses", ["parameters"]),
    ],
)
def test_an_unknown_key_gets_one_warning(key: str, suggested: list[str]) -> None:
    accepted, warning = found(key)
    assert accepted and warning.text.startswith(NO_EFFECT)
    assert (warning.key, keys_in(warning)) == (key, suggested)
    assert "Patroni" not in warning.text, "a later release of Patroni may know the key"


@pytest.mark.parametrize(
    ("key", "suggested"),
    [
        ("pgregent.leese", "lease"),
        ("bootstrap.dcs.synchronus_mode", "synchronous_mode"),
        ("bootstrap.synchronous_mode_strict", "bootstrap.dcs.synchronous_mode_strict"),
        ("bootstrap.dcs.standby_clustr", "standby_cluster"),
        ("restapi.password", "restapi.authentication.password"),
        ("restapi.alowlist", "allowlist"),
        ("tags.nofailoverr", "nofailover"),
    ],
)
def test_a_key_whose_loss_would_be_dangerous_is_refused(key: str, suggested: str) -> None:
    accepted, error = found(key)
    assert not accepted
    assert (error.key, error.code, keys_in(error)) == (key, "unknown_key", [suggested])


def test_a_misplaced_synchronous_mode_says_what_it_costs() -> None:
    accepted, warning = found("postgresql.synchronous_mode", "on")
    assert accepted
    assert keys_in(warning) == ["bootstrap.dcs.synchronous_mode"] and "commits" in warning.text


def test_nothing_is_lost_if_the_right_key_is_given_too() -> None:
    text = MINIMAL + "bootstrap: {synchronous_mode: on, dcs: {synchronous_mode: on}}\n"
    config, (warning,) = check_config(text)
    assert config is not None
    assert warning.key == "bootstrap.synchronous_mode"


def test_a_disabled_unsupported_feature_is_accepted() -> None:
    text = "citus:\nbootstrap: {dcs: {standby_cluster: {}}}\n"
    config, findings = check_config(MINIMAL + text)
    assert (config is not None, findings) == (True, ())


def test_roles_of_the_environment_are_not_created() -> None:
    environ = {"PATRONI_approle_PASSWORD": "s3cret", "PATRONI_approle_OPTIONS": "createdb"}
    config, (warning,) = check_config(MINIMAL, environ)
    assert config is not None
    assert warning.variable == "PATRONI_approle_PASSWORD"
    assert IGNORED_KEYS["bootstrap.users"] in warning.text


def test_patronis_dynamic_configuration_may_have_ignored_keys() -> None:
    """`pgregent adopt` finds it in the DCS, with all that its file had under `bootstrap.dcs`."""
    text = (
        '{"pg_shard": "a", "postgresql": {"create_replica_methods": ["basebackup"],'
        ' "remove_data_directory_on_rewind_failure": true}}'
    )
    found = parse_patroni_dynamic(text, "the DCS").warnings
    assert [line.split(": ")[:3] for line in found] == [
        ["the DCS", "postgresql.create_replica_methods", "no effect"],
        ["the DCS", "pg_shard", "no effect"],
        ["the DCS", "postgresql.remove_data_directory_on_rewind_failure", "no effect"],
    ]
    with pytest.raises(Refused):
        parse_patroni_dynamic('{"postgresql": {"callbacks": {"a": "b"}}}', "the DCS")
