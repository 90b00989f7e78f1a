"""Tests how the dynamic configuration is converted to and from its JSON document in the DCS."""

import json

import pytest

from pgregent.core.errors import Refused
from pgregent.member.config.dynamic import document
from pgregent.member.config.load import check_config, load, parse_dynamic
from tests.member.config.lab_report_helpers import REPORT
from tests.member.config.load_helpers import MINIMAL

WHERE = "the DCS key /service/demo/config"


def test_the_document_has_patronis_shape_and_no_defaults() -> None:
    dcs = load(REPORT / "postgres0.yml", {}).config.bootstrap.dcs
    assert json.loads(document(dcs)) == {
        "ttl": 30,
        "loop_wait": 10,
        "retry_timeout": 10,
        "maximum_lag_on_failover": 10485760,
        "synchronous_mode": True,
        "primary_start_timeout": 300,
        "postgresql": {
            "use_pg_rewind": True,
            "use_slots": True,
            "parameters": {
                "wal_level": "replica",
                "wal_keep_size": "128MB",
                "max_wal_senders": 10,
                "max_replication_slots": 10,
                "archive_mode": "always",
                "archive_timeout": "1800s",
                "archive_command": "mkdir -p /tmp/wal_archive && test ! -f /tmp/wal_archive/%f && "
                "cp %p /tmp/wal_archive/%f",
            },
        },
    }


@pytest.mark.parametrize(
    "text",
    [
        "{}",
        "synchronous_mode: quorum",
        "{synchronous_mode: off, ttl: 0x10}",
        "{primary_start_timeout: 1.5, postgresql: {pg_hba: [host all all 0.0.0.0/0 md5]}}",
        "{postgresql: {parameters: {a: '007', b: '8', c: true, d: 1.5, e: '²'}}}",
    ],
)
def test_what_is_stored_is_read_back(text: str) -> None:
    inner = text if text.startswith("{") else f"{{{text}}}"
    config, found = check_config(MINIMAL + f"bootstrap: {{dcs: {inner}}}\n")
    assert config is not None, found
    dcs = config.bootstrap.dcs
    assert parse_dynamic(document(dcs), WHERE).dcs == dcs


def test_no_dynamic_configuration_is_an_empty_document() -> None:
    config, _ = check_config(MINIMAL)
    assert config is not None
    assert document(config.bootstrap.dcs) == "{}"


def test_errors_match_those_of_a_file() -> None:
    text = '{"ttl": "fast", "standby_cluster": {"port": 0}, "synchronus_mode": "on", '
    text += '"postgresql": {"x": 1}}'
    with pytest.raises(Refused) as refused:
        parse_dynamic(text, WHERE)
    lines = str(refused.value).splitlines()
    assert lines[0] == f"4 errors in {WHERE}"
    assert refused.value.code == "invalid_value"
    texts = dict(line.removeprefix(f"{WHERE}: ").split(": ", 1) for line in lines[1:])
    assert texts.keys() == {"ttl", "standby_cluster.port", "synchronus_mode", "postgresql.x"}
    assert '"fast"' in texts["ttl"] and "65535" in texts["standby_cluster.port"]
    assert '"synchronous_mode"' in texts["synchronus_mode"]


HALF_A_CHARACTER = r'{"postgresql": {"parameters": {"search_path": "\ud800"}}}'


@pytest.mark.parametrize("text", ["", "{", "[]", "5", "null", "[" * 100_000, HALF_A_CHARACTER])
def test_invalid_json_is_rejected(text: str) -> None:
    with pytest.raises(Refused, match="the DCS key"):
        parse_dynamic(text, WHERE)


def test_warnings_are_those_of_the_file() -> None:
    text = '{"postgresql": {"parameters": {"wal_keep_segments": 2}, "pg_hba": ["local a a md5"]}}'
    loaded = parse_dynamic(text, WHERE)
    assert loaded.dcs.postgresql.parameters == {"wal_keep_size": "32MB"}
    assert [w.split(": ")[1] for w in loaded.warnings] == [
        "postgresql.parameters.wal_keep_segments",
        "postgresql.pg_hba.0",
    ]


@pytest.mark.parametrize(
    ("dynamic", "expected"),
    [
        ("{}", (30, 0)),
        ("{primary_stop_timeout: 0, postgresql: {pg_ctl_timeout: 7}}", (7, 0)),
        ("{primary_stop_timeout: 5, postgresql: {pg_ctl_timeout: 7}}", (7, 5)),
        ("{master_stop_timeout: 5}", (30, 5)),
    ],
)
def test_primary_stop_timeout_bounds_a_clean_stop(dynamic: str, expected: tuple[int, int]) -> None:
    config, found = check_config(MINIMAL + f"bootstrap: {{dcs: {dynamic}}}\n")
    assert config is not None, found
    dcs = config.bootstrap.dcs
    assert (config.stop_timeout(dcs), dcs.primary_stop_timeout) == expected


def test_string_contents_do_not_count_towards_limits() -> None:
    parameters = {f"a.b{n}": '[{,"\\' * 200 for n in range(200)}
    loaded = parse_dynamic(json.dumps({"postgresql": {"parameters": parameters}}), WHERE)
    assert loaded.dcs.postgresql.parameters == parameters
