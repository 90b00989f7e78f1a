"""Tests which records pg_hba.conf has with its included files, and whom they concern."""

from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.postgres.conf.hba import outcome, parse_record, single_host
from pgregent.postgres.conf.plain_files import expand_lines


def test_included_files_and_lists_of_names_are_spelled_out(tmp_path: Path) -> None:
    files = {
        "hba.d/20.conf": "local second all peer\n",
        "hba.d/10.conf": "local first @names peer\ninclude ../more\n",
        "hba.d/names": "anna  # A buyer.\nben\n",
        "hba.d/.hidden.conf": "local hidden all peer\n",
        "more": "local more \\\n  all peer\n",
    }
    (tmp_path / "hba.d").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    lines = ["# First.", "include_dir hba.d", "include_if_exists absent", 'local "@x" all peer']
    assert [line.split()[1:3] for line in expand_lines(lines, tmp_path / "pg_hba.conf")] == [
        ["first", "anna,ben"],
        ["more", "all"],
        ["second", "all"],
        ['"@x"', "all"],
    ]


@pytest.mark.parametrize("name", ["absent", "circle"])
def test_a_missing_file_or_a_circle_is_an_error(tmp_path: Path, name: str) -> None:
    (tmp_path / "circle").write_text("include circle\n")
    with pytest.raises(Refused, match=f"/{name} "):
        expand_lines([f"include {name}"], tmp_path / "pg_hba.conf")


@pytest.mark.parametrize(
    ("address", "host"),
    [
        ("192.0.2.1/32", "192.0.2.1"),
        ("192.0.2.1 255.255.255.255", "192.0.2.1"),
        ("2001:db8:0::1/128", "2001:db8::1"),
        ("db1.example", "db1.example"),
        ("192.0.2.1/24", ""),
        ("all", ""),
    ],
)
def test_the_host_and_the_method_of_a_record(address: str, host: str) -> None:
    record = parse_record(f"host all all {address} cert map=staff")
    assert (single_host(record), outcome(record)) == (host, "cert map=staff")
