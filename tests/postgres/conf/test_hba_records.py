"""Tests which records pg_hba.conf has with its included files, and whom they concern."""

from pathlib import Path

import pytest

from pgregent.postgres.conf.hba import expand_lines, outcome, parse_record, single_host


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
    assert [line.split()[1:3] for line in expand_lines(lines, tmp_path)] == [
        ["first", "anna,ben"],
        ["more", "all"],
        ["second", "all"],
        ['"@x"', "all"],
    ]


def test_a_missing_file_is_an_error_and_a_circle_ends(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        list(expand_lines(["include absent"], tmp_path))
    (tmp_path / "self").write_text("include self\n")
    assert list(expand_lines(["include self"], tmp_path)) == ["include self"]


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
