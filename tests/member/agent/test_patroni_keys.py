"""Tests when an agent writes Patroni's keys and its service, and how it takes a request from the
key `failover`. tests/patroni/keys has the keys' contents, on real DCS servers."""

import asyncio
import json
from collections.abc import AsyncIterator, Collection, Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.dcs import CasConflict, CasUnknown, Dcs, Versioned
from pgregent.common.ports.patroni_keys import Precondition, StoredKey
from pgregent.common.ports.postgres import KeptSlots
from pgregent.common.ports.service import Offer, Service
from pgregent.core.codec import Keys, encode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Switchover
from pgregent.core.state import State
from pgregent.core.types.observation import PgState, Postgres
from pgregent.core.types.register import Position, Register, SyncSet
from pgregent.core.types.settings import Settings
from pgregent.member.agent.patroni_keys import documents, failover_key, writer
from pgregent.member.agent.patroni_keys.failover_key import NO_REQUEST, FailoverKey
from pgregent.member.agent.patroni_keys.failover_request import (
    due_switchover,
    scheduled_switchover,
    serialize,
)
from pgregent.member.agent.patroni_keys.writer import PatroniKeyWriter, key_ttl
from pgregent.member.api.schedule import ScheduledSwitchover
from tests.member.agent.parts import Port, settle
from tests.rigs.api.members import (
    END,
    N1,
    N2,
    N3,
    PRIMARY,
    REGISTER,
    STANDBY,
    node,
    primary,
    record,
    standby,
    with_register,
)
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.refusals import refused
from tests.rigs.waiting import eventually

BASE = "/service/demo"
KEYS = Keys(f"{BASE}/pgregent")
FAILOVER = f"{BASE}/failover"
OF_PRIMARY = {"members/n1", "leader", "sync", "initialize", "status", "history"}
PATRONI = json.dumps({"api_url": "http://n1:8008/patroni"}).encode()


class Store(MemoryDcs):
    """A DCS with Patroni's keys and a service catalog. The next `conflicts` writes fail."""

    def __init__(self) -> None:
        super().__init__()
        self.keys: dict[str, StoredKey] = {}
        self.catalog: Any = Port(Service)
        self.requests: list[str] = []
        self.conflicts = 0
        self.ttl = 0

    def service(self, scope: str, member: str) -> Service:
        assert scope == "demo"
        return self.catalog

    def patroni_keys(self) -> Any:
        return SimpleNamespace(
            read=self._read,
            put=self._put,
            remove=self._remove,
            keep_alive=self._keep_alive,
            set_ttl=lambda ttl: setattr(self, "ttl", ttl),
        )

    async def _keep_alive(self) -> None:
        self.requests.append("renew")

    async def _read(self, _: Collection[str]) -> Mapping[str, StoredKey]:
        self.requests.append("read")
        return {f"{BASE}/{key}": found for key, found in self.keys.items()}

    async def _put(
        self, key: str, value: bytes, _: object, *, ephemeral: bool, guard: Precondition | None
    ) -> bool:
        key = key.removeprefix(f"{BASE}/")
        assert (guard is None) is key.startswith("members/"), "only the primary may write it"
        self.requests.append(key)
        if self.conflicts:
            self.conflicts -= 1
            return False
        self.keys[key] = StoredKey(value, 1, held=ephemeral)
        return True

    async def _remove(self, key: str, _: object) -> bool:
        return bool(self.keys.pop(key.removeprefix(f"{BASE}/")))

    def new_requests(self) -> list[str]:
        requests, self.requests = self.requests, []
        return requests


class Member:
    """Its time stands still, so a round begins only after a change or after `wait`."""

    def __init__(self) -> None:
        self.store = Store()
        self.runner = Runner()
        self.now = 0.0

    async def writer(self, state: State, register: Register | None = REGISTER) -> PatroniKeyWriter:
        if register is not None:
            await self.store.put(KEYS.register, encode(register))
        return PatroniKeyWriter(self.store.patroni_keys(), self.store, KEYS, node(state))

    async def start(self, state: State) -> list[str]:
        (unsettled := asyncio.Event()).set()
        (await self.writer(state)).start(self.runner, unsettled)
        return await self.wait(0.0)

    async def wait(self, seconds: float) -> list[str]:
        """Return the requests that follow."""
        self.now += seconds
        for _ in range(4):
            await settle()
        assert not any(work.has_failed for work in self.runner.work)
        return self.store.new_requests()


@pytest.fixture
async def member(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Member]:
    made = Member()
    monkeypatch.setattr(writer, "time", SimpleNamespace(monotonic=lambda: made.now))
    monkeypatch.setattr(writer, "POLL_S", 0.0)
    monkeypatch.setattr(failover_key, "POLL_S", 0.0)
    yield made
    await made.runner.end()


def standby_leader() -> State:
    return with_register(standby(), is_standby_cluster=True, primary=N2)


