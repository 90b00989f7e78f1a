"""The options of a restore name one target and one source, or are refused."""

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.messages.json_format import Malformed, read_request
from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.decisions.target import (
    EndOfArchive,
    LsnTarget,
    RestorePoint,
    TimeTarget,
)
from pgregent.operations.backups.restore import plan, sources
from pgregent.operations.backups.restore.messages import PlanRestore, RestorePlan
from pgregent.operations.backups.restore.prepare import judge_databases
from pgregent.operations.backups.restore.request import RestoreRequest
from tests.operations.backups.decisions.facts import backup
from tests.rigs.postgresql.configs import config_with
from tests.rigs.refusals import refused

PUSH = "pgregent wal-archive push --archive /own %p"
PGBACKREST = "/opt/pgbackrest --config=/own.conf --stanza=own archive-push %p"


@pytest.mark.parametrize(
    "time",
    [
        *("2026-12-18 16:52:00", "2026-12-18", "16:52 CET", "yesterday", " "),
        *("2026-12-18 07.49+01", "2026-12-18 07:49.30+01", "2026-12-18 16:52 UTC+02"),
        *("2026-12-18 16:52 CST", "2026-07-18 16:52 CET", "2026-12-18 04:52 PM"),
        *("2026-10-25 02:30 Europe/Berlin", "2026-03-29 02:30 Europe/Berlin"),
    ],
)
def test_an_ambiguous_time_is_refused(time: str) -> None:
    with pytest.raises(Refused, match="offset from UTC"):
        RestoreRequest(time=time)


@pytest.mark.parametrize(
    "time",
    [
        *("02:30:00.000 CET", "01:30Z", "01:30 UTC"),
        *("07:00 asia/kolkata ", "10:30 Japan", "04:30:00.000 +03"),
    ],
)
def test_a_time_is_converted_to_utc(time: str) -> None:
    assert RestoreRequest(time=f"2026-10-25 {time}").time == "2026-10-25 01:30:00+00"


def test_a_date_means_its_midnight() -> None:
    assert RestoreRequest(time="2026-10-25 UTC").time == "2026-10-25 00:00:00+00"


def test_an_lsn_can_be_a_number_of_bytes() -> None:
    assert RestoreRequest(lsn="50331976") == RestoreRequest(lsn="00000000/03000148 ")


def test_each_option_gives_its_target() -> None:
    time = datetime(2026, 12, 18, 16, 52, tzinfo=UTC)
    assert RestoreRequest().target == EndOfArchive()
    assert RestoreRequest(time="2026-12-18 17:52+01").target == TimeTarget(time)
    assert RestoreRequest(lsn="0/3000148").target == LsnTarget(0x3000148)
    assert RestoreRequest(name="before").target == RestorePoint("before")


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"lsn": "0/1", "name": "a"}, "--name"),
        ({"stanza": "a", "backups": ("/b",)}, "--stanza"),
        ({"stanza": "a", "archive": "/b"}, "--stanza"),
        ({"stanza": "a", "method": "b"}, "--method"),
        ({"label": "a", "method": "b"}, "--set"),
        ({"repository": -1}, "--repo"),
        ({"repository": 2, "backups": ("/b",)}, "--repo"),
        ({"repository": 2, "archive": "/b"}, "--repo"),
        ({"repository": 2, "method": "b"}, "--repo"),
        ({"timeline": -1}, "--timeline"),
        ({"timeline": 1 << 32}, "--timeline"),
        ({"backups": ("/b", "monday")}, "monday"),
        ({"archive": "segments"}, "segments"),
    ],
)
def test_contradictory_or_invalid_options_are_refused(options: dict[str, Any], named: str) -> None:
    with refused("", named):
        RestoreRequest(**options)


def test_a_target_a_source_a_backup_and_a_timeline_go_together() -> None:
    RestoreRequest(name="a", backups=("/b",), archive="/c", label="d", timeline=(1 << 32) - 1)


def test_a_request_without_its_target_is_not_taken_for_an_undo() -> None:
    with pytest.raises(Malformed, match="wanted"):
        read_request(PlanRestore, {"run": "a", "after": 0, "stopped": []})


@pytest.mark.parametrize(
    ("command", "options", "read"),
    [
        (PUSH, {"backups": ("/b",)}, "/own/1"),
        (PUSH, {"backups": ("/b",), "archive": "/given"}, "/given/1"),
        (PUSH, {"stanza": "given"}, "pgbackrest --stanza=given"),
        (PGBACKREST, {}, "/opt/pgbackrest --config=/own.conf --stanza=own"),
        (PGBACKREST, {"stanza": "given"}, "/opt/pgbackrest --config=/own.conf --stanza=given"),
        (PGBACKREST, {"backups": ("/b",), "archive": "/given"}, "/given/1"),
    ],
)
@pytest.mark.parametrize("setting", ["archive_command", "restore_command", "replica_methods"])
def test_the_options_override_the_source_that_the_member_uses(
    config: ServerConfig, setting: str, command: str, options: dict[str, Any], read: str
) -> None:
    method = ReplicaMethod(name="mine", command=tuple(command.split()))
    config = {
        "archive_command": replace(config, parameters={setting: command}),
        "restore_command": replace(config, restore_command=command),
        "replica_methods": config_with(config, replica_methods=(method,)),
    }[setting]
    found = sources.repository(config, RestoreRequest(**options), Path())
    assert read in found.restore_command(backup(1))


