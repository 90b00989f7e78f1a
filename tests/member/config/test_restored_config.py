"""After a restore, a new cluster has the backup's dynamic configuration, except for its own
addresses, state and archive."""

from typing import Any

import pytest

from pgregent.member.config.restored import with_backup
from pgregent.member.config.strict_mode import AFTER_FIRST_STANDBY, NEW_CLUSTER, STRICT


def test_the_backup_wins_except_for_addresses_state_and_a_configured_archive() -> None:
    parameters = {"work_mem": "9MB", "archive_mode": "on", "archive_library": "old", "ssl": "on"}
    backup = {
        "ttl": 40,
        "pause": True,
        "standby_cluster": {"host": "old"},
        "slots": {"cdc": None},
        "postgresql": {"pg_hba": ["old"], "parameters": parameters},
    }
    own = {"work_mem": "1MB", "jit": "off", "archive_command": "new"}
    present = {"ttl": 30, "loop_wait": 5, "postgresql": {"pg_hba": ["new"], "parameters": own}}
    merged = {"work_mem": "9MB", "jit": "off", "archive_mode": "on", "archive_command": "new"}
    assert with_backup(present, backup) == {
        "ttl": 40,
        "loop_wait": 5,
        "slots": {"cdc": None},
        "postgresql": {"pg_hba": ["new"], "parameters": merged},
    }


@pytest.mark.parametrize(
    ("name", "is_taken"),
    [
        ("ssl_ca_file", False),
        ("SSL_Cert_File", False),
        ("krb_server_keyfile", False),
        ("unix_socket_group", False),
        ("portal.tenant", True),
        ("ssl_audit.level", True),
    ],
)
def test_only_a_hosts_parameters_are_left_in_the_backup(name: str, is_taken: bool) -> None:
    restored = with_backup({}, {"postgresql": {"parameters": {name: "old"}}})
    assert (name in restored["postgresql"]["parameters"]) == is_taken


@pytest.mark.parametrize(
    ("present", "backup", "expected"),
    [
        ({}, NEW_CLUSTER, {}),
        (NEW_CLUSTER, {STRICT: False}, NEW_CLUSTER),
        ({}, {STRICT: "on"}, {STRICT: True}),
        (NEW_CLUSTER, {STRICT: True}, {STRICT: True, AFTER_FIRST_STANDBY: False}),
    ],
)
def test_only_a_strict_mode_that_an_operator_has_set_is_restored(
    present: dict[str, Any], backup: dict[str, Any], expected: dict[str, Any]
) -> None:
    assert with_backup(present, backup) == {**expected, "postgresql": {"parameters": {}}}
