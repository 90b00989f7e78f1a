"""After a restore, a new cluster has the backup's dynamic configuration, except for its own
addresses, state and archive."""

from pgregent.config.restored import with_backup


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
