"""Tests which callback each change of a member's state triggers, and how the scripts are run."""

import asyncio
import logging
import os
import stat
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.core.state import State
from pgregent.core.state.operations import Restarting, Shutdown
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.agent import callbacks
from pgregent.member.agent.callbacks import Callbacks
from pgregent.member.config.sections.callbacks import Callbacks as Section
from tests.rigs.api.members import N1, N2, PRIMARY, STANDBY, primary, standby, with_register
from tests.rigs.background_work import findings
from tests.rigs.waiting import LIMIT_S, eventually

STOPPED, STARTING, ABSENT, UNKNOWN = (
    Postgres(state)
    for state in (PgState.STOPPED, PgState.STARTING, PgState.ABSENT, PgState.UNKNOWN)
)


class Scripts:
    """A script that writes its arguments to a file, and then does what `then` says."""

    def __init__(self, folder: Path, then: str = "") -> None:
        self.calls_file, self.file = folder / "calls", folder / "script"
        self.file.write_text(f'#!/bin/sh\necho "$@" >> {self.calls_file}\n{then}\n')
        self.file.chmod(stat.S_IRWXU)
        actions = ("on_start", "on_stop", "on_role_change", "on_reload", "on_restart")
        self.section = Section.model_validate(
            dict.fromkeys(actions, f"'{self.file}' 'an argument'")
        )

    def lines(self) -> list[str]:
        text = self.calls_file.read_text() if self.calls_file.exists() else ""
        return [line.removeprefix("an argument ") for line in text.splitlines()]

    async def wait_for_calls(self, count: int) -> list[str]:
        await eventually(f"{count} calls", lambda: len(self.lines()) >= count)
        return self.lines()


Watch = Callable[[State, Scripts], Callbacks]


@pytest.fixture
def runner() -> Runner:
    return Runner()


@pytest.fixture
async def watch(runner: Runner) -> AsyncIterator[Watch]:
    made: list[Callbacks] = []

    def begin(state: State, scripts: Scripts) -> Callbacks:
        made.append(Callbacks(state, "demo", scripts.section, runner))
        return made[-1]

    yield begin
    for one in made:
        await one.close()


async def observe(one: Callbacks, state: State, *seen: Postgres) -> None:
    for postgres in seen:
        state.postgres = postgres
        one.poll()
        one.poll()


async def test_a_standby_that_becomes_the_primary(tmp_path: Path, watch: Watch) -> None:
    scripts, state = Scripts(tmp_path), primary()
    one = watch(state, scripts)
    await observe(one, state, UNKNOWN, ABSENT, STOPPED, STARTING, STANDBY)
    assert await scripts.wait_for_calls(1) == ["on_start replica demo"]
    state.server.opened = False
    await observe(one, state, STARTING, STANDBY, PRIMARY)
    state.server.opened, state.server.closed_to_clients = True, False
    await observe(one, state, PRIMARY)
    assert await scripts.wait_for_calls(2) == [
        "on_start replica demo",
        "on_role_change primary demo",
    ]


async def test_the_leader_of_a_standby_cluster(tmp_path: Path, watch: Watch) -> None:
    scripts, state = Scripts(tmp_path), primary()
    one = watch(state, scripts)
    for calls, leader in enumerate((N1, N2, N1), 1):
        await observe(one, with_register(state, primary=leader, is_standby_cluster=True), STANDBY)
        await scripts.wait_for_calls(calls)
    await observe(one, with_register(state), STANDBY)  # The cluster is promoted.
    assert one._role == "standby_leader"
    await observe(one, state, PRIMARY)
    assert await scripts.wait_for_calls(4) == [
        "on_start standby_leader demo",
        "on_role_change replica demo",
        "on_role_change standby_leader demo",
        "on_role_change primary demo",
    ]


async def test_a_primary_that_becomes_a_standby(tmp_path: Path, watch: Watch) -> None:
    scripts, state = Scripts(tmp_path), primary()
    one = watch(state, scripts)
    await observe(one, state, PRIMARY)
    await scripts.wait_for_calls(1)
    state.operations.demotion = Shutdown(
        since=0.0, holding=True
    )  # A brief hold does not make it a standby.
    await observe(one, state, PRIMARY)
    state.operations.demotion = None
    await observe(one, state, STOPPED)
    await scripts.wait_for_calls(2)
    await observe(one, state, STARTING, STANDBY)
    assert await scripts.wait_for_calls(3) == [
        "on_start primary demo",
        "on_stop primary demo",
        "on_role_change replica demo",
    ]


