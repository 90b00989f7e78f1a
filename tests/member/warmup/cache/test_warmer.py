"""Tests when agents survey and load, and what a switchover waits for. No server runs."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.client.replies import Reply
from pgregent.common.messages.warmup import FetchBlockMap, WarmUp, WarmupProgress
from pgregent.common.periodic.runner import Runner
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Switchover
from pgregent.core.operations.handover import candidate
from pgregent.core.state import State
from pgregent.core.types.register import SyncSet
from pgregent.member.api.schedule import ScheduledSwitchover
from pgregent.member.api.switchover import SwitchoverService
from pgregent.member.config.sections.warmup import Warmup
from pgregent.member.warmup.cache import block_map, endpoints, service, shared_buffers
from pgregent.member.warmup.cache.block_map import pack
from pgregent.member.warmup.cache.decisions import Heat
from pgregent.member.warmup.cache.endpoints import CacheEndpoints
from pgregent.member.warmup.cache.page_cache import BLOCK
from pgregent.member.warmup.cache.service import CacheWarmer, pause_after
from pgregent.member.warmup.cache.transfer import answer_part
from pgregent.member.warmup.pace import Pace
from tests.member.warmup.cache.kernel import Kernel, read_map, save_map
from tests.rigs.api.members import (
    END,
    EPOCH,
    N1,
    N2,
    N3,
    STANDBY,
    node,
    primary,
    standby,
    with_register,
)
from tests.rigs.waiting import LIMIT_S, eventually

TABLE = "base/5/6"
MB = 1 << 20
WARM = WarmupProgress(is_done=True)
LOADING = WarmupProgress(is_done=False, text="loading")
FAILED = WarmupProgress(is_done=True, text="failed")


class Member:
    """An agent's warmer, with a clock, a server and a primary's agent that the test controls."""

    key = b"key"

    def __init__(self, kernel: Kernel, state: State, monkeypatch: pytest.MonkeyPatch) -> None:
        self.kernel = kernel
        self.node = node(state)
        self.settings = Warmup()
        self.now = 1000.0
        self.activity = 0
        self.extension = ("public", "")
        self.buffers: dict[str, bytes] | Exception = {}
        self.primarys_map = kernel.data_dir / "primary's map"
        self.primarys_status = 200
        self.disk_answers = threading.Event()
        self.disk_answers.set()
        self.loadings: list[bool] = []
        """Whether each has spared the readers."""
        monkeypatch.setattr(service, "time", SimpleNamespace(monotonic=self._tick))
        monkeypatch.setattr(service, "find_room", self._find_room)
        monkeypatch.setattr(service, "_count_activity", self._count_activity)
        monkeypatch.setattr(shared_buffers, "find_extension", self._find_extension)
        monkeypatch.setattr(shared_buffers, "list_blocks", self._list_blocks)
        place = kernel.data_dir
        config: Any = SimpleNamespace(data_dir=place, state_dir=place, local_session=nullcontext)
        self.runner = Runner()
        self.warmer = CacheWarmer(
            self.node, lambda: config, lambda: self.settings, self, self.runner
        )
        self.rounds = self.runner.work[0]
        kernel.create(TABLE, 400)
        self.publish(3)

    def publish(self, blocks: int) -> None:
        known = self.primarys_map.stat().st_mtime_ns if self.primarys_map.exists() else 0
        save_map(self.primarys_map, (Heat.LASTING, TABLE, range(blocks)))
        while self.primarys_map.stat().st_mtime_ns == known:
            self.primarys_map.touch()

    @property
    def cached(self) -> int:
        return len(self.kernel.cached(TABLE))

    async def after(self, seconds: float) -> None:
        """Let so much time pass, and wait for the round that is due then."""
        self.now += seconds
        await self.warmer.look()
        await eventually("the round ends", lambda: not self.rounds.is_running, every=0.001)
        await self.warmer.look()

    async def hurry(self, ticket: str = "ticket", *, is_chosen: bool = True) -> str:
        def ask() -> WarmupProgress:
            return self.warmer.hurry(ticket, is_chosen=is_chosen)

        await eventually("the wait ends", lambda: ask().is_done, every=0.001)
        return ask().text

    async def post(self, name: str, at: str, request: FetchBlockMap) -> Reply:
        response: Any = answer_part(self.primarys_map, request).response(self.key)
        return Reply(
            name="n1",
            status=self.primarys_status,
            headers=response.headers,
            body=response.body or b"",
            key=self.key,
        )

    def _tick(self) -> float:
        self.now += 1e-6
        return self.now

    def _find_room(self, *, has_readers: bool) -> int:
        self.loadings.append(has_readers)
        self.disk_answers.wait(LIMIT_S)
        return 100 * MB

    async def _count_activity(self, conn: object) -> int:
        return self.activity

    async def _find_extension(self, conn: object) -> tuple[str, str]:
        return self.extension

    async def _list_blocks(self, config: object, schema: str, pace: Pace) -> dict[str, bytes]:
        if isinstance(self.buffers, Exception):
            raise self.buffers
        return self.buffers


Start = Callable[[State], Member]


@pytest.fixture
async def start(kernel: Kernel, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Start]:
    started: list[Member] = []

    def start_one(state: State) -> Member:
        started.append(Member(kernel, state, monkeypatch))
        return started[-1]

    yield start_one
    for member in started:
        member.disk_answers.set()
        member.rounds.cancel()


async def test_a_standby_loads_each_new_map_once_an_interval_has_passed(start: Start) -> None:
    member = start(standby())
    await member.after(0)
    assert member.cached == 3 and member.node.warmup.warm_bytes == 3 * BLOCK
    member.publish(5)
    await member.after(29)
    assert member.cached == 3
    await member.after(2)
    await member.after(31)
    assert member.cached == 5 and len(member.loadings) == 2


async def test_the_work_runs_by_itself_until_the_agent_ends(start: Start) -> None:
    member = start(standby())
    member.disk_answers.clear()
    member.warmer.start()
    await eventually("loading begins", lambda: member.loadings, every=0.001)
    await member.runner.end()
    assert not member.rounds.is_running


async def test_a_standby_keeps_the_wal_that_its_promotion_reads(start: Start) -> None:
    member = start(standby(postgres=replace(STANDBY, replay_lsn=END - MB)))
    member.kernel.create(wal := "pg_wal/000000030000000000000004", 16 * MB // BLOCK)
    await member.after(0)
    assert member.kernel.cached(wal)


@pytest.mark.parametrize(
    "make",
    [
        lambda: standby(nofailover=True),
        lambda: standby(priority=0),
        lambda: standby(postgres=replace(STANDBY, fault="hangs")),
        lambda: with_register(standby(), electing=True),
        lambda: with_register(standby(), primary=N3),
    ],
    ids=["nofailover", "priority", "fault", "election", "no serving primary"],
)
async def test_some_members_load_nothing_and_delay_nothing(
    start: Start, make: Callable[[], State]
) -> None:
    member = start(make())
    await member.after(0)
    assert member.warmer.hurry("ticket").is_done
    await member.after(0)
    assert not member.loadings


async def test_turning_the_warmup_off_removes_the_map_and_the_status(start: Start) -> None:
    member = start(standby())
    await member.after(0)
    member.settings = Warmup(cache=False)
    await member.after(0)
    assert not member.kernel.map_path.exists() and not member.node.warmup.warm_bytes
    assert member.warmer.hurry("ticket") == WARM


async def test_readers_are_spared_for_an_hour_unless_the_member_is_chosen(start: Start) -> None:
    member = start(standby())
    await member.after(0)
    for seconds, blocks in ((31, 700), (31, 900), (3000, 0), (700, 0), (31, 900)):
        member.activity += blocks
        member.publish(3)
        await member.after(seconds)
    await member.hurry("one of two", is_chosen=False)
    await member.hurry("the only one")
    assert member.loadings == [False, False, True, True, False, True, True, False]


async def test_a_former_primarys_clients_count_as_readers_only_once(start: Start) -> None:
    member = start(standby())
    member.activity = 5000
    await member.after(0)
    member.publish(3)
    await member.after(31)
    assert member.loadings == [True, False]


@pytest.mark.parametrize(
    ("is_large", "has_readers", "is_current", "is_trusted"),
    [
        (True, False, True, True),
        (False, False, True, False),
        (True, True, True, False),
        (True, False, False, False),
    ],
)
async def test_a_candidate_that_has_loaded_a_large_map_answers_without_a_pass(
    start: Start,
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_large: bool,
    has_readers: bool,
    is_current: bool,
    is_trusted: bool,
) -> None:
    monkeypatch.setattr(block_map, "_LARGE", 0 if is_large else MB)
    member = start(standby())
    member.publish(10)
    member.activity = 5000 if has_readers else 0
    await member.after(0)
    member.kernel.drop_all()
    if not is_current:
        member.publish(10)
    assert await member.hurry() == ""
    assert member.cached == (0 if is_trusted else 10)


async def test_a_switchover_replaces_a_slow_round_and_shows_its_progress(start: Start) -> None:
    member = start(standby())
    member.settings = Warmup(max_rate=1)
    member.publish(400)
    await member.warmer.look()
    await eventually("loading begins", lambda: member.cached, every=0.001)
    member.settings = Warmup()
    progress = member.warmer.hurry("ticket")
    assert not progress.is_done and "of 3 MB" in progress.text
    assert await member.hurry() == ""
    assert member.cached == 400 and len(member.loadings) == 2


async def test_a_fast_round_that_a_fault_has_interrupted_is_resumed_at_once(start: Start) -> None:
    member = start(standby())
    await member.after(0)
    member.publish(5)
    member.warmer.hurry("ticket")
    member.node.state.postgres = replace(STANDBY, fault="hangs")
    await member.after(0)
    assert member.cached == 3
    member.node.state.postgres = STANDBY
    await member.after(0)
    assert member.cached == 5


@pytest.mark.parametrize(("lag", "waits"), [(64 * MB, False), (65 * MB, True)])
async def test_loading_waits_while_replay_lags_by_64_mb(
    start: Start, lag: int, waits: bool
) -> None:
    member = start(standby(postgres=replace(STANDBY, replay_lsn=END - lag)))
    member.disk_answers.clear()
    assert not member.warmer.hurry("ticket").is_done
    await eventually("loading begins", lambda: member.loadings, every=0.001)
    member.disk_answers.set()
    assert ("replay" in await member.hurry()) == waits, "replay does not go first"
    await member.warmer.look()
    assert (member.cached, bool(member.node.warmup.cache_note)) == (0 if waits else 3, waits)
    member.node.state.postgres = STANDBY
    await member.after(0)
    assert (member.cached, member.node.warmup.cache_note) == (3, "")


async def test_a_failure_ends_the_wait_and_is_reported_if_it_lasts(start: Start) -> None:
    member = start(standby())
    member.primarys_status = 500
    assert "500" in await member.hurry()
    await member.after(0)
    assert not member.node.warmup.cache_failure
    member.settings = member.settings.model_copy(update={"interval": 0})
    await member.after(0)
    assert "500" in member.node.warmup.cache_failure and not member.runner.problems
    member.primarys_status = 200
    assert await member.hurry("another") == ""
    assert member.cached == 3 and not member.node.warmup.cache_failure


async def test_a_round_that_hangs_is_reported_and_ends_the_wait(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "_ROUNDS", replace(service._ROUNDS, time_limit=0.001))
    member = start(standby())
    member.disk_answers.clear()
    assert "hangs" in await member.hurry()
    await member.warmer.look()
    assert member.runner.problems and not member.node.warmup.cache_failure


async def test_a_primary_that_sends_no_map_is_noted(start: Start) -> None:
    member = start(standby())
    member.primarys_status = 403
    assert "`restapi`" in await member.hurry()
    assert "`restapi`" in member.node.warmup.cache_note
    member.primarys_status = 200
    await member.after(31)
    assert not member.node.warmup.cache_note


@pytest.mark.parametrize(
    ("seconds", "plan", "settings", "is_fast"),
    [
        (100, {}, {}, True),
        (130, {}, {}, False),
        (100, {"candidate": "n2"}, {}, True),
        (100, {"candidate": "n3"}, {}, False),
        (100, {"site": "b"}, {"site": "b"}, True),
        (100, {"site": "a"}, {"site": "b"}, False),
        (130, {}, {"failback_member": "n2"}, True),
        (130, {}, {"site": "b", "failback_site": "b"}, True),
        (130, {}, {"site": "b", "failback_site": "a"}, False),
    ],
)
async def test_a_standby_hurries_before_a_change_that_may_promote_it(
    start: Start, seconds: int, plan: dict[str, str], settings: dict[str, str], is_fast: bool
) -> None:
    member = start(standby())
    await member.after(0)
    member.publish(5)
    member.node.state.settings = replace(member.node.state.settings, **settings)
    at = datetime.fromtimestamp(EPOCH + seconds, UTC)
    member.node.scheduled_switchover = ScheduledSwitchover(
        at=at, leader="n1", **{"candidate": "", **plan}
    )
    await member.after(0)
    assert member.cached == (5 if is_fast else 3)


async def test_a_primary_surveys_once_before_a_scheduled_switchover(start: Start) -> None:
    member = start(primary(failback_member="n1"))
    await member.after(0)
    assert not member.kernel.map_path.exists()
    at = datetime.fromtimestamp(EPOCH + 100, UTC)
    member.node.scheduled_switchover = ScheduledSwitchover(at=at, leader="n1", candidate="n2")
    for block in (0, 1):
        member.kernel.touch(TABLE, [block])
        member.node.state.epoch += 40
        await member.after(0)
    assert read_map(member.kernel.map_path) == {(Heat.LASTING, TABLE): 1}


async def test_a_new_primary_loads_before_it_surveys_and_rests_while_idle(start: Start) -> None:
    async def listed_after(block: int) -> int:
        member.kernel.touch(TABLE, [block])
        await member.after(31)
        return read_map(member.kernel.map_path)[Heat.LASTING, TABLE]

    member = start(primary(nofailover=True))
    save_map(member.kernel.map_path, (Heat.LASTING, TABLE, [0]))
    assert [await listed_after(block) for block in (1, 2, 3, 4)] == [1, 0b111, 0b1111, 0b1111]
    member.activity += 201
    assert [await listed_after(block) for block in (5, 6, 7)] == [0x3F, 0x7F, 0x7F]
    assert await member.hurry() == ""
    assert await listed_after(8) == 0xFF and member.loadings == [False]


async def test_a_primary_surveys_although_its_loading_has_failed(start: Start) -> None:
    member = start(primary())
    (table := member.kernel.data_dir / "base/5/7").symlink_to("6")
    save_map(member.kernel.map_path, (Heat.LASTING, "base/5/7", [0]))
    assert await member.hurry()
    table.unlink()
    assert await member.hurry("another") == ""
    assert len(member.loadings) == 1 and not read_map(member.kernel.map_path)


async def test_a_switchover_renews_no_large_map(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(block_map, "_LARGE", 0)
    member = start(primary())
    save_map(member.kernel.map_path, (Heat.LASTING, TABLE, [0]))
    assert await member.hurry() == ""
    assert not member.loadings and read_map(member.kernel.map_path)


async def test_a_switchover_does_not_wait_long_for_a_new_map(start: Start) -> None:
    member = start(primary())
    member.disk_answers.clear()
    assert not member.warmer.hurry("ticket").is_done
    member.now += 60
    assert member.warmer.hurry("ticket") == WARM


async def test_shared_buffers_are_measured_or_said_to_be_unknown(start: Start) -> None:
    async def after(seconds: float) -> tuple[int | None, str]:
        await member.after(seconds)
        hottest = read_map(member.kernel.map_path).get((Heat.SHARED_BUFFERS, TABLE))
        return hottest, member.node.warmup.cache_note.partition("unknown: ")[2]

    member = start(primary())
    member.extension = ("", "create it")
    member.buffers = {TABLE: pack(1)}
    await member.after(0)
    assert [await after(31) for _ in range(3)] == [(None, "create it")] * 3
    member.extension = ("public", "")
    assert await after(31) == (1, "")
    member.buffers = {TABLE: pack(2)}
    assert await after(31) == (1, ""), "the costly listing is repeated in every round"
    member.now += 600
    assert await member.hurry() == "" and await after(0) == (1, "")
    member.activity += 201
    assert await after(31) == (2, "")
    member.buffers = Refused("temp_file_limit")
    assert await after(601) == (2, "pg_buffercache has failed (temp_file_limit)")
    member.buffers = {TABLE: pack(4)}
    member.activity += 201
    assert await after(601) == (4, "")
    member.extension = ("", "create it")
    assert await after(31) == (None, "create it")


@pytest.mark.parametrize(("cpu_seconds", "pause"), [(0.01, 30), (2.4, 300), (1000, 3600)])
def test_costly_rounds_are_rarer(cpu_seconds: float, pause: int) -> None:
    pace = Pace(share=1)
    pace.cpu_seconds = cpu_seconds
    assert pause_after(pace, Warmup()) == pytest.approx(pause)


class Cluster:
    """The endpoints of a member, whose warmer and whose peers answer as `progress` says."""

    key = b"key"

    def __init__(self, state: State, **progress: WarmupProgress) -> None:
        sync_set = SyncSet(primary=N1, k=1, members=(N2, N3))
        self.state = with_register(state, sync_sets=(sync_set,))
        self.progress = {"n1": WARM, **progress}
        self.wait = 120.0
        self.asked: list[tuple[str, bool]] = []
        """Each member that was asked, and whether it was told that it takes over."""
        for name in state.peers:
            self.change(name, api_url=name, eligible=True, dcs_ok=True)
        self.endpoints = CacheEndpoints(state, self, self)

    def change(self, name: str, **changes: Any) -> None:
        peer = self.state.peers[name]
        peer.record = replace(peer.record, **changes)

    def settings(self) -> Any:
        return SimpleNamespace(wait=self.wait)

    def hurry(self, ticket: str, *, is_chosen: bool = False) -> WarmupProgress:
        self.asked.append((self.state.me.name, is_chosen))
        return self.progress[self.state.me.name]

    async def ask(self, name: str, at: str, request: WarmUp) -> WarmupProgress:
        self.asked.append((name, request.candidate == name))
        if name not in self.progress:
            raise Unavailable("peer", "no response")
        return self.progress[name]

    async def warm_up(self, candidate: str = "", term: int = 3) -> WarmupProgress:
        request = WarmUp(ticket="ticket", term=term, candidate=candidate, site="")
        return await self.endpoints._warm_up(request)

    async def successor(self) -> str:
        """Start a switchover, and return the standby that the core chooses."""
        posted: list[Any] = []
        warm_standby = self.endpoints.warm_standby

        def post(event: Any) -> None:
            posted.append(event)
            self.state.operations.last.switchovers += 1

        service = SwitchoverService(node(self.state), post, None, None, None, warm_standby)
        await service.start(Switchover(term=3))
        return candidate(self.state, posted[0]).incarnation.name


@pytest.mark.parametrize("other", [LOADING, FAILED])
@pytest.mark.parametrize(("warm", "cold"), [("n2", "n3"), ("n3", "n2")])
async def test_the_first_warm_standby_ends_the_wait_and_takes_over(
    warm: str, cold: str, other: WarmupProgress
) -> None:
    cluster = Cluster(primary(), **{warm: LOADING, cold: other})
    cluster.change(cold, position=replace(STANDBY.position, lsn=END))
    progress = await cluster.warm_up()
    assert not progress.is_done and progress.wait == 120
    assert f"{warm}: loading" in progress.text and "n1" not in progress.text
    assert await cluster.successor() == cold
    cluster.progress[warm] = WARM
    assert await cluster.warm_up() == replace(WARM, wait=120)
    assert await cluster.successor() == warm
    assert not any(is_chosen for _, is_chosen in cluster.asked)
    cluster.change(warm, eligible=False)
    assert await cluster.successor() == cold


@pytest.mark.parametrize(
    ("n3", "named"), [({"replay_lsn": END - 65 * MB}, ""), ({"priority": 0}, ""), ({}, "n2")]
)
async def test_a_standby_that_will_not_take_over_is_not_asked(
    n3: dict[str, int], named: str
) -> None:
    cluster = Cluster(primary(), n2=LOADING, n3=WARM)
    cluster.change("n3", **n3)
    assert not (await cluster.warm_up(named)).is_done
    assert cluster.asked == [("n1", False), ("n2", True)]


async def test_the_candidates_are_asked_after_the_survey_and_may_fail() -> None:
    cluster = Cluster(primary(), n1=LOADING, n2=FAILED)
    assert await cluster.warm_up() == replace(LOADING, text="n1: loading", wait=120)
    cluster.progress["n1"] = WARM
    progress = await cluster.warm_up()
    assert progress.is_done and "n2: failed; n3: its agent" in progress.text


@pytest.mark.parametrize("obstacle", ["wait", "fault", "term"])
async def test_nobody_is_asked_if_waiting_is_of_no_use(obstacle: str) -> None:
    cluster = Cluster(primary(), n2=LOADING, n3=LOADING)
    if obstacle == "wait":
        cluster.wait = 0
    if obstacle == "fault":
        cluster.state.postgres = replace(cluster.state.postgres, fault="hangs")
    assert await cluster.warm_up(term=2 if obstacle == "term" else 3) == WARM
    assert not cluster.asked


async def test_a_standby_hurries_only_for_the_present_primary() -> None:
    cluster = Cluster(standby(), n2=LOADING)
    assert await cluster.warm_up(term=2) == WARM
    assert await cluster.warm_up() == await cluster.warm_up("n2") == LOADING
    assert cluster.asked == [("n2", False), ("n2", True)]


@pytest.mark.parametrize("make", [primary, standby])
async def test_patronis_route_waits_on_any_member_but_not_for_long(
    monkeypatch: pytest.MonkeyPatch, make: Callable[[], State]
) -> None:
    monkeypatch.setattr(endpoints, "_POLL_S", 0.001)
    cluster = Cluster(make(), n1=LOADING, n2=WARM)
    waiting = asyncio.create_task(cluster.endpoints.wait_for_candidates(Switchover(term=3)))
    await eventually("it asks again", lambda: len(cluster.asked) > 1, every=0.001)
    cluster.progress["n1"] = WARM
    await waiting
    cluster.progress["n1"] = LOADING
    monkeypatch.setattr(endpoints, "_REST_WAIT_S", 0.01)
    async with asyncio.timeout(LIMIT_S):
        await cluster.endpoints.wait_for_candidates(Switchover(term=3))
