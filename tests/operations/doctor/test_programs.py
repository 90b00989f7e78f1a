"""Tests which programs `pgregent doctor` finds in the text of a shell command.

It must not require a program that the command may never run.
"""

import pytest

from pgregent.postgres.formats.shell_commands import programs_in


@pytest.mark.parametrize(
    ("command", "programs"),
    [
        ("pgbackrest --stanza=main archive-push %p", ["pgbackrest"]),
        ("test ! -f /a/%f && gzip <%p 2>&1|/opt/put %f", ["test", "gzip", "/opt/put"]),
        ("put --password 'a; secret' \"b && secret\" %p", ["put"]),
        ("put --password='a; secret ;b' %p", ["put"]),
        ("put --password=a\\;secret %p", ["put"]),
        ("PATH=/opt/bin put %p; other", []),
        (". /etc/backup.env && put %p", []),
        ("cd /opt && ./put %p", []),
        ("if true; then put %p; fi", []),
        ("$HOME/put %p # later; other", []),
        ("put 'unfinished", ["put"]),
        (":", []),
    ],
)
def test_programs_in_a_command(command: str, programs: list[str]) -> None:
    assert list(programs_in(command)) == programs
