"""Tests what the server is asked to do for the core's effects, and what the core then learns. The
simulator has its own executor, so no story checks this one."""

import asyncio
import logging
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import pytest

from pgregent.common.ports.postgres import Answer, Donor, PostgresServer, Upgrades, Upstream
from pgregent.core import effects as do
from pgregent.core import events
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import Done, Event, Failed, Probed, Sealed, Switchover, UpgradeEnded
from pgregent.core.replication.upstream import REMOTE
from pgregent.core.state.operations import Leaving, SwitchingOver
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.register import Incarnation, Position
from pgregent.member.agent import execute
from pgregent.member.agent.execute import Executor
from tests.member.agent.parts import Clock, Port, settle
from tests.rigs.api.members import (
    LOOPBACK,
    N1,
    N2,
    N3,
    NOW,
    PRIMARY,
    REGISTER,
    STANDBY,
    record,
    standby,
)

NOBODY = placeholder_names()
SYNC_SET = REGISTER.sync_set
NAMES = f'ANY 1 ("{N2.label}")'
FROM_N1, FROM_N3 = (Upstream(name=name, host=LOOPBACK, port=5432) for name in ("n1", "n3"))
OTHER_CLUSTER = Upstream(name="the other cluster", host="far", port=5432)
VOTE = Sealed(round=2, position=Position(3, 100), newest_history=3)
PROMOTED = events.Promoted(timeline=4, parent=3, start=100)
UPGRADE: Any = "an upgrade"
RESTORE: Any = "a restore"
BARRIER = do.Barrier(sync_set=SYNC_SET, term=3, number=1)
STOP = do.Stop(immediate=False)
PREPARE_CLONE = do.PrepareClone(source=N1, term=3)
SCRIPT = do.RunScript("pre_promote", 1, ("fence",))


class Member:
    """The executor of n2."""

    def __init__(self) -> None:
        votes = dict.fromkeys(("seal", "catch_up", "read_wal_end", "complete_wal"), VOTE)
        self.server: Any = Port(
            PostgresServer,
            observe=STANDBY,
            followed=OTHER_CLUSTER,
            processes=(1, 2),
            promote=PROMOTED,
            initdb="42",
            rewind=100,
            **votes,
        )
        self.upgrades: Any = Port(Upgrades, run=events.Upgraded("43", 100), install=True)
        self.state = standby()
        self.clock = Clock()
        self.records = {"n1": record(N1, PRIMARY, serving=True), "n3": record(N3, STANDBY)}
        self.posted: list[Event] = []
        self.bugs: list[Exception] = []
        self.executor = Executor(
            self.server,
            self.clock,
            self.posted.append,
            lambda: self.records,
            self.state,
            upgrades=self.upgrades,
        )

    async def run(self, effect: Any) -> list[Any]:
        """Return the events that follow."""
        self.posted.clear()
        self.executor.start(effect)
        await settle()
        return [*self.posted]

    async def hang_in(self, effect: Any, method: str) -> asyncio.Future[object]:
        future = asyncio.Future[object]()
        self.server.answers[method] = self.upgrades.answers[method] = future
        assert not await self.run(effect)
        return future

    @property
    def asked(self) -> list[tuple[str, dict[str, Any]]]:
        return [call for call in self.server.calls if call[0] not in ("observe", "followed")]


@pytest.fixture
async def member(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Member]:
    made = Member()
    monkeypatch.setattr(execute, "report_failure", lambda _, error: made.bugs.append(error))
    yield made
    made.executor.close()


async def test_a_primary_starts_with_its_synchronous_standbys_and_its_deadline(
    member: Member,
) -> None:
    start = do.Start(3, SYNC_SET, None, 77.0)
    assert await member.run(start) == [Done(start, None, STANDBY)]
    role = {"label": N2.label, "names": NAMES, "upstream": None, "standby": False}
    assert member.asked == [
        ("start", {**role, "deadline": 77.0, "standbys": ("n2",)}),
        ("ensure_roles", {}),
    ]


@pytest.mark.parametrize(
    ("upstream", "source", "called"),
    [(N1, FROM_N1, ""), (REMOTE, OTHER_CLUSTER, "n2"), (None, None, "")],
)
async def test_a_standby_could_confirm_no_commit_if_it_were_promoted(
    member: Member, upstream: Incarnation | None, source: Upstream | None, called: str
) -> None:
    role = {"label": called or N2.label, "names": NOBODY, "upstream": source}
    await member.run(do.Start(3, None, upstream, application_name=called))
    assert member.asked == [("start", {**role, "standby": True, "deadline": None})]
    if upstream is not None:
        follow = do.Follow(upstream, 3, called)
        assert await member.run(follow) == [Done(follow)]
        assert member.asked[1:] == [("follow", role)]


