"""What archives a server's WAL follows from three settings."""

import pytest

from pgregent.operations.backups.decisions.archiver import archiver, digest


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"archive_mode": "on", "archive_command": "cp"}, "cp"),
        ({"archive_mode": True, "archive_command": "cp", "archive_library": ""}, "cp"),
        ({"archive_mode": "always", "archive_command": "cp", "archive_library": "lib"}, "lib"),
        ({"archive_mode": "on", "archive_command": None}, ""),
        ({"archive_mode": "OFF", "archive_command": "cp"}, ""),
        ({"archive_mode": False, "archive_command": "cp"}, ""),
        ({"archive_command": "cp"}, ""),
    ],
)
def test_the_archiver_is_what_postgresql_would_use(
    settings: dict[str, object], expected: str
) -> None:
    assert archiver(settings) == expected


def test_a_commands_secret_does_not_leave_the_agent() -> None:
    assert "secret" not in digest("KEY=secret wal-g wal-push %p")
    assert digest("") == "", "no command stands for an unknown one"
    assert digest("cp  %p /archive") == digest("cp %p /archive")
