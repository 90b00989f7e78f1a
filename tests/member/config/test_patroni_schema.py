"""Tests that pgregent knows each key and variable of the Patroni release that it matches."""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.member.config.load import check_config, parse_dynamic, parse_stored
from pgregent.member.config.patroni_keys import IGNORED_KEYS, UNSUPPORTED_KEYS
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.sections.base import all_keys, section_in
from pgregent.member.config.yaml_document import Keys, dotted
from tests.member.config.load_helpers import MINIMAL
from tests.member.config.warnings_helpers import with_key

PAGE = Path(__file__).parents[3] / "docs" / "from-patroni.md"
TIMEOUTS = ("handshake_timeout", "request_timeout")


@pytest.fixture(scope="module")
def patroni() -> dict[str, Any]:
    command = [sys.executable, Path(__file__).with_name("patroni_schema.py")]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)


def is_known(keys: Keys) -> bool:
    keys = ("etcd3", *keys[1:]) if keys[0] == "etcd" else keys
    ours = all_keys(AgentConfig)
    for around in (keys[:depth] for depth in range(1, len(keys) + 1)):
        is_value = around in ours and section_in(ours[around]) is None
        if is_value or around in UNSUPPORTED_KEYS or dotted(around) in IGNORED_KEYS:
            return True
    return keys in ours


@pytest.mark.slow
def test_the_manual_names_the_installed_release(patroni: dict[str, Any]) -> None:
    assert re.findall(r"The keys of Patroni ([\d.]+) that", PAGE.read_text()) == [
        patroni["version"]
    ]


@pytest.mark.slow
def test_every_key_of_patronis_schema_is_known(patroni: dict[str, Any]) -> None:
    assert ["bootstrap", "dcs", "postgresql", "pg_hosts"] in patroni["keys"]
    assert [dotted(keys) for keys in map(tuple, patroni["keys"]) if not is_known(keys)] == []


@pytest.mark.slow
def test_every_variable_that_patroni_reads_is_known(patroni: dict[str, Any]) -> None:
    assert "PATRONI_RESTAPI_REQUEST_TIMEOUT" in patroni["variables"]
    for name in patroni["variables"]:
        config, findings = check_config(MINIMAL, {name: "7"})
        assert (config, findings) != check_config(MINIMAL), name
        assert not any("unknown variable" in finding.text for finding in findings), name


@pytest.mark.parametrize("key", TIMEOUTS)
def test_a_timeout_is_read_from_the_environment(key: str) -> None:
    config, warnings = check_config(MINIMAL, {f"PATRONI_RESTAPI_{key.upper()}": "7"})
    assert config is not None and (getattr(config.restapi, key), warnings) == (7, ())


@pytest.mark.parametrize("value", [0, "5s", {"a": "b"}])
@pytest.mark.parametrize(
    "key",
    [
        *(f"restapi.{key}" for key in TIMEOUTS),
        "postgresql.pg_hosts",
        "bootstrap.dcs.postgresql.pg_hosts",
    ],
)
def test_a_wrong_value_that_earlier_releases_ignored_is_no_error(key: str, value: Any) -> None:
    config, (warning,) = check_config(with_key(key, value))
    assert config is not None and warning.key == key


def test_wrong_pg_hosts_may_stay_in_the_dcs_but_cannot_be_added() -> None:
    text = json.dumps({"postgresql": {"pg_hosts": "one line"}})
    assert len(parse_stored(text, "the DCS").warnings) == 1
    with pytest.raises(Refused, match="pg_hosts"):
        parse_dynamic(text, "the change", {})