SEALING = {"round_": 2, "names": NOBODY}
FETCHING = {**SEALING, "source": FROM_N3, "until": 100}


@pytest.mark.parametrize(
    ("effect", "method", "arguments", "result"),
    [
        (do.Seal(2, True), "seal", {**SEALING, "read_archive": True}, VOTE),
        (do.CompleteWal(round=2, source=N3, until=100), "complete_wal", FETCHING, VOTE),
        (
            do.CatchUp(round=2, source=N3, until=100, later_timeline=True),
            "catch_up",
            {**FETCHING, "later_timeline": True},
            VOTE,
        ),
        (
            do.Promote(term=4, standbys=("n3",), sent_lsn=9, accepts_loss=True),
            "promote",
            {"term": 4, "names": NOBODY, "standbys": ("n3",), "sent": 9, "accepts_loss": True},
            PROMOTED,
        ),
        (
            do.Promote(term=4, standbys=(), missing_wal=MissingWal.ANY),
            "promote",
            {"term": 4, "names": NOBODY, "missing_wal": MissingWal.ANY},
            PROMOTED,
        ),
        (
            do.ApplySyncSet(sync_set=SYNC_SET, checkpoint=False, all_walsenders=True),
            "apply_names",
            {"names": NAMES, "checkpoint": False, "all_walsenders": True, "standbys": ("n2",)},
            None,
        ),
        (BARRIER, "barrier", {"names": NAMES}, None),
        (do.Checkpoint(1), "checkpoint", {}, None),
        (PREPARE_CLONE, "prepare_clone", {"source": FROM_N1}, None),
        (replace(PREPARE_CLONE, donor=N1), "prepare_clone", {"source": FROM_N1}, None),
        (
            replace(PREPARE_CLONE, donor=N3, basebackup=True),
            "prepare_clone",
            {"source": FROM_N1, "donor": Donor(FROM_N3, 3), "basebackup": True},
            None,
        ),
    ],
)
async def test_a_failover_and_background_work_wait_for_no_observation(
    member: Member, effect: Any, method: str, arguments: dict[str, Any], result: Any
) -> None:
    assert await member.run(effect) == [Done(effect, result)]
    assert member.server.calls == [(method, arguments)]


@pytest.mark.parametrize(
    ("effect", "method", "arguments", "result"),
    [
        (STOP, "stop", {"immediate": False}, None),
        (do.AdmitClients(), "admit", {}, None),
        (do.ReadWalEnd(2), "read_wal_end", {"round_": 2}, VOTE),
        (
            do.RepairWal(N3, 50, VOTE.position),
            "repair_wal",
            {"source": FROM_N3, "start": 50, "until": VOTE.position},
            None,
        ),
        (do.Initdb(), "initdb", {}, events.Created("42")),
        (
            do.PrepareRewind(source=N1, term=3, lost_from=50),
            "prepare_rewind",
            {"source": FROM_N1, "lost_from": 50},
            None,
        ),
        (do.Rewind(source=N1, term=3), "rewind", {"source": FROM_N1}, events.Rewound(100)),
        (
            do.BeginRepair(source=N1, may_be_only_copy=True),
            "begin_repair",
            {"source": FROM_N1, "may_be_only_copy": True},
            None,
        ),
        (
            do.Clone(source=N1, term=3, donor=N3),
            "clone",
            {"source": FROM_N1, "donor": Donor(FROM_N3, 3)},
            None,
        ),
        (
            do.Clone(source=N1, term=3, backup_of="42"),
            "restore_backup",
            {"system_id": "42", "newest": 3},
            None,
        ),
        (
            do.SetAside(restore=RESTORE, install=True, has_data=True),
            "set_aside",
            {"restore": RESTORE, "install": True},
            None,
        ),
    ],
)
async def test_the_core_sees_the_server_after_a_change_of_its_process_or_data(
    member: Member, effect: Any, method: str, arguments: dict[str, Any], result: Any
) -> None:
    assert await member.run(effect) == [Done(effect, result, STANDBY)]
    assert member.server.calls == [(method, arguments), ("observe", {})]


@pytest.mark.parametrize("operation", ["switchover", "leaving"])
async def test_a_checkpoint_knows_that_it_precedes_a_handover(
    member: Member, operation: str
) -> None:
    under_way = {
        "switchover": SwitchingOver(since=NOW, request=Switchover(term=3)),
        "leaving": Leaving(since=NOW, cluster=False),
    }
    setattr(member.state.operations, operation, under_way[operation])
    await member.run(do.Checkpoint(1))
    assert member.asked == [("checkpoint", {"hands_over": True})]


