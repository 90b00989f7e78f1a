"""Tests which settings `edit-config`, `reload` and `doctor` report as not in effect."""

from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.state import State
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.record import Record
from pgregent.core.types.register import SyncSet
from pgregent.core.types.unapplied import LOCAL, NOT_APPLIED, OVERRIDDEN, UNSUPPORTED, Unapplied
from pgregent.member.agent import unapplied
from pgregent.member.agent.dynamic_config import DynamicConfig
from pgregent.member.agent.reload import Reload
from pgregent.member.config.dynamic import DYNAMIC_HBA
from pgregent.member.server.conf import in_effect
from pgregent.member.server.local_server import LocalServer
from tests.member.agent.parts import Port, dynamic, file
from tests.rigs.api.members import N1, N2, primary, standby, with_register

ASYNCHRONOUS = (SyncSet(primary=N1, k=0, members=(N2,)),)
OWN, SHARED = "host a all all md5", "host b all all md5"


class Member:
    def __init__(self) -> None:
        self.reload: Any = Port(Reload)
        self.reload.config, self.reload.dynamic = file(), dynamic()
        self.reload.failure, self.reload.file_is_rejected = None, False
        self.server: Any = Port(LocalServer, pending_restart={})
        self.server.config = SimpleNamespace(upstream_cluster=None, roles=[])
        self.in_server: list[Unapplied] = []
        self.settled: list[bool] = []

    async def compare(self, _: object) -> list[Unapplied]:
        return self.in_server

    async def wait_until(self, is_settled: Any, _: float) -> None:
        self.settled.append(is_settled())

    async def found(self, state: State | None = None, *, is_dynamic: bool = True) -> set[object]:
        stored: Any = Port(DynamicConfig, read=({"ttl": 30}, 1))
        state = state or primary()
        found = await unapplied.check_change(self.reload, stored, self.server, state, is_dynamic)
        return {(one.kind, one.setting) for one in found}


@pytest.fixture
def member(monkeypatch: pytest.MonkeyPatch) -> Member:
    made = Member()
    monkeypatch.setattr(in_effect, "compare", made.compare)
    monkeypatch.setattr(unapplied, "wait_until", made.wait_until)
    return made


async def test_the_check_waits_for_the_change_that_was_made(member: Member) -> None:
    assert not await member.found() and not await member.found(is_dynamic=False)
    assert [call["stored"] for _, call in member.reload.calls] == [{"ttl": 30}, None]
    member.server.config.roles = [SimpleNamespace(new_password=one) for one in ("", "new")]
    await member.found()
    assert member.settled == [True, True, False]


async def test_a_check_that_fails_is_no_success(member: Member) -> None:
    member.reload.answers["wait_for_change"] = Refused("it takes too long")
    with pytest.raises(Unavailable, match="too long"):
        await member.found()


async def test_what_the_server_lacks_is_reported(member: Member) -> None:
    member.server.answers["pending_restart"] = {"port": ("1", "2")}
    member.in_server = [Unapplied(kind=LOCAL, setting="work_mem", text="", remedy="")]
    member.reload.failure = dynamic(), "it is invalid"
    anyway = {("pending_restart", "port"), (NOT_APPLIED, "")}
    assert await member.found() == {*anyway, (LOCAL, "work_mem")}
    stopped = standby(postgres=Postgres(PgState.STOPPED))
    assert await member.found(stopped) == {*anyway, ("postgres_down", "")}


@pytest.mark.parametrize("paused", [True, False])
async def test_a_stopped_server_of_a_paused_cluster_needs_a_resume(
    member: Member, paused: bool
) -> None:
    state = standby(postgres=Postgres(PgState.STOPPED), paused=paused)
    [found] = await unapplied.find_unapplied(member.reload, member.server, state)
    assert ("resume" in found.remedy) is paused


async def test_a_rejected_file_concerns_only_a_reload(member: Member) -> None:
    member.reload.file_is_rejected = True
    assert await member.found(is_dynamic=False) == {("config_invalid", "")}
    assert not await member.found()


async def test_a_primary_says_that_it_is_not_synchronous_yet(member: Member) -> None:
    state = with_register(primary(), sync_sets=ASYNCHRONOUS)
    assert await member.found(state) == {(NOT_APPLIED, "synchronous_mode")}
    assert member.settled == [False]
    assert not await member.found(with_register(standby(), sync_sets=ASYNCHRONOUS))
    member.server.config.upstream_cluster = "the other cluster"
    assert not await member.found(state)


@pytest.mark.parametrize(("lease", "is_silent"), [(571.0, True), (571.0, False), (5.0, True)])
async def test_a_silent_primary_keeps_its_old_timeout(
    member: Member, lease: float, is_silent: bool
) -> None:
    sync_sets = (SyncSet(primary=N1, k=0, members=(N2,), lease=lease),)
    state = with_register(standby(), sync_sets=sync_sets)
    state.peer("n1").heard_at = state.now - 60.0 * is_silent
    state.peer("n1").record = Record(N1, 1, PgState.PRIMARY)
    is_outdated = is_silent and lease != state.settings.lease
    assert ((NOT_APPLIED, "failover_timeout") in await member.found(state)) is is_outdated


async def test_short_timers_with_asynchronous_replication_are_reported(member: Member) -> None:
    async def found(**settings: Any) -> set[object]:
        state = with_register(primary(synchronous=False, **settings), sync_sets=ASYNCHRONOUS)
        return await member.found(state)

    assert await found() == {(LOCAL, "synchronous_mode")}
    assert not await found(silence_timeout=3.0) and not await found(damped_timeout=0.1)


@pytest.mark.parametrize(
    ("own", "shared", "expected"),
    [
        (
            {"parameters": {"work_mem": "1MB"}},
            {"parameters": {"work_mem": "2MB"}},
            (LOCAL, "work_mem"),
        ),
        ({"parameters": {"jit": "on"}}, {"parameters": {"jit": "true", "work_mem": "2MB"}}, None),
        ({"pg_hba": [OWN]}, {"pg_hba": [SHARED]}, (OVERRIDDEN, "pg_hba")),
        ({"pg_hba": [OWN, DYNAMIC_HBA]}, {"pg_hba": [SHARED]}, None),
        ({"pg_hba": [OWN]}, {"pg_hba": [OWN]}, None),
        ({"pg_hba": [OWN], "pg_ctl_timeout": 7}, {}, None),
        ({}, {"pg_hba": [SHARED]}, None),
        ({"pg_ctl_timeout": 7}, {"pg_ctl_timeout": 8}, (LOCAL, "pg_ctl_timeout")),
        ({"pg_hba_replica": [OWN]}, {}, (UNSUPPORTED, "pg_hba_replica")),
    ],
)
async def test_what_the_members_file_overrides_is_reported(
    member: Member, own: dict[str, Any], shared: dict[str, Any], expected: object
) -> None:
    member.reload.config = file(postgresql=own)
    member.reload.dynamic = dynamic(postgresql=shared)
    assert await member.found() == {expected} - {None}