@pytest.mark.parametrize("ended", ["lease", "short lease"])
@pytest.mark.parametrize(
    ("afterwards", "expected"),
    [((PRIMARY,), "on_start primary demo"), ((STOPPED, STANDBY), "on_role_change replica demo")],
)
async def test_a_primary_counts_as_stopped_without_its_lease(
    tmp_path: Path, watch: Watch, ended: str, afterwards: tuple[Postgres, ...], expected: str
) -> None:
    scripts, state = Scripts(tmp_path), primary()
    one, began = watch(state, scripts), state.now
    await observe(one, state, PRIMARY)
    await scripts.wait_for_calls(1)
    if ended == "lease":
        state.now += 3600.0
    else:
        state.server.suspended_at = state.now
    await observe(one, state, PRIMARY)
    stopped = ["on_start primary demo", "on_stop primary demo"]
    assert await scripts.wait_for_calls(2) == stopped
    state.now, state.server.suspended_at = began, float("inf")
    await observe(one, state, *afterwards)
    assert await scripts.wait_for_calls(3) == [*stopped, expected]


async def test_a_primary_that_cannot_start_again(tmp_path: Path, watch: Watch) -> None:
    scripts, state = Scripts(tmp_path), primary()
    one = watch(state, scripts)
    await observe(one, state, PRIMARY)
    await scripts.wait_for_calls(1)
    state.process.start_failures = 1  # As after any server that ends soon after its start.
    await observe(one, state, STOPPED)
    expected = ["on_start primary demo", "on_stop primary demo"]
    assert await scripts.wait_for_calls(2) == expected
    await observe(one, state, STARTING, STOPPED)
    state.process.start_error = 'unrecognized configuration parameter "foo"'
    await observe(one, state, STOPPED, STARTING, STOPPED)
    expected += ["on_role_change demoted demo"]
    assert await scripts.wait_for_calls(3) == expected
    state.process.start_error = ""
    await observe(one, state, STANDBY)
    assert await scripts.wait_for_calls(4) == [*expected, "on_role_change replica demo"]


@pytest.mark.parametrize(
    ("afterwards", "expected"),
    [
        (PRIMARY, "on_restart primary demo"),
        (STANDBY, "on_role_change replica demo"),
        (STOPPED, "on_stop primary demo"),
    ],
)
async def test_a_restart_is_one_call_that_depends_on_its_result(
    tmp_path: Path, watch: Watch, afterwards: Postgres, expected: str
) -> None:
    scripts, state = Scripts(tmp_path), primary()
    one = watch(state, scripts)
    await observe(one, state, PRIMARY)
    await scripts.wait_for_calls(1)
    state.operations.restart = Restarting(since=0.0, stopped=True)
    await observe(one, state, STOPPED, STARTING)
    state.operations.restart = None
    await observe(one, state, afterwards)
    assert await scripts.wait_for_calls(2) == ["on_start primary demo", expected]


async def test_a_change_is_noticed_once_the_member_is_unsettled(
    tmp_path: Path, watch: Watch
) -> None:
    scripts, state, unsettled = Scripts(tmp_path), standby(), asyncio.Event()
    running = asyncio.create_task(watch(state, scripts).run(unsettled))
    await scripts.wait_for_calls(1)
    state.postgres = STOPPED
    unsettled.set()
    assert await scripts.wait_for_calls(2) == ["on_start replica demo", "on_stop replica demo"]
    running.cancel()


async def test_on_reload_runs_only_while_postgresql_runs(tmp_path: Path, watch: Watch) -> None:
    scripts, state = Scripts(tmp_path), standby()
    one = watch(state, scripts)
    read: list[str] = []

    async def reconfigure() -> None:
        read.append("read")

    await one.reload(scripts.section, reconfigure)
    await observe(one, state, STANDBY)
    await scripts.wait_for_calls(1)
    await one.reload(scripts.section, reconfigure)
    assert await scripts.wait_for_calls(2) == ["on_start replica demo", "on_reload replica demo"]
    await one.reload(Section(), reconfigure)
    await observe(one, state, STOPPED)
    await one.close()
    assert len(scripts.lines()) == 2
    assert len(read) == 3