@pytest.mark.parametrize(
    ("error", "code"), [(Refused("no room", "disk_full"), "disk_full"), (KeyError("no room"), "")]
)
async def test_the_core_learns_of_every_failure_and_only_a_bug_has_a_traceback(
    member: Member, caplog: pytest.LogCaptureFixture, error: Exception, code: str
) -> None:
    member.server.answers |= {"stop": error, "barrier": error}
    member.upgrades.answers["revert"] = error
    for effect, seen in ((STOP, STANDBY), (BARRIER, None)):
        [failed] = await member.run(effect)
        assert failed == Failed(effect, str(error), seen) and failed.reason.code == code
    revert = do.RevertUpgrade()
    assert await member.run(revert) == [UpgradeEnded(revert, str(error), None, STANDBY)]
    assert len([line for line in caplog.records if line.exc_info]) == (0 if code else 3)


async def test_a_member_without_an_address_is_neither_followed_nor_probed(member: Member) -> None:
    member.records = {"n1": replace(member.records["n1"], host="")}
    for other in (N1, N3):
        [failed] = await member.run(do.Follow(other, 3))
        assert isinstance(failed, Failed) and other.name in failed.reason
        [probed] = await member.run(do.Probe(other.name))
        assert not probed.answered and not probed.refused
    assert not member.asked and not member.bugs


@pytest.mark.parametrize(
    ("answer", "answered", "refused"),
    [
        (Answer.ANSWERED, True, False),
        (Answer.REFUSED, False, True),
        (Answer.SILENT, False, False),
        (Unavailable("postgres", "no descriptor is left"), False, False),
    ],
)
async def test_only_a_refused_connection_shows_that_a_primary_has_stopped(
    member: Member, answer: object, answered: bool, refused: bool
) -> None:
    """A silent one may be suspended or busy."""
    member.server.answers["probe"] = answer
    probed = Probed(name="n1", answered=answered, refused=refused, asked_at=NOW)
    assert await member.run(do.Probe("n1")) == [probed]
    assert member.asked == [("probe", {"host": LOOPBACK, "port": 5432})]


async def test_a_deadline_counts_from_its_request_once_the_guard_has_it(member: Member) -> None:
    guard = await member.hang_in(do.Deadline(at=77.0, grace=1.0, slack=2.0), "set_deadline")
    member.clock.at += 3
    guard.set_result(None)
    await settle()
    assert member.posted == [events.DeadlineConfirmed(at=77.0, asked_at=NOW, slack=2.0)]
    assert member.asked == [("set_deadline", {"at": 77.0, "grace": 1.0, "slack": 2.0})]


@pytest.mark.parametrize("is_confirmed", [True, False])
async def test_a_short_lease_counts_only_if_the_guard_confirms_it(
    member: Member, is_confirmed: bool
) -> None:
    member.server.answers["suspend_at"] = is_confirmed
    suspend = do.Suspend(77.0, 1)
    assert await member.run(suspend) == [events.SuspendConfirmed(suspend)] * is_confirmed


@pytest.mark.parametrize("postmaster", [2, None])
async def test_a_failed_renewal_is_logged_unless_the_server_has_exited(
    member: Member, caplog: pytest.LogCaptureFixture, postmaster: int | None
) -> None:
    error = Unavailable("guard", "does not answer")
    member.server.answers |= {"set_deadline": error, "suspend_at": error}
    member.server.answers["processes"] = 1, postmaster
    assert not await member.run(do.Deadline(at=77.0)) and not await member.run(do.Suspend(77.0, 1))
    assert caplog.text.count("does not answer") == (2 if postmaster else 0)
    assert not member.bugs


@pytest.mark.parametrize(
    ("effect", "method"),
    [
        (do.Slots(members=()), "keep_slots"),
        (do.EndWalsender(member="n3", pid=9, flush_lsn=100), "end_walsender"),
        (do.Deadline(at=77.0), "set_deadline"),
        (do.Suspend(77.0, 1), "suspend_at"),
        (do.Probe("n1"), "probe"),
    ],
)
async def test_a_bug_in_repeated_work_is_a_finding(
    member: Member, effect: Any, method: str
) -> None:
    member.server.answers[method] = bug = KeyError()
    await member.run(effect)
    assert member.bugs == [bug]