async def test_a_settled_member_mostly_just_renews_its_keys(member: Member) -> None:
    state = primary()
    state.agent.settled = True
    state.heartbeats.published = record(N1, PRIMARY, serving=True)
    assert {*await member.start(state)} == {"read", *OF_PRIMARY}
    assert member.store.ttl == state.settings.lease
    assert {key for key, found in member.store.keys.items() if found.held} == {
        "members/n1",
        "leader",
    }
    rounds = [await member.wait(seconds) for seconds in (1, 1, 2, 2, 2)]
    assert rounds == [[], ["renew"], ["renew"], ["read"], ["renew"]]
    state.settings = replace(state.settings, paused=True)
    assert await member.wait(0) == ["read", "members/n1"]


@pytest.mark.parametrize(("is_settled", "lease"), [(False, 5.0), (True, 3.0)])
async def test_keys_that_may_change_or_expire_soon_are_checked_every_second(
    member: Member, is_settled: bool, lease: float
) -> None:
    state = standby(lease=lease)
    state.agent.settled = is_settled
    await member.start(state)
    assert [await member.wait(0.5) for _ in range(4)] == [[], ["read"], [], ["read"]]


@pytest.mark.parametrize("conflicts", [1, 2])
async def test_a_conflict_is_retried_soon(member: Member, conflicts: int) -> None:
    state = primary()
    state.agent.settled = True
    member.store.conflicts = conflicts
    await member.start(state)
    await member.wait(0.25)
    assert member.store.keys.keys() == OF_PRIMARY


async def test_during_a_failover_only_a_change_of_the_leader_is_written_at_once(
    member: Member,
) -> None:
    state = primary()
    await member.start(state)
    with_register(state, electing=True)
    await member.wait(0)
    assert "leader" not in member.store.keys
    state.postgres = Postgres(PgState.STOPPED)
    assert not await member.wait(0)
    assert "members/n1" in await member.wait(1)


async def test_new_synchronous_standbys_are_written_at_once(member: Member) -> None:
    state = primary()
    state.heartbeats.published = record(N1, PRIMARY, serving=True)
    await member.start(state)
    with_register(state, sync_sets=(SyncSet(primary=N1, k=1, members=(N3,)),))
    await member.wait(0)
    assert json.loads(member.store.keys["sync"].value)["sync_standby"] == "n3"


async def test_positions_wait_but_foreign_values_and_lost_leases_do_not(member: Member) -> None:
    state, keys = primary(), member.store.keys
    member.now = 100.0
    await member.start(state)
    state.postgres = replace(PRIMARY, position=Position(3, END + 8))
    assert await member.wait(1) == ["read"]
    assert await member.wait(10) == ["read", "members/n1", "status"]
    keys["status"] = StoredKey(b'{"optime":1}', 1, held=False)
    keys["leader"] = replace(keys["leader"], held=False)
    assert await member.wait(1) == ["read", "leader", "status"]
    assert await member.wait(60) == ["read"]


@pytest.mark.parametrize(
    "register", [None, replace(REGISTER, electing=True), replace(REGISTER, primary=N2)]
)
async def test_only_the_primary_of_the_stored_register_writes_the_clusters_keys(
    member: Member, register: Register | None
) -> None:
    await (await member.writer(primary(), register)).flush()
    assert member.store.keys.keys() == {"members/n1"}


async def test_a_standby_leader_is_the_leader_and_a_flush_outlasts_a_conflict(
    member: Member,
) -> None:
    state = standby_leader()
    member.store.keys["members/n2"] = StoredKey(b"{}", 1, held=True)
    member.store.conflicts = 1
    await (await member.writer(state, state.register)).flush()
    assert member.store.keys["leader"].value == b"n2"
    assert b"standby_leader" in member.store.keys["members/n2"].value


@pytest.mark.parametrize("leader", [b"n1", b"n2"])
async def test_an_exiting_agent_removes_only_its_own_keys(member: Member, leader: bytes) -> None:
    state, keys = primary(), member.store.keys
    await (made := await member.writer(state)).flush()
    keys["leader"] = StoredKey(leader, 1, held=True)
    state.postgres = Postgres(PgState.STOPPED)
    await made.remove_keys()
    late = asyncio.create_task(made.flush())
    await settle()
    assert "members/n1" not in keys and ("leader" in keys) is (leader == b"n2")
    assert member.store.catalog.calls == [("register", {"offer": None})]
    late.cancel()


async def test_the_keys_of_a_patroni_with_this_name_are_left_alone(member: Member) -> None:
    theirs = {"members/n1": StoredKey(PATRONI, 1, False), "leader": StoredKey(b"n1", 1, False)}
    member.store.keys |= theirs
    made = await member.writer(primary())
    await made.flush()
    await made.remove_keys()
    assert member.store.keys == theirs


async def test_a_patroni_that_starts_later_is_logged_once(
    member: Member, caplog: pytest.LogCaptureFixture
) -> None:
    member.now = 100.0
    await member.store.put(f"{BASE}/leader", b"n1")
    await member.start(standby())
    await member.store.put(f"{BASE}/members/n9", PATRONI)
    for seconds, logged in ((1, 0), (10, 1), (10, 1)):
        await member.wait(seconds)
        assert [line.args for line in caplog.records] == [("n9",)] * logged
    await member.store.remove(f"{BASE}/members/n9")
    await member.wait(10)
    assert len(caplog.records) == 1


