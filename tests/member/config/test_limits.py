"""What is within the limits of a configuration is accepted, and the rest is refused at once."""

import json
from pathlib import Path

import pytest

from pgregent.cli.edit_config import with_settings
from pgregent.core.errors import Refused
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.files import read_document
from pgregent.member.config.load import check_config, parse_dynamic
from pgregent.member.config.warnings import hba_warnings
from pgregent.member.config.yaml_document import Document, parse_yaml
from tests.member.config.load_helpers import MINIMAL
from tests.rigs.counted_work import calls_of


def hba(count: int) -> list[str]:
    return [f"host t{n} +t{n} 10.{n >> 8}.{n & 255}.0/24 scram-sha-256" for n in range(count)]


def expanding(level: str, item: str, levels: int) -> str:
    """Return a mapping in which each level uses the one before nine times."""
    uses = (level.format(", ".join([item.format(n)] * 9)) for n in range(levels))
    return "{a0: &a0 {k: x}, " + ", ".join(f"a{n}: &a{n} {one}" for n, one in enumerate(uses, 1))


@pytest.mark.parametrize("item", ["<<: *a{}", "k: *a{}"])
def test_repeated_keys_count_towards_the_limit_on_aliases(item: str) -> None:
    def refuse(levels: int) -> None:
        (error,) = parse_yaml(expanding("{{{}}}", item, levels) + "}").errors
        assert error.code == "invalid_yaml"

    assert calls_of(lambda: refuse(7)) < 2 * calls_of(lambda: refuse(5))


def test_aliases_expand_neither_in_a_key_nor_to_a_long_text() -> None:
    assert parse_yaml("a: &a [x]\n? *a\n: 1").errors
    assert parse_yaml(f"a: &a {'x' * 10_000}\nb: [{'*a, ' * 1000}]").errors


def test_a_value_on_the_command_line_has_the_limit_on_aliases() -> None:
    with pytest.raises(Refused):
        with_settings({}, ["slots=" + expanding("{{{}}}", "k: *a{}", 6) + "}"])


def test_a_members_file_has_room_for_the_longest_lists(tmp_path: Path) -> None:
    file = tmp_path / "n1.yml"
    lists = (f"  {key}: {json.dumps(hba(10_000))}\n" for key in ("pg_hba", "pg_ident"))
    file.write_text(MINIMAL + "".join(lists))
    assert len(read_document(file).at(("postgresql", "pg_ident"))) == 10_000


@pytest.mark.parametrize("key", ["pg_hba", "pg_ident"])
def test_access_rules_have_a_limit_of_their_own(key: str) -> None:
    def parse(count: int) -> Dcs:
        return parse_dynamic(json.dumps({"postgresql": {key: hba(count)}}), "test").dcs

    assert len(getattr(parse(12_000).postgresql, key)) == 12_000
    with pytest.raises(Refused, match=key):
        parse(12_001)


def test_a_first_configuration_must_fit_into_the_dcs() -> None:
    dynamic = {"postgresql": {"pg_hba": [f"local all {'u' * 1000} peer"] * 400}}
    text = f"{MINIMAL}bootstrap: {json.dumps({'dcs': dynamic})}\n"
    assert check_config(text)[0]
    consul = text.replace("local: {path: /srv/demo/dcs.sqlite}", "consul: {host: 127.0.0.1}")
    assert [error.key for error in check_config(consul)[1]] == ["bootstrap.dcs"]


def test_many_weak_lines_give_few_warnings() -> None:
    document = Document(value={"pg_hba": ["local all all md5"] * 5000})
    *first, last = hba_warnings(document, ())
    assert len(first) == 9 and "4990" in last.text
