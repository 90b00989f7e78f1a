"""`edit-config --add-hba` and `--remove-hba` treat lines as PostgreSQL reads them."""

import pytest

from pgregent.cli.edit_config import _with_hba
from pgregent.core.errors import Refused

LINES = ["# Shop.", 'host "a b" x, y all md5 # mine', 'host "a  b" x,y all md5']
CONFIG = {"postgresql": {"pg_hba": LINES}}


def test_a_line_is_removed_in_any_spelling_of_its_record() -> None:
    changed = _with_hba(CONFIG, (), ['host  "a b" x,y all md5'])
    assert changed["postgresql"]["pg_hba"] == [LINES[0], LINES[2]]


def test_an_added_line_cannot_join_the_next_one() -> None:
    with pytest.raises(Refused):
        _with_hba(CONFIG, ["host all all all ldap ldapprefix=SHOP\\ "], ())