async def test_slots_are_copied_from_the_serving_primary_of_the_highest_term(
    member: Member,
) -> None:
    async def primary() -> Upstream | None:
        await member.run(do.Slots(members=("n3",)))
        return member.asked.pop()[1].get("primary")

    member.records["n3"] = replace(member.records["n3"], register=replace(REGISTER, term=4))
    member.records["n4"] = replace(member.records["n1"], register=None)
    assert await primary() == FROM_N1
    member.records["n3"] = replace(member.records["n3"], serving=True)
    assert await primary() == FROM_N3
    member.records = {}
    member.server.calls.clear()
    assert await primary() is None


async def test_sessions_are_ended_without_an_answer(member: Member) -> None:
    assert not await member.run(do.EndIdleReaders(begun_before=5.0))
    assert not await member.run(do.EndWalsender(member="n3", pid=9, flush_lsn=100))
    assert member.server.called == ["end_idle_readers", "end_walsender"]


async def test_an_effect_cancels_only_the_unfinished_one_of_its_kind(member: Member) -> None:
    barrier = await member.hang_in(BARRIER, "barrier")
    clone = await member.hang_in(PREPARE_CLONE, "prepare_clone")
    script = await member.hang_in(SCRIPT, "run_script")
    drain = await member.hang_in(do.DrainConsumers(UPGRADE), "drain")
    slots = await member.hang_in(do.Slots(members=()), "keep_slots")
    seal = await member.hang_in(do.Seal(2), "seal")
    left = {barrier, clone, script, drain, slots, seal}
    set_aside = do.SetAside(restore=RESTORE, install=True, has_data=True)
    for effect, replaced in (
        (do.Checkpoint(1), None),
        (STOP, seal),
        (do.KillScript(), script),
        (do.RevertUpgrade(), drain),
        (set_aside, clone),
    ):
        await member.run(effect)
        assert {one for one in left if one.cancelled()} == {replaced} - {None}
        left.discard(replaced)
    assert member.server.called.count("run_script") == 1
    member.executor.close()
    await settle()
    assert barrier.cancelled() and slots.cancelled()


async def test_a_poll_waits_for_a_change_of_the_server_but_not_forever(member: Member) -> None:
    await member.hang_in(BARRIER, "barrier")
    await member.executor.wait_until_idle(3600.0)
    stop = await member.hang_in(STOP, "stop")
    await member.executor.wait_until_idle(0.0)
    waiting = asyncio.create_task(member.executor.wait_until_idle(3600.0))
    await settle()
    assert not waiting.done()
    stop.set_result(None)
    await settle()
    assert waiting.done()


async def test_the_core_learns_how_a_script_has_ended(member: Member) -> None:
    member.server.answers["run_script"] = "exit code 1"
    assert await member.run(SCRIPT) == [events.ScriptEnded(SCRIPT, "exit code 1")]


async def test_a_failed_search_for_losses_is_not_an_empty_one(member: Member) -> None:
    search = do.FindLosses("n3", True, NOW)
    member.server.answers["find_losses"] = found = events.LossesFound(effect=search, backup="one")
    assert await member.run(search) == [found]
    assert member.asked == [("find_losses", {"effect": search, "candidate": FROM_N3})]
    member.server.answers["find_losses"] = KeyError()
    [failed] = await member.run(search)
    assert failed.failure
    [failed] = await member.run(do.FindLosses("", True, NOW))
    assert failed.has_unlogged is None


@pytest.mark.parametrize(
    ("effect", "method", "result", "seen"),
    [
        (do.PrepareUpgrade(UPGRADE), "prepare", None, None),
        (do.DrainConsumers(UPGRADE), "drain", None, None),
        (do.RunUpgrade(UPGRADE), "run", events.Upgraded("43", 100), None),
        (do.CopyUpgrade(UPGRADE, N1), "copy", None, None),
        (do.InstallUpgrade(UPGRADE, keep=True), "install", events.Installed(True), STANDBY),
        (do.ConcludeUpgrade(UPGRADE), "conclude", None, None),
        (do.RemoveOldVersion(UPGRADE), "remove_old", None, None),
        (do.RevertUpgrade(), "revert", None, STANDBY),
    ],
)
async def test_a_step_of_an_upgrade_is_done_before_it_is_reported(
    member: Member, effect: Any, method: str, result: Any, seen: Any
) -> None:
    assert await member.run(effect) == [UpgradeEnded(effect, "", result, seen)]
    assert member.upgrades.called == [method]
    member.upgrades.answers[method] = TimeoutError()
    [ended] = await member.run(effect)
    assert ended.failure, "an error without a text counts as a success"


async def test_the_log_names_the_source_and_the_duration_of_a_base_backup(
    member: Member, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    backup = await member.hang_in(replace(PREPARE_CLONE, donor=N3), "prepare_clone")
    member.clock.at += 70
    backup.set_result(None)
    await settle()
    assert [line.args for line in caplog.records] == [("n3", 70)]
