"""pgBackRest's options and its report on several repositories are parsed from sample texts."""

import json

import pytest

from pgregent.core.errors import Unavailable
from pgregent.postgres.pgbackrest.command_line import call_in
from pgregent.postgres.pgbackrest.output import parse_info
from pgregent.postgres.pgbackrest.output_warnings import split_warnings
from pgregent.postgres.pgbackrest.stanza import readable_stanza

OK = {"code": 0, "message": "ok"}
BACKUP = {
    "label": "20260101-000000F",
    "type": "full",
    "error": True,
    "database": {"id": 1, "repo-key": 2},
    "archive": {"start": None, "stop": None},
    "timestamp": {"start": 1, "stop": 2},
    "info": {"size": 3, "repository": {"delta": 1}},
}


def info(*backups: object) -> bytes:
    denied = {"code": 99, "message": "403\n*** Request Headers ***"}
    stanza = {
        "name": "main",
        "status": {"code": 4, "message": "different across repos"},
        "repo": [{"key": key, "status": status} for key, status in enumerate((OK, OK, denied), 1)],
        "db": [
            {"id": 1, "repo-key": key, "system-id": key * 11, "version": "18"} for key in (1, 2)
        ],
        "archive": [{"id": "18-1", "database": {"id": 1, "repo-key": 2}}],
        "backup": backups,
    }
    return json.dumps([stanza]).encode()


def test_a_backup_knows_its_repository_and_its_checksum_errors() -> None:
    stanza = readable_stanza(parse_info(info(BACKUP)))
    [found] = stanza.listed
    assert found.repository == 2
    assert found.stored.system_id == "22"
    assert found.stored.has_checksum_errors
    assert [cluster.archives for cluster in stanza.clusters] == [(), ("18-1",)]
    assert list(stanza.errors) == [3]


def test_an_unreadable_repository_is_not_taken_for_an_empty_one() -> None:
    with pytest.raises(Unavailable) as raised:
        readable_stanza(parse_info(info()))
    assert raised.value.reason == "403"


def test_shared_options_keep_their_values() -> None:
    command = "pgbackrest --no-config --stanza main --pg1-path /data --repo1-local archive-push %p"
    assert call_in(command) == ["pgbackrest", "--no-config", "--stanza=main", "--repo1-local"]


@pytest.mark.parametrize(
    ("printed", "warnings"),
    [
        (b"P00   WARN: first\nP00   WARN: second\n", ["first", "second"]),
        (b"2027-01-04 04:27:02.123 P00   WARN: one\n            goes on\n", ["one goes on"]),
        (b"WARN: first\nHINT: do this\nWARN: second\n", ["first HINT: do this", "second"]),
        (b"", []),
    ],
)
def test_warnings_are_not_read_as_data(printed: bytes, warnings: list[str]) -> None:
    history = b"1\t0/3000000\tat restore point WARN: mine\nWARN: is data here\n"
    assert split_warnings(printed + history) == (warnings, history)
    assert parse_info(printed + info(BACKUP)) == parse_info(info(BACKUP))


def test_an_error_may_quote_the_raw_bytes_of_an_encrypted_file() -> None:
    quoted = b"key/value found outside of section at line 1: Salted__\x01\xff"
    [stanza] = parse_info(info(BACKUP).replace(b"403", quoted))
    assert "repo3-cipher-pass" in stanza.errors[3] and "Salted" not in stanza.errors[3]
