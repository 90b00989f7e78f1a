"""The schedule decides which backup is due, and `init` writes one for a new repository. These tests
need no server."""

from dataclasses import replace
from datetime import datetime
from pathlib import Path

import pytest
import yaml

from pgregent.member.config.cron import last_due
from pgregent.member.config.sections.backup import BackupSchedule
from pgregent.postgres.pgbackrest.decisions.stanzas import due_types
from tests.operations.backups.decisions.facts import listed, stanza_of
from tests.rigs.cluster.command import run_cli

WEEKLY = BackupSchedule(full="0 1 * * 0", diff="0 1 * * 1-6")


def at(time: str) -> float:
    return datetime.fromisoformat(f"2026-{time}+00:00").timestamp()


THURSDAY = at("12-31 12:00")


@pytest.mark.parametrize(
    ("schedule", "expected"),
    [
        ("0 1 * * 7", "12-27 01:00"),
        ("*/20 9-11,13 * * MON-fri", "12-31 11:40"),
        ("0 0 29 * sun", "12-29 00:00"),
        ("5 4 3 feb *", "02-03 04:05"),
        ("@hourly", "12-31 12:00"),
        ("@yearly", "01-01 00:00"),
    ],
)
def test_a_schedule_means_the_same_as_in_cron(schedule: str, expected: str) -> None:
    assert last_due(schedule, THURSDAY) == at(expected)


@pytest.mark.parametrize("bad", ["daily", 60, "0 24 * * *", "0 0 30 2 *", "*/0 * * * *", "0 1 * *"])
def test_a_bad_schedule_is_rejected(bad: object) -> None:
    with pytest.raises(ValueError, match="cron"):
        BackupSchedule.model_validate({"full": bad})


@pytest.mark.parametrize(
    ("taken", "due"),
    [
        ({}, "full"),
        ({"full": "12-20 02:00", "diff": "12-31 02:00"}, "full"),
        ({"full": "12-27 02:00", "incr": "12-31 02:00"}, "diff"),
        ({"full": "12-27 02:00", "diff": "12-31 02:00"}, None),
        ({"full": "12-31 02:00"}, None),
        ({"full": "12-27 01:00", "diff": "12-31 01:00"}, None),
    ],
)
def test_a_missed_backup_is_made_up_once(taken: dict[str, str], due: str | None) -> None:
    stanza = stanza_of(["1", "2"])
    old, new = stanza.clusters
    own = [listed(new, kind, at(time)) for kind, time in taken.items()]
    stanza = replace(stanza, listed=(listed(old, "full", THURSDAY), *own))
    types = due_types(stanza.backups_of("2"), WEEKLY.due_times(THURSDAY))
    assert next(iter(types), None) == due


def test_each_repository_has_its_own_backups() -> None:
    stanza = stanza_of(["1"], ["1"])
    first, second = (listed(cluster, "full", THURSDAY) for cluster in stanza.clusters)
    stanza = replace(stanza, listed=(first, second))
    assert [stanza.listed_in(key) for key in (1, 2, 3)] == [[first], [second], []]


@pytest.mark.slow
@pytest.mark.needs("openssl")
def test_init_schedules_backups_only_for_a_new_repository(tmp_path: Path) -> None:
    init, agent = ("init", "-o", str(tmp_path), "--pgbackrest", "/backup"), tmp_path / "a/agent.yml"
    assert run_cli(*init, "a=192.0.2.1", "b=192.0.2.2", "c=192.0.2.3").code == 0
    with_test = WEEKLY.model_copy(update={"test": BackupSchedule(test="0 4 * * 0").test})
    assert BackupSchedule(**yaml.safe_load(agent.read_text())["pgregent"]["backup"]) == with_test
    assert "archive_timeout" in agent.read_text()
    values = yaml.safe_load((tmp_path / "cluster.yml").read_text())
    del values["backup_schedule"]
    (tmp_path / "cluster.yml").write_text(yaml.safe_dump(values))
    assert run_cli(*init).code == 0
    assert "backup" not in yaml.safe_load(agent.read_text())["pgregent"]
