"""A change of one key keeps the rest of an operator's file."""

import pytest
import yaml

from pgregent.core.errors import Refused
from pgregent.member.config.yaml_edit import with_key

FILE = """\
name: n1  # This host.
postgresql:
    parameters:
        work_mem: 8MB
        # For the reports.
        jit: off
    pg_hba:
    # For backups.
    - local all postgres peer
    - "# include the dynamic pg_hba"
    # The shop.
    - host all all 192.0.2.0/24 md5

# No tags yet.
tags: {}
"""
PARAMETERS = ("postgresql", "parameters")


def test_only_the_keys_own_line_changes() -> None:
    line = "        work_mem: 8MB\n"
    assert with_key(FILE, (*PARAMETERS, "work_mem"), None) == FILE.replace(line, "")
    assert with_key(FILE, (*PARAMETERS, "work_mem"), "1MB") == FILE.replace("8MB", "1MB")
    added = FILE.replace("jit: off\n", "jit: off\n        shop.pin: '0123'\n")
    assert with_key(FILE, (*PARAMETERS, "shop.pin"), "0123") == added


def test_the_items_that_stay_in_a_list_keep_their_comments() -> None:
    lines = yaml.safe_load(FILE)["postgresql"]["pg_hba"]
    changed = with_key(FILE, ("postgresql", "pg_hba"), [lines[0], "local all all md5", lines[2]])
    assert changed == FILE.replace('"# include the dynamic pg_hba"', "local all all md5")


@pytest.mark.parametrize(
    "section", ["", "  parameters:\n", "  parameters: {jit: off}\n", "  parameters:\n    jit: on\n"]
)
def test_a_section_may_be_missing_empty_or_on_one_line(section: str) -> None:
    text = f"postgresql:\n{section}  listen: here  # Kept."
    added = with_key(text, (*PARAMETERS, "jit"), "off")
    assert yaml.safe_load(added) == {"postgresql": {"listen": "here", "parameters": {"jit": "off"}}}
    assert with_key(added, (*PARAMETERS, "jit"), None) == "postgresql:\n  listen: here  # Kept.\n"


def test_a_change_that_an_anchor_would_spread_is_refused() -> None:
    text = "postgresql:\n  parameters: &shared\n    jit: off\nbootstrap: *shared\n"
    with pytest.raises(Refused):
        with_key(text, (*PARAMETERS, "work_mem"), "1MB")