async def test_a_new_script_kills_the_previous_one_and_its_children(
    tmp_path: Path, watch: Watch
) -> None:
    pids = tmp_path / "pids"
    then = f'[ "$2" = on_stop ] || {{ sleep 600 & echo "$$ $!" > {pids}; wait; }}'
    scripts, state = Scripts(tmp_path, then), standby()
    one = watch(state, scripts)
    await observe(one, state, STANDBY)
    await eventually("it waits", lambda: pids.exists() and pids.read_text().endswith("\n"))
    await observe(one, state, STOPPED)
    assert await scripts.wait_for_calls(2) == ["on_start replica demo", "on_stop replica demo"]
    await eventually(
        "both are gone", lambda: not any(is_running(int(pid)) for pid in pids.read_text().split())
    )


def is_running(pid: int) -> bool:
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
    except FileNotFoundError:
        return False
    return text.rpartition(") ")[2][0] != "Z"


async def test_script_failures_are_logged_and_reported(
    tmp_path: Path,
    runner: Runner,
    watch: Watch,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(callbacks, "TIME_LIMIT", 0.2)
    scripts, state = Scripts(tmp_path, '[ "$2" = on_stop ] && exit 3; exec sleep 600'), standby()
    one = watch(state, scripts)

    def logged(text: str) -> bool:
        return text in caplog.text and text in findings(runner)

    with caplog.at_level(logging.WARNING):
        await observe(one, state, STANDBY)
        await eventually("too long", lambda: logged(f"replica: killed {scripts.file} after 0.2 s"))
        monkeypatch.setattr(callbacks, "TIME_LIMIT", LIMIT_S)
        await observe(one, state, STOPPED)
        await eventually("its code", lambda: logged(f"{scripts.file} exited with code 3"))
        scripts.file.unlink()
        await observe(one, state, STANDBY)
        await eventually("none", lambda: logged(f"could not run {scripts.file}: No such file"))


async def test_a_failure_is_reported_until_the_next_script_or_the_operator_ends_it(
    tmp_path: Path, watch: Watch, runner: Runner
) -> None:
    scripts, state = Scripts(tmp_path, '[ "$2" != on_start ]'), standby()
    one = watch(state, scripts)
    await observe(one, state, STANDBY)
    await eventually("it is reported", lambda: "on_start" in findings(runner))
    await one.reload(scripts.section, lambda: asyncio.sleep(0))
    await scripts.wait_for_calls(2)
    assert runner.problems, "on_reload does not make up for it"
    await observe(one, state, STOPPED)
    await scripts.wait_for_calls(3)
    assert not runner.problems
    await observe(one, state, STANDBY)
    await eventually("it is reported again", lambda: runner.problems)
    one.forget_failures()
    assert not runner.problems and len(scripts.lines()) == 4


async def test_on_stop_runs_when_the_agent_exits(
    tmp_path: Path, watch: Watch, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(callbacks, "LAST_LIMIT", LIMIT_S)
    scripts, state = Scripts(tmp_path), standby()
    one = watch(state, scripts)
    await observe(one, state, STANDBY)
    await scripts.wait_for_calls(1)
    state.postgres = STOPPED
    await one.close()
    assert scripts.lines() == ["on_start replica demo", "on_stop replica demo"]


async def test_an_agent_that_leaves_postgresql_running_does_not_wait(
    tmp_path: Path, watch: Watch, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(callbacks, "LAST_LIMIT", 600.0)
    scripts, state = Scripts(tmp_path, "exec sleep 600"), primary()
    one = watch(state, scripts)
    await observe(one, state, PRIMARY)
    await scripts.wait_for_calls(1)
    async with asyncio.timeout(LIMIT_S):
        await one.close()


async def test_the_wait_for_callbacks_at_exit_is_limited(
    tmp_path: Path, watch: Watch, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(callbacks, "LAST_LIMIT", 0.1)
    scripts, state = Scripts(tmp_path, "exec sleep 600"), standby()
    one = watch(state, scripts)
    await observe(one, state, STANDBY)
    await scripts.wait_for_calls(1)
    state.postgres = STOPPED
    async with asyncio.timeout(LIMIT_S):
        await one.close()
    await eventually(
        "it is gone",
        lambda: not any(is_child_sleep(int(p)) for p in os.listdir("/proc") if p.isdigit()),
    )


def is_child_sleep(pid: int) -> bool:
    try:
        words = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
        command = Path(f"/proc/{pid}/comm").read_text()
    except FileNotFoundError, ProcessLookupError:
        return False
    return int(words[1]) == os.getpid() and command == "sleep\n" and words[0] != "Z"
