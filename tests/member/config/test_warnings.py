"""Tests the warnings that explain why an accepted configuration key has no effect."""

from typing import Any

import pytest

from pgregent.member.agent.settings import build_settings
from pgregent.member.config.load import check_config, parse_dynamic
from tests.member.config.load_helpers import MINIMAL
from tests.member.config.warnings_helpers import with_key

NO_EFFECT: list[tuple[str, Any, Any]] = [
    ("thread_pool_size", 8, 4),
    ("thread_stack_size", "512kB", "1 kB"),
    ("restapi.request_queue_size", 0, 4097),
    ("restapi.thread_pool_size", 5, "many"),
    ("postgresql.use_unix_socket_repl", True, "often"),
    ("watchdog.safety_margin", 5, -2),
    ("log.deduplicate_heartbeat_logs", True, "often"),
    ("bootstrap.dcs.maximum_lag_on_syncnode", -1, -2),
    ("bootstrap.dcs.max_timelines_history", 0, "all"),
    ("bootstrap.dcs.primary_race_backoff", 2, -1),
    ("bootstrap.dcs.check_timeline", True, "maybe"),
    ("bootstrap.dcs.failsafe_mode", True, "maybe"),
    ("bootstrap.dcs.warmup.autovacuum", False, "maybe"),
]


@pytest.mark.parametrize(("mode", "priority"), [("on", 10), ("quorum", 1)])
def test_quorum_mode_ignores_sync_priority(mode: str, priority: int) -> None:
    more = f"tags: {{sync_priority: 10}}\nbootstrap: {{dcs: {{synchronous_mode: {mode}}}}}\n"
    config, findings = check_config(MINIMAL + more)
    assert config is not None
    assert build_settings(config, config.bootstrap.dcs).sync_priority == priority
    assert [warning.key for warning in findings] == ["tags.sync_priority"] * (mode == "quorum")


@pytest.mark.parametrize(
    ("own", "dcs", "warned"),
    [
        ("suspect_after: 3", "", ["pgregent.suspect_after"]),
        ("lease: 30", "", ["pgregent.lease"]),
        ("suspect_after: 25, lease: 30", "", []),
        ("suspect_after: 25, lease: 30", "ttl: 60", ["pgregent.suspect_after"]),
        ("lease: 30, short_lease: false", "", []),
        ("suspect_after: 3", "synchronous_mode: on", []),
        ("suspect_after: 3", "primary_silence_timeout: 2", []),
    ],
)
def test_a_key_that_shortens_the_asynchronous_tolerance(
    own: str, dcs: str, warned: list[str]
) -> None:
    more = f"pgregent: {{{own}}}\nbootstrap: {{dcs: {{{dcs}}}}}\n"
    config, findings = check_config(MINIMAL + more)
    assert config is not None
    assert [warning.key for warning in findings] == warned


@pytest.mark.parametrize(("key", "value", "wrong"), NO_EFFECT)
def test_keys_without_effect_are_validated_and_warned_about(
    key: str, value: Any, wrong: Any
) -> None:
    config, findings = check_config(with_key(key, value))
    assert config is not None, findings
    (warning,) = findings
    assert (warning.key, warning.line > 0) == (key, True)
    assert warning.text.startswith("no effect: ")
    config, findings = check_config(with_key(key, wrong))
    assert config is None
    assert [found.key for found in findings] == [key]


@pytest.mark.parametrize(
    ("tags", "warnings"),
    [
        ({"nofailover": False, "failover_priority": 0}, ["tags.failover_priority"]),
        ({"nosync": False, "sync_priority": 0}, ["tags.sync_priority"]),
        ({"nofailover": True, "failover_priority": 0}, []),
    ],
)
def test_a_flag_that_contradicts_a_priority_wins(tags: dict[str, Any], warnings: list[str]) -> None:
    config, findings = check_config(with_key("tags", tags))
    assert config is not None
    assert [warning.key for warning in findings] == warnings


def test_the_dynamic_configuration_gets_the_same_warnings() -> None:
    loaded = parse_dynamic('{"failsafe_mode": true, "check_timeline": true}', "the DCS")
    assert [warning.split(": ")[:2] for warning in loaded.warnings] == [
        ["the DCS", "check_timeline"],
        ["the DCS", "failsafe_mode"],
    ]


def test_unset_keys_get_no_warning() -> None:
    assert check_config(MINIMAL)[1] == ()
