"""`pgregent restore` chooses a member, has all members check the data, and follows the cut-over.
The agents are those of `agents.py`."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.client.statuses import Statuses
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import CutOver
from pgregent.core.operations.restore import begin_cut_over
from pgregent.operations.backups.restore import workspace
from pgregent.operations.backups.restore.client import Restore, choose_member, standbys_to_prefer
from pgregent.operations.backups.restore.cut_over import old_data_dir
from pgregent.operations.backups.restore.messages import (
    ArchiveOutcome,
    ArchiveWal,
    CancelPreparation,
    CheckMember,
    DiscardLeftovers,
    FetchMemberState,
    PlanRestore,
    PrepareRestore,
    RecoveryStep,
    StartCutOver,
    UndoPlan,
)
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.client.output import Steps
from pgregent.operations.jobs.table import WATCHED_FOR_S
from tests.operations.backups.restore.agents import PLAN, PREPARED, Agents, running_agents
from tests.operations.backups.restore.files import prepared_in, restore_of
from tests.rigs.api.members import N1, N2, N3, REGISTER, SYSTEM_ID
from tests.rigs.refusals import refused
from tests.rigs.waiting import eventually

LSN = ("--lsn", "0/3000000")
EARLIER = restore_of(id=5, member=N1, term=3, old_primary=N3)
UNDER_WAY = replace(EARLIER, unfenced=REGISTER.sync_sets)


@pytest.fixture
async def agents(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Agents]:
    async with running_agents(tmp_path, monkeypatch) as made:
        yield made


def statuses(agents: Agents, *silent: str) -> Statuses:
    return Statuses({n: None if n in silent else a.status() for n, a in agents.agents.items()})


def command(agents: Agents, **options: Any) -> Restore:
    made = Restore(agents.target, statuses(agents), RestoreRequest(), (), False, **options)
    made.require_no_other()
    return made


async def ask(agents: Agents, kind: type[Any], run: str = "other", **fields: Any) -> Any:
    """Send one request to n1, by default as another command."""
    if issubclass(kind, RecoveryStep):
        fields.setdefault("wanted", RestoreRequest())
    request = kind(run=run, after=0, stopped=(), **fields)
    return await asyncio.to_thread(agents.target.ask, "n1", request)


# --- the member that restores ------------------------------------------------------------------


async def test_the_primary_restores_unless_another_is_named_or_it_is_away(agents: Agents) -> None:
    agents["n3"].reported["register"] = replace(agents["n3"].status().register, seq=9)
    assert choose_member(statuses(agents), None, (), undo=False) == "n1"
    assert choose_member(statuses(agents), "n2", (), undo=False) == "n2"
    assert choose_member(statuses(agents, "n1"), None, (), undo=False) == "n3"
    with refused("unknown_member", "n4"):
        choose_member(statuses(agents), "n4", (), undo=False)
    with pytest.raises(Unavailable, match="n2"):
        choose_member(statuses(agents, "n2"), "n2", (), undo=False)


async def test_an_undo_goes_back_to_the_data_of_the_old_primary(agents: Agents) -> None:
    with refused("nothing_to_undo"):
        choose_member(statuses(agents), None, (), undo=True)
    agents.set_last_restore(EARLIER)
    assert choose_member(statuses(agents), None, (), undo=False) == "n1"
    assert choose_member(statuses(agents), None, (), undo=True) == "n3"
    with refused("", "n3", "--member"):
        choose_member(statuses(agents, "n3"), None, (), undo=True)
    assert choose_member(statuses(agents, "n3"), "n2", (), undo=True) == "n2"

    agents.set_last_restore(replace(EARLIER, is_undo=True))
    assert choose_member(statuses(agents), None, (), undo=False) == "n1"
    with refused("nothing_to_undo"):
        choose_member(statuses(agents), None, (), undo=True)


async def test_an_unfinished_restore_is_replaced_only_if_it_is_stuck(agents: Agents) -> None:
    agents.set_last_restore(UNDER_WAY)
    with refused("restore_in_progress"):
        choose_member(statuses(agents), None, (), undo=False)
    assert choose_member(statuses(agents), None, (), undo=True) == "n3"
    assert choose_member(statuses(agents, "n3"), None, ("n3",), undo=False) == "n1"
    assert choose_member(statuses(agents, "n1"), "n2", (), undo=False) == "n2"


@pytest.mark.parametrize(
    ("own", "reported"),
    [({"state": "running"}, {}), ({"site": "far"}, {}), ({}, {"tags": {"nofailover": True}})],
)
async def test_only_a_standby_that_may_lead_in_the_primarys_site_is_preferred(
    agents: Agents, own: dict[str, Any], reported: dict[str, Any]
) -> None:
    assert standbys_to_prefer(statuses(agents)) == ["n2", "n3"]
    assert standbys_to_prefer(statuses(agents, "n3")) == ["n2"]
    agents["n2"].own, agents["n2"].reported = own, reported
    assert standbys_to_prefer(statuses(agents)) == ["n3"]


async def test_standbys_are_preferred_in_whichever_site_has_the_primary(agents: Agents) -> None:
    agents["n1"].own = agents["n3"].own = {"site": "east"}
    assert standbys_to_prefer(statuses(agents)) == ["n3"]


async def chosen(agents: Agents, *standbys: str) -> tuple[str, Any]:
    return await asyncio.to_thread(lambda: command(agents).plan("n1", list(standbys)))


@pytest.mark.parametrize(
    "outcome",
    [
        replace(PLAN, system_id="2"),
        replace(PLAN, backup_time="2026-12-11 01:00:00+00"),
        replace(PLAN, timeline=2),
        replace(PLAN, last_archived_commit="2026-12-18 15:59:59+00"),
        UndoPlan(old_data="/old"),
        Refused("no room"),
        Unavailable("pgBackRest", "it hangs"),
    ],
)
async def test_a_standby_that_would_restore_less_than_the_primary_is_passed_over(
    agents: Agents, outcome: object, capsys: pytest.CaptureFixture[str]
) -> None:
    newer = replace(PLAN, last_archived_commit="2026-12-18 16:00:01+00")
    agents["n2"].outcomes["plan"], agents["n3"].outcomes["plan"] = outcome, newer
    assert await chosen(agents, "n2", "n3") == ("n3", newer)
    assert "n2" in capsys.readouterr().out


async def test_the_primary_restores_if_no_standby_can(agents: Agents) -> None:
    agents["n2"].outcomes["plan"] = agents["n3"].outcomes["plan"] = Refused("no room")
    assert await chosen(agents, "n2", "n3") == ("n1", PLAN)


async def test_no_standby_stands_in_for_the_old_data_of_the_primary(agents: Agents) -> None:
    agents["n1"].outcomes["plan"] = UndoPlan(old_data="/old")
    assert (await chosen(agents, "n2"))[0] == "n1"


@pytest.mark.parametrize("name", ["n1", "n3"])
async def test_the_member_with_an_earlier_attempt_goes_on(agents: Agents, name: str) -> None:
    prepared_in(agents[name].config)
    assert await chosen(agents, "n2", "n3") == (name, PLAN)


# --- the whole command -------------------------------------------------------------------------


async def test_a_standby_restores_and_all_members_check_the_data(
    agents: Agents, capsys: pytest.CaptureFixture[str]
) -> None:
    old = old_data_dir(agents["n3"].config, restore_of())
    old.mkdir()
    assert await agents.restore(*LSN) == 0
    assert agents.cut_overs == [("n2", CutOver(after=0, system_id=SYSTEM_ID, timeline=14))]
    assert [job.may_change_version for _, job in agents.jobs("plan")] == [True, True]
    assert [(name, job.wanted.lsn) for name, job in agents.jobs("prepare")] == [("n2", LSN[1])]
    assert [(name, job.size, job.archiver) for name, job in agents.jobs("check")] == [
        *(("n1", PLAN.size, None), ("n2", 0, None), ("n3", PLAN.size, None)),
        *(("n1", PREPARED.size, "digest"), ("n2", 0, "digest"), ("n3", PREPARED.size, "digest")),
    ]
    archived = [(name, job.before, job.checkpoint) for name, job in agents.jobs("archive")]
    assert archived == [("n1", True, False), ("n1", True, True), ("n2", False, False)]
    out, err = capsys.readouterr()
    assert (f"n3: {old}" in out, "n1: " in out, err) == (True, False, "")
    assert "All standbys replicate" in out and "lacks the newest" not in out


async def test_a_restore_to_the_end_gets_the_commits_made_until_the_confirmation(
    agents: Agents,
) -> None:
    assert await agents.restore() == 0
    actions = [job.action for _, job in agents.work]
    assert actions[actions.index("prepare") - 1] == "archive"


async def test_an_undo_names_the_restore_that_it_undoes(agents: Agents) -> None:
    agents.set_last_restore(EARLIER)
    agents["n3"].outcomes["plan"] = UndoPlan(old_data="/old", system_id=SYSTEM_ID, archiver="old")
    assert await agents.restore("--undo") == 0
    undo = CutOver(after=EARLIER.id, system_id=SYSTEM_ID, timeline=14, is_undo=True)
    assert agents.cut_overs == [("n3", undo)]
    assert agents.jobs("check")[0][1].archiver == "old"
    assert [job.checkpoint for _, job in agents.jobs("archive")] == [True, False]


async def test_a_member_that_is_away_is_left_out_and_reported(
    agents: Agents, capsys: pytest.CaptureFixture[str]
) -> None:
    agents["n1"].answers = False
    assert await agents.restore(*LSN) == 0
    assert "n1" not in {name for name, _ in agents.work}
    assert "n1" in capsys.readouterr().out.splitlines()[-1]


async def test_a_primary_that_does_not_serve_is_not_asked_to_archive(agents: Agents) -> None:
    agents["n1"].reported["serving"] = False
    await asyncio.to_thread(lambda: command(agents).archive_old_wal())
    assert not agents.work


@pytest.mark.parametrize(
    ("outcome", "is_reported"),
    [
        (ArchiveOutcome(failure="the cause", code=""), True),
        (Unavailable("postgres", "the cause"), True),
        (ArchiveOutcome(failure="the cause", code="archiving_off"), False),
    ],
)
async def test_failed_archiving_is_reported_before_the_cut_over_and_an_error_after_it(
    agents: Agents, outcome: object, is_reported: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    agents["n1"].outcomes["archive"] = agents["n2"].outcomes["archive"] = outcome
    if is_reported:
        with pytest.raises(Unavailable, match="the cause"):
            await agents.restore(*LSN)
    else:
        assert await agents.restore(*LSN) == 0
    assert len(agents.cut_overs) == 1
    assert ("the cause" in capsys.readouterr().out) == is_reported


@pytest.mark.parametrize("is_gone", [False, True])
async def test_one_failure_to_archive_does_not_prevent_the_next_attempt(
    agents: Agents, is_gone: bool
) -> None:
    agents["n1"].outcomes["archive"] = ArchiveOutcome(failure="the cause", code="")
    restore = await asyncio.to_thread(command, agents, original_is_gone=is_gone)
    for _ in range(2):
        await asyncio.to_thread(restore.archive_old_wal)
    assert len(agents.jobs("archive")) == 2


@pytest.mark.parametrize(("name", "action"), [("n1", "prepare"), ("n3", "check")])
async def test_a_refusal_ends_the_preparation_and_names_the_data_that_is_left(
    agents: Agents, name: str, action: str, capsys: pytest.CaptureFixture[str]
) -> None:
    agents[name].outcomes[action] = Refused("too large", "no_space")
    with refused("no_space", name):
        await asyncio.to_thread(lambda: command(agents).prepare("n1"))
    assert ("n1" in capsys.readouterr().err) == (action == "check")


async def test_the_earlier_attempts_of_the_other_members_are_ended_and_removed(
    agents: Agents,
) -> None:
    agents["n1"].held["prepare"] = asyncio.Event()
    await ask(agents, PrepareRestore)
    agents["n1"].node.state.now += WATCHED_FOR_S
    own, other = (prepared_in(agents[name].config).path for name in ("n2", "n3"))
    await asyncio.to_thread(lambda: command(agents).prepare("n2"))
    assert agents.cancelled == [("n1", "prepare")]
    assert (own.exists(), other.exists()) == (True, False)


async def test_ctrl_c_cancels_the_preparation(
    agents: Agents, monkeypatch: pytest.MonkeyPatch
) -> None:
    def press_ctrl_c(steps: Steps, text: str) -> None:
        if text == "n1: replaying WAL":
            raise KeyboardInterrupt

    monkeypatch.setattr(Steps, "show", press_ctrl_c)
    agents["n1"].held["prepare"] = asyncio.Event()
    assert await agents.restore(*LSN, "--member", "n1") == 1
    assert (agents.cancelled, agents.cut_overs) == ([("n1", "prepare")], [])


async def test_the_command_waits_for_the_new_primary_and_for_each_standby(
    agents: Agents, capsys: pytest.CaptureFixture[str]
) -> None:
    """At first, the old primary still serves, and the standbys still stream the old timeline."""
    agents.set_last_restore(EARLIER)
    agents.is_instant = False
    n1, n2, n3 = agents.agents.values()
    n1.reported["restore"] = {"under_way": True, "failure": ""}

    def record() -> None:
        agents.record_cut_over()
        n1.reported.clear()
        n1.own = {"serving": False, "why": "waiting for the old primary"}

    def serve() -> None:
        assert all(job.before for _, job in agents.jobs("archive"))
        agents.finish_cut_over("n1")
        n3.reported["reads_archive"] = True

    agents.pauses = [
        record,
        serve,
        lambda: n2.own.update(state="stopped", timeline=None, why="cloning n1"),
        lambda: n2.own.update(state="running", timeline=14),
        lambda: agents.finish_cut_over("n2"),
    ]
    assert await agents.restore(*LSN, "--member", "n1") == 0
    out = capsys.readouterr().out
    assert "waiting for the old primary" in out and "n2: cloning n1" in out


@pytest.mark.parametrize(("failure", "named"), [("no DCS", "no DCS"), ("", "restarted")])
async def test_a_cut_over_that_the_agent_has_given_up_is_an_error(
    agents: Agents, failure: str, named: str
) -> None:
    agents.set_last_restore(EARLIER)
    agents.is_instant = False
    reported = agents["n1"].reported["restore"] = {"under_way": True, "failure": ""}
    agents.pauses = [lambda: reported.update(under_way=False, failure=failure)]
    with pytest.raises(Unavailable, match=named):
        await agents.restore(*LSN, "--member", "n1")


async def test_the_command_ends_if_no_agent_answers_after_the_cut_over(
    agents: Agents, capsys: pytest.CaptureFixture[str]
) -> None:
    restore = await asyncio.to_thread(command, agents)
    for agent in agents.agents.values():
        agent.answers = False
    await asyncio.to_thread(restore.wait_for_standbys)
    assert "n1, n2, n3" in capsys.readouterr().out


async def test_agents_that_have_joined_no_cluster_refuse_the_cut_over(agents: Agents) -> None:
    for agent in agents.agents.values():
        agent.node.state.durable = replace(agent.node.state.durable, register=None)
    with refused("no_cluster"):
        await agents.restore(*LSN)


# --- two commands at once ----------------------------------------------------------------------


async def test_a_second_command_cannot_disturb_a_preparation(agents: Agents) -> None:
    release = agents["n1"].held["prepare"] = asyncio.Event()
    await ask(agents, PrepareRestore, "first")
    assert not (await ask(agents, FetchMemberState, "first")).busy
    with refused("restore_in_progress", "n1"):
        await agents.restore("--check")
    for kind in (PrepareRestore, DiscardLeftovers):
        with refused("restore_in_progress"):
            await ask(agents, kind)
    await ask(agents, CancelPreparation)
    release.set()
    assert (await ask(agents, PrepareRestore, "first")).result == PREPARED
    assert (len(agents.work), agents.cancelled) == (1, [])


@pytest.mark.parametrize(
    ("kind", "other"),
    [
        (PrepareRestore, {"wanted": RestoreRequest(name="a")}),
        (PrepareRestore, {"original_is_gone": True}),
        (PlanRestore, {"undo": True}),
        (ArchiveWal, {"checkpoint": True}),
    ],
)
async def test_a_repeated_command_takes_over_its_job_only_with_the_same_options(
    agents: Agents, kind: type[Any], other: dict[str, Any]
) -> None:
    agents["n1"].held[kind.action] = asyncio.Event()
    for run, fields, begun in (("first", {}, 1), ("second", {}, 1), ("third", other, 2)):
        await ask(agents, kind, run, **fields)
        await eventually("the job begins", lambda count=begun: len(agents.work) >= count)
        assert (len(agents.work), len(agents.cancelled)) == (begun, begun - 1)
        agents["n1"].node.state.now += WATCHED_FOR_S


async def test_a_request_from_before_another_restore_is_refused(agents: Agents) -> None:
    agents.set_last_restore(EARLIER)
    prepared_in(agents["n1"].config)
    for kind, fields in (
        (DiscardLeftovers, {}),
        (PrepareRestore, {}),
        (CheckMember, {"system_id": "", "size": 0}),
        (StartCutOver, {"timeline": 14}),
    ):
        with refused("state_changed"):
            await ask(agents, kind, **fields)
    assert workspace.prepared(agents["n1"].config) and not agents.work


# --- the agent's own checks --------------------------------------------------------------------


async def test_only_the_announced_data_replaces_the_cluster(agents: Agents) -> None:
    with refused("not_prepared"):
        await ask(agents, StartCutOver, timeline=14)
    prepared_in(agents["n1"].config, timeline=3)
    with refused("not_prepared"):
        await ask(agents, StartCutOver, timeline=14)
    with refused("state_changed"):  # The cluster has reached that timeline.
        await ask(agents, StartCutOver, timeline=3)
    assert not agents.cut_overs


@pytest.mark.parametrize("stage", ["requested", "recorded"])
async def test_the_data_of_a_cut_over_that_has_begun_is_not_discarded(
    agents: Agents, stage: str
) -> None:
    n1 = agents["n1"]
    new = prepared_in(n1.config)
    if stage == "requested":
        begin_cut_over(n1.node.state, CutOver(after=0, system_id=SYSTEM_ID, timeline=14))
    else:
        agents.set_last_restore(restore_of(member=N2))
    await n1.discard()
    assert workspace.prepared(n1.config) == new
