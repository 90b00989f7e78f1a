"""Tests the rows that `pgregent list` builds from given statuses. No agent runs."""

import json
from typing import Any

import pytest
from click.testing import CliRunner

from pgregent.cli.list import NO_ANSWER, columns_of, member_rows
from pgregent.cli.main import main
from pgregent.cli.options import print_table
from pgregent.cli.target import ROLES
from pgregent.common.client.statuses import Statuses
from pgregent.operations.client.members import has_role
from pgregent.operations.client.target import Target
from tests.cli.list_helpers import TARGET
from tests.rigs.api.statuses import status_with

N1: dict[str, Any] = {
    "members": [
        {"name": "n1", "host": "pg1", "port": 5432, "role": "leader", "state": "running"},
        {"name": "n2", "host": "pg2", "port": 5432, "role": "quorum_standby", "why": "it streams"},
    ],
    "tags": {"zone": "b"},
    "scheduled_restart": {"schedule": "2130-01-01T00:00:00+01:00", "postgres_version": "15.9"},
    "pending_restart": {"max_connections": ["200", "201"], "wal_level": ["replica", "logical"]},
}
ALWAYS = 12


def test_optional_columns_are_shown_if_a_member_has_a_value():
    rows = member_rows(TARGET, Statuses({"n1": status_with(**N1), "n2": None}))
    assert [row["Host"] for row in rows] == ["pg1:5432", "pg2:5432"]
    assert [row["Role"] for row in rows] == ["Leader", "Quorum Standby"]
    assert [row["Pending restart"] for row in rows] == ["*", ""]
    assert rows[0]["Pending restart reason"].splitlines() == [
        "max_connections: 200->201",
        "wal_level: replica->logical",
    ]
    scheduled = "2130-01-01T00:00:00+01:00 if version < 15.9"
    assert [row["Scheduled restart"] for row in rows] == [scheduled, ""]
    assert [row["Tags"] for row in rows] == [{"zone": "b"}, ""]
    assert rows[1]["Why"] == f"{NO_ANSWER}; it streams"
    assert columns_of(rows)[-6:-2] == (
        *("Pending restart", "Pending restart reason", "Scheduled restart", "Tags"),
    )


def test_an_expired_member_is_listed_only_if_its_agent_answers():
    reported = status_with(**N1, forgotten={"n2": "no heartbeat for 40 s"})
    rows = member_rows(TARGET, Statuses({"n1": reported, "n2": None}))
    assert [row["Member"] for row in rows] == ["n1"]
    rows = member_rows(
        TARGET, Statuses({"n1": reported, "n2": status_with(name="n2", register=None)})
    )
    assert [row["Member"] for row in rows] == ["n1", "n2"]


def test_columns_without_a_value_are_shown_when_they_are_asked_for():
    empty = {"tags": {}, "pending_restart": {}, "scheduled_restart": None}
    rows = member_rows(TARGET, Statuses({"n1": status_with(**N1 | empty)}))
    assert len(columns_of(rows)) == ALWAYS
    assert len(columns_of(rows, extended=True)) == ALWAYS + 4


def test_versions_are_shown_last_during_a_rolling_upgrade(monkeypatch: pytest.MonkeyPatch):
    """n1 is upgraded, n2 still runs 0.7.0, and the agent of n3 is stopped."""
    n1 = status_with(version="0.8.0")

    def find_target(*_: object) -> Target:
        return TARGET

    async def fetch_statuses(*_: object, **__: object) -> Statuses:
        return Statuses({"n1": n1, "n2": status_with(name="n2", version="0.7.0"), "n3": None})

    monkeypatch.setattr("pgregent.cli.target.find_target", find_target)
    monkeypatch.setattr("pgregent.operations.client.target.fetch_statuses", fetch_statuses)

    def output(*arguments: str) -> str:
        result = CliRunner().invoke(main, arguments)
        assert result.exit_code == 0, result.output
        return result.stdout

    rows = json.loads(output("list", "-f", "json"))
    assert [row.get("Version") for row in rows] == ["0.8.0", "0.7.0", None]
    expected = ["Version", "0.8.0", "0.7.0", ""]
    tsv = [line.split("\t") for line in output("list", "-f", "tsv").splitlines()]
    assert [cells[-1] for cells in tsv] == expected
    assert tsv[0][-2] == "Why"
    for command in ("list", "topology"):
        table = [line for line in output(command).splitlines() if line.startswith("| ")]
        assert [line.split("|")[-2].strip() for line in table] == expected


def test_roles():
    def of(role: str, primary: str | None) -> str:
        return "".join(name for name in "abc" if has_role(name, primary, role))

    assert {role: of(role, "b") for role in ROLES} == {
        "leader": "b",
        "primary": "b",
        "standby-leader": "",
        "replica": "ac",
        "standby": "ac",
        "any": "abc",
    }
    assert of("leader", None) == ""


def test_a_table_aligns_wide_characters_and_numbers(capsys: pytest.CaptureFixture[str]):
    print_table("Title", ["Host", "TL"], [{"Host": "日本\r\né", "TL": 3}, {"TL": 1234}])
    assert capsys.readouterr().out.splitlines() == [
        "Title",
        "+---------+------+",
        "| Host    |   TL |",
        "+---------+------+",
        "| 日本  é |    3 |",
        "|         | 1234 |",
        "+---------+------+",
    ]


def test_a_table_shows_an_ipv6_address_as_it_is(capsys: pytest.CaptureFixture[str]):
    """`:100:` and `:ab:` are also names of emoji."""
    print_table("Cluster: demo", ["Host"], [{"Host": "[fd00:100:1:ab::1]:5432"}])
    assert "[fd00:100:1:ab::1]:5432" in capsys.readouterr().out