@pytest.mark.parametrize(
    ("command", "options", "named"),
    [
        ("", {}, ["--stanza"]),
        (PUSH, {}, ["/own", "--backup"]),
        (PGBACKREST, {"archive": "/given"}, ["/given", "--backup"]),
        (PGBACKREST, {"backups": ("/b",)}, ["wal-archive", "--archive"]),
    ],
)
def test_half_a_source_is_refused(
    config: ServerConfig, command: str, options: dict[str, Any], named: list[str]
) -> None:
    config = replace(config, parameters={"archive_command": command})
    with refused("", *named):
        sources.repository(config, RestoreRequest(**options), Path())


@pytest.mark.parametrize("configured", [None, "other"])
async def test_only_the_configured_method_is_run(
    config: ServerConfig, configured: str | None
) -> None:
    method = BackupBootstrap(ReplicaMethod(name=configured), {}, False) if configured else None
    with refused("", "--method", configured or ""):
        await plan.plan(config_with(config, restoration=method), RestoreRequest(method="mine"))


@pytest.mark.parametrize(
    ("lsn", "recovery", "keeps", "may_end_early"),
    [
        ("", {"restore_command": "true"}, False, False),
        ("", {"recovery_target_name": "a"}, False, True),
        ("", {}, True, True),
        ("0/1", {"recovery_target_name": "a"}, True, False),
    ],
)
async def test_the_plan_warns_if_a_method_may_set_its_own_target(
    config: ServerConfig, lsn: str, recovery: dict[str, str], keeps: bool, may_end_early: bool
) -> None:
    method = BackupBootstrap(ReplicaMethod(name="mine"), recovery, keeps)
    request = RestoreRequest(method="mine", lsn=lsn)
    planned = await plan.plan(config_with(config, restoration=method), request)
    assert planned.target.get("recovery_target_lsn", "") == lsn
    assert len(planned.warnings) == 1 + may_end_early


async def test_a_data_directory_that_cannot_be_renamed_is_refused(
    config: ServerConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.path.ismount", lambda path: path == str(config.data_dir))
    with refused("", config.data_dir, "mount point"):
        await plan.plan(config, RestoreRequest())


@pytest.mark.parametrize(
    ("error", "target", "ignored", "is_accepted"),
    [
        ("cannot connect to invalid database", {}, (), True),
        ("cannot connect to invalid database", {"recovery_target_lsn": "0/1"}, (), False),
        ("its directory is missing", {}, ("other",), False),
        ("its directory is missing", {"recovery_target_lsn": "0/1"}, ("shop",), True),
    ],
)
def test_a_database_may_be_unusable_only_if_it_is_named_or_was_being_dropped_at_the_end(
    error: str, target: dict[str, str], ignored: tuple[str, ...], is_accepted: bool
) -> None:
    request = RestoreRequest(ignored_databases=ignored)
    planned = RestorePlan(request=request, source="", target=target)
    if is_accepted:
        (warning,) = judge_databases(planned, {"shop": error})
        assert "shop" in warning
    else:
        with refused("unusable_database", "shop"):
            judge_databases(planned, {"shop": error})


PUSH = "pgbackrest --stanza staging archive-push %p"
IN_DIRECTORY = "pgregent wal-archive push --archive /archive/staging %p"


@pytest.mark.parametrize(
    ("command", "given", "is_own"),
    [
        (PUSH, {}, True),
        (PUSH, {"stanza": "staging"}, True),
        (PUSH, {"stanza": "production"}, False),
        (PUSH, {"archive": "/archive/staging"}, False),
        ("pgbackrest archive-push %p", {"stanza": "any"}, True),
        ("", {"stanza": "production"}, False),
        ("my-script %p", {"archive": "/archive"}, True),
        ("my-script %p", {"stanza": "main"}, True),
        (IN_DIRECTORY, {"backups": ("/backup",)}, True),
        (IN_DIRECTORY, {"archive": "/archive/staging/"}, True),
        (IN_DIRECTORY, {"archive": "/archive/production"}, False),
    ],
)
def test_an_archive_is_the_members_own_unless_the_request_names_another(
    config: ServerConfig, command: str, given: dict[str, Any], is_own: bool
) -> None:
    config = replace(config, parameters={"archive_mode": "on", "archive_command": command})
    assert sources.is_own_archive(config, RestoreRequest(**given)) is is_own


@pytest.mark.parametrize(
    "parameters",
    [
        {},
        {"archive_mode": "off", "archive_command": PUSH},
        {"archive_mode": "on", "archive_command": IN_DIRECTORY},
    ],
)
def test_an_archive_that_the_member_only_reads_is_not_its_own(
    config: ServerConfig, parameters: dict[str, str]
) -> None:
    fetch = "pgbackrest --stanza=staging archive-get %f %p"
    config = replace(config, parameters=parameters, restore_command=fetch)
    assert not sources.is_own_archive(config, RestoreRequest(stanza="staging"))