@pytest.mark.parametrize(
    ("state", "roles"),
    [
        (primary(), ["primary"]),
        (standby(), ["replica"]),
        (standby_leader(), ["standby_leader"]),
        (standby(postgres=Postgres(PgState.ABSENT)), [None]),
        (standby(postgres=replace(STANDBY, state=PgState.STARTING)), []),
    ],
)
async def test_the_catalog_has_the_role_of_a_running_server(
    member: Member, state: State, roles: list[str | None]
) -> None:
    await member.start(state)
    offers: list[Offer | None] = [call["offer"] for _, call in member.store.catalog.calls]
    assert [offer and offer.role for offer in offers] == roles


def test_the_leader_key_outlasts_a_silence_that_causes_no_failover() -> None:
    """The silence may begin when a quarter of the TTL and one more round have passed."""
    ttl = key_ttl(Settings(name="n1", failover_timeout=30.0))
    assert 30 <= ttl * 3 / 4 - writer.SETTLED_ROUND_S < 31


def test_the_status_key_has_the_positions_of_the_slots() -> None:
    kept = KeptSlots({"n2": 5, "cdc": 7}, of_members=("n2",), own="n1")
    assert documents.status(node(primary(), slots=lambda: kept)) == {
        "optime": END,
        "slots": {"n1": END, "n2": 5, "cdc": 7},
        "retain_slots": ["n1", "n2"],
    }


def in_seconds(seconds: float) -> datetime:
    return datetime.now(UTC) + timedelta(seconds=seconds)


def test_a_request_names_a_site_only_in_place_of_a_candidate() -> None:
    for candidate, site in (("", "east"), ("n2", "")):
        wanted = ScheduledSwitchover(
            at=in_seconds(-1), leader="n1", candidate=candidate, site="east"
        )
        value = serialize(wanted)
        assert scheduled_switchover(value) == wanted and "" not in json.loads(value).values()
        assert due_switchover(primary(), value) == Switchover(
            term=3, candidate=candidate, site=site
        )
    early = serialize(replace(wanted, at=in_seconds(3600)))
    assert due_switchover(primary(), early) is None


@pytest.mark.parametrize("at", ["2030-01-01T03:00", "soon"])
def test_a_time_without_a_zone_schedules_nothing(at: str) -> None:
    value = json.dumps({"leader": "n1", "scheduled_at": at}).encode()
    assert scheduled_switchover(value) is None
    with refused("invalid_time"):
        due_switchover(primary(), value)


def watching(dcs: Any, state: State) -> tuple[FailoverKey, list[object]]:
    done: list[object] = []
    return FailoverKey(dcs, FAILOVER, node(state), post=done.append, announce=done.append), done


@pytest.mark.parametrize(
    ("state", "is_leader"), [(primary(), True), (standby_leader(), True), (standby(), False)]
)
async def test_only_a_leader_takes_a_request_even_one_from_before_an_outage(
    member: Member, state: State, is_leader: bool
) -> None:
    dcs = member.store
    await dcs.put(FAILOVER, b'{"member": "n3"}')
    key, done = watching(dcs, state)
    read, dcs.read = dcs.read, Port(Dcs, read=Unavailable("dcs", "no reply")).read
    key.start(member.runner)
    await settle()
    assert member.runner.work[-1].has_failed
    dcs.read = read
    await eventually("it has read the key", lambda: not member.runner.work[-1].has_failed)
    await member.wait(0)
    assert done == [Switchover(term=3, candidate="n3")] * is_leader
    assert ((await dcs.read(FAILOVER))[FAILOVER].value == NO_REQUEST) is is_leader


async def test_removing_the_key_cancels_a_scheduled_switchover(member: Member) -> None:
    key, _ = watching(member.store, primary())
    await key.schedule(ScheduledSwitchover(at=in_seconds(3600), leader="n1", candidate="n2"))
    await member.store.remove(FAILOVER)
    assert not await key.cancel()
    assert not await member.store.read(FAILOVER)


@pytest.mark.parametrize("answer", [CasConflict(), CasUnknown("no reply")])
@pytest.mark.parametrize("candidate", ["n1", "n2"])
async def test_a_request_that_is_not_certainly_cleared_is_not_acted_on(
    member: Member, answer: object, candidate: str
) -> None:
    value = serialize(ScheduledSwitchover(at=in_seconds(-1), leader="n1", candidate=candidate))
    dcs: Any = Port(Dcs, read={FAILOVER: Versioned(value, 1)}, cas=answer)
    dcs.watch = MemoryDcs().watch
    key, done = watching(dcs, primary())
    key.start(member.runner)
    await eventually("it reads again", lambda: dcs.called.count("read") > 3)
    assert not done
    with pytest.raises(Refused if isinstance(answer, CasConflict) else Unavailable):
        await key.cancel()
