"""The part of a record that findings and remedies show has no secret."""

from pathlib import Path

import pytest

from pgregent.member.config.shown_values import without_options
from pgregent.postgres.conf.plain_files import expand_lines


@pytest.mark.parametrize("first", ["clientcert=verify-full", "map=staff", "ldapserver=a"])
def test_options_from_a_file_are_hidden(first: str, tmp_path: Path) -> None:
    """They become one list with commas. A converted server keeps its secrets in such files."""
    (tmp_path / "options").write_text(f"{first} ldapbasedn=b ldapbindpasswd=hush\n")
    (record,) = expand_lines(["hostssl a,b all all ldap @options"], tmp_path / "pg_hba.conf")
    shown = without_options(record, is_hba=True)
    assert shown.startswith("hostssl a,b all all ldap ")
    assert "hush" in record and "hush" not in shown
