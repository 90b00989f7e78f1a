"""Tests what a member knows and reports about slots while no server answers, and when it does not
even try to log in."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.postgres import FOLLOWED, Upstream
from pgregent.common.utilities import state_files
from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import (
    SLOT_COPY_DROPPED,
    SLOT_MISSING,
    SLOT_UNPROTECTED,
)
from pgregent.member.server.saved import slot_files
from pgregent.member.server.saved.slot_files import Tracked
from pgregent.member.server.server_config import ServerConfig, UpstreamCluster
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.member.server.slots import after_rewind, disk_room, manager
from pgregent.member.server.slots.logical import LogicalSlots
from pgregent.member.server.slots.logical_copies import LogicalCopies
from pgregent.member.server.slots.manager import REPORTED_AFTER, SyncFailure
from pgregent.member.server.slots.physical_copies import PhysicalCopies
from pgregent.postgres.connections import sql
from tests.rigs.ports import free_port
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.configs import config_with
from tests.rigs.waiting import eventually

CDC = frozenset({"cdc"})
LISTED = {"logical_slots": {"cdc": LogicalSlotConfig(database="shop", plugin="pgoutput")}}
LOGICAL_WAL = {"parameters": {"wal_level": "logical"}}
STANDBY_CLUSTER = {"upstream_cluster": UpstreamCluster(host="127.0.0.1", port="", slot="")}


@dataclass
class Listener:
    """Stands for every server. It hangs up on each client, or else keeps it waiting."""

    port: int
    hangs_up: bool = True
    clients: list[asyncio.StreamWriter] = field(default_factory=list[asyncio.StreamWriter])

    @property
    def primary(self) -> Upstream:
        return Upstream(name="n1", host="127.0.0.1", port=self.port)

    def accept(self, _: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self.clients.append(client)
        if self.hangs_up:
            client.close()

    def hang_up(self) -> None:
        self.hangs_up = True
        for client in self.clients:
            client.close()


@pytest.fixture
async def listener() -> AsyncIterator[Listener]:
    found = Listener(free_port())
    async with await asyncio.start_server(found.accept, "127.0.0.1", found.port):
        yield found
        found.hang_up()


@pytest.fixture
def config(tmp_path: Path, listener: Listener) -> ServerConfig:
    role = sql.Credentials(user="postgres", password="")
    found = ServerConfig(
        name="n2",
        data_dir=tmp_path / "data",
        bin_dir=tmp_path,
        log_file=tmp_path / "log",
        listen_host="127.0.0.1",
        port=listener.port,
        superuser=role,
        replication=role,
        owner=None,
        user=None,
    )
    found.state_dir.mkdir()
    (found.data_dir / "pg_wal").mkdir(parents=True)
    (found.data_dir / "PG_VERSION").write_text("18\n")
    return found


@pytest.mark.parametrize(
    ("settings", "tracked", "logs_in"),
    [
        (LOGICAL_WAL, Tracked(), False),
        (LISTED, Tracked(), True),
        ({}, Tracked(names=CDC), True),
        ({}, Tracked(lost=CDC), True),
    ],
)
async def test_a_primary_checks_logical_slots_only_if_it_knows_of_any(
    config: ServerConfig, listener: Listener, settings: Any, tracked: Tracked, logs_in: bool
) -> None:
    slot_files.save_tracked(config, tracked)
    with suppress(Unavailable):
        await LogicalSlots(FileRunner("files")).maintain(config_with(config, **settings))
    assert bool(listener.clients) is logs_in


@pytest.mark.parametrize(
    ("settings", "of_primary", "at_start", "later"),
    [
        (LOGICAL_WAL, {}, False, False),
        ({}, {"has_logical_slots": True}, True, True),
        (LISTED, {}, True, True),
        (LISTED | {"nostream": True}, {}, False, True),
        (STANDBY_CLUSTER, {}, False, True),
        (STANDBY_CLUSTER | LOGICAL_WAL, {}, True, True),
    ],
)
async def test_a_standby_asks_for_logical_slots_only_if_there_may_be_some(
    config: ServerConfig,
    listener: Listener,
    *,
    settings: Any,
    of_primary: Any,
    at_start: bool,
    later: bool,
) -> None:
    config = config_with(config, **settings)
    primary = replace(listener.primary, **of_primary)
    copies = LogicalCopies(FileRunner("files"))
    await copies.install(config, primary)
    assert bool(listener.clients) is at_start
    listener.clients.clear()
    with suppress(Unavailable):
        await copies.sync(config, primary)
    assert bool(listener.clients) is later


async def test_updates_of_the_copies_do_not_pile_up_behind_a_slow_one(
    config: ServerConfig, listener: Listener
) -> None:
    listener.hangs_up = False
    config = config_with(config, **LISTED)
    copies = LogicalCopies(FileRunner("files"))
    slow = asyncio.create_task(copies.sync(config, listener.primary))
    await eventually("the first update waits", lambda: listener.clients)
    assert not await copies.sync(config, listener.primary)
    assert not slow.done()
    listener.hang_up()
    with pytest.raises(Unavailable):
        await slow


@pytest.mark.parametrize(
    ("settings", "source", "is_new", "tries"),
    [
        ({}, "n1", True, True),
        ({}, "n1", False, False),
        ({}, FOLLOWED, True, False),
        ({"use_slots": False}, "n1", True, False),
    ],
)
async def test_only_a_start_with_new_data_tries_to_copy_members_slots_and_a_failure_is_logged(
    config: ServerConfig,
    listener: Listener,
    caplog: pytest.LogCaptureFixture,
    *,
    settings: Any,
    source: str,
    is_new: bool,
    tries: bool,
) -> None:
    if is_new:
        (config.data_dir / "backup_label").touch()
    upstream = replace(listener.primary, name=source)
    await after_rewind.install_copies(
        config_with(config, **settings), upstream, FileRunner("files")
    )
    assert bool(caplog.records) is tries


async def test_a_dropped_copy_is_reported_across_restarts_until_its_consumer_has_caught_up(
    config: ServerConfig,
) -> None:
    state_files.save(config.state_dir / disk_room.FILE, {"barman": 100})
    for needed, kinds in ((99, [SLOT_COPY_DROPPED]), (100, []), (99, [])):
        room = disk_room.DiskRoom(FileRunner("files"), Runner())
        await room.review(config, {"barman": needed}, 200)
        assert [problem.kind for problem in room.problems] == kinds


@pytest.mark.parametrize(
    ("settings", "source", "has_copies"),
    [
        ({}, "n1", True),
        ({}, FOLLOWED, False),
        ({"nostream": True}, "n1", False),
        ({"nostream": True, "physical_slots": frozenset({"barman"})}, "n1", True),
    ],
)
async def test_a_standby_without_physical_copies_neither_logs_in_nor_misses_any(
    config: ServerConfig, listener: Listener, settings: Any, source: str, has_copies: bool
) -> None:
    state_files.save(config.state_dir / disk_room.FILE, {"barman": 100})
    files = FileRunner("files")
    room = disk_room.DiskRoom(files, Runner())
    await room.review(config, {"barman": 99}, 200)
    upstream = replace(listener.primary, name=source)
    with suppress(Unavailable):
        await PhysicalCopies(files, room).sync(config_with(config, **settings), upstream, ("n1",))
    assert bool(listener.clients) is bool(room.problems) is has_copies


@pytest.mark.parametrize(
    ("state", "kinds"),
    [
        (PgState.PRIMARY, [SLOT_UNPROTECTED]),
        (PgState.STANDBY, [SLOT_MISSING]),
        (PgState.STOPPED, []),
    ],
)
async def test_a_member_reports_only_the_slot_problems_of_its_present_role(
    config: ServerConfig, state: PgState, kinds: list[str]
) -> None:
    slots = server_alone(config).slots
    slots.logical.problems = (Problem(kind=SLOT_UNPROTECTED, text="from its time as the primary"),)
    slot_files.write_tracked(config, CDC)
    seen = slots.with_slot_status(config, Postgres(state=state))
    assert [problem.kind for problem in seen.problems] == kinds
    assert seen.lacks_slots is (state is PgState.STANDBY)


async def test_a_failure_to_update_copies_of_logical_slots_counts_as_missing_slots(
    config: ServerConfig,
) -> None:
    slot_files.write_tracked(config, CDC)
    failure = SyncFailure()
    failure.note("no login", 0.0)
    assert [p.kind for p in failure.problems(config, REPORTED_AFTER + 1)] == [SLOT_MISSING]


async def test_a_primary_that_keeps_refusing_the_session_for_its_logical_slots_is_reported(
    config: ServerConfig, listener: Listener, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manager, "REPORTED_AFTER", 0.0)
    runner = Runner()
    slots = manager.MemberSlots(server_alone(config)._observer, FileRunner("files"), runner)
    for _ in range(3):
        with pytest.raises(Unavailable):
            await slots.maintain_logical_slots(config_with(config, **LISTED))
    assert listener.clients and [problem.kind for problem in runner.problems] == ["work_failing"]
    await slots.maintain_logical_slots(config)
    assert not runner.problems
