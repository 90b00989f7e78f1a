"""An archive_command that hides its failures is recognized. These tests need no server."""

import pytest

from pgregent.operations.doctor.archive_command import discards_wal

PUSH = "pgbackrest archive-push %p"


@pytest.mark.parametrize(
    "command",
    [
        "/bin/true",
        "cd . # for now",
        f"exit 0; {PUSH}",
        f"{PUSH} || true",
        f"{PUSH} >/dev/null 2>&1 || :;",
        f'sh -c "{PUSH} || true"',
        "cp %p /archive/%f; exit 0",
    ],
)
def test_these_succeed_without_archiving(command: str) -> None:
    assert discards_wal(command)


@pytest.mark.parametrize(
    "command",
    [PUSH, "", f"{PUSH} || exit 1; exit 0", f"{PUSH} || exit 1; notify || true", f"true && {PUSH}"],
)
def test_these_report_their_failures(command: str) -> None:
    assert not discards_wal(command)
