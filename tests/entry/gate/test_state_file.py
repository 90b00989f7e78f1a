"""What a gate's next process learns from the state file."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.codec import encode
from pgregent.core.errors import Refused
from pgregent.core.types.register import REPLACEMENT
from pgregent.entry.gate import state_file
from pgregent.entry.gate.cluster import NOTHING, Memory
from pgregent.entry.gate.clusters import Cluster
from pgregent.entry.gate.state_file import StateFile
from tests.entry.gate.sites import promoted, report
from tests.rigs.waiting import eventually

GIVEN = ("a1", "b1")
FIRST = Cluster(report=report("a1"), given=("a1",))
SECOND = Cluster(report=promoted("b1", REPLACEMENT), given=("b1",))
BEFORE = Memory(clusters=(FIRST,), is_following=True)
AFTER = Memory(clusters=(SECOND, FIRST), is_following=True)


def content_of(memory: Memory) -> bytes:
    state = StateFile(None, GIVEN, ())
    state.update(memory)
    return state.content()


@asynccontextmanager
async def saving(path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncGenerator[StateFile]:
    monkeypatch.setattr(state_file, "_SAVE_EVERY_S", 0.001)
    state = StateFile(path, GIVEN, ())
    task = asyncio.create_task(state.keep_saved())
    try:
        yield state
    finally:
        task.cancel()
        await asyncio.wait([task])


async def test_each_change_is_saved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "state"
    async with saving(path, monkeypatch) as state:
        for memory in (BEFORE, AFTER, NOTHING):
            state.update(memory)
            await eventually("it is saved", lambda m=memory: StateFile(path, GIVEN, ()).memory == m)


async def test_a_failed_write_is_logged_and_repeated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (folder := tmp_path / "folder").mkdir()
    async with saving(folder / "state", monkeypatch) as state:
        folder.rmdir()
        state.update(AFTER)
        await eventually("the failure is logged", lambda: "--state-file" in caplog.text)
        folder.mkdir()
        await eventually("it is saved", (folder / "state").exists)
    assert len(caplog.records) == 1


def test_the_previous_process_knows_better_than_a_file_that_lags(tmp_path: Path) -> None:
    path = tmp_path / "state"
    assert StateFile(path, GIVEN, (), content_of(AFTER)).memory == NOTHING, "it was removed"
    path.write_bytes(content_of(BEFORE))
    assert StateFile(path, GIVEN, ()).memory == BEFORE
    assert StateFile(path, GIVEN, (), content_of(AFTER)).memory == AFTER


@pytest.mark.parametrize("name", ["folder", "missing/state", "notes", "notes/state"])
def test_a_path_that_is_no_state_file_is_refused(name: str, tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    (tmp_path / "notes").write_text("mine")
    with pytest.raises(Refused, match="--state-file"):
        StateFile(tmp_path / name, GIVEN, (), content_of(AFTER))


def test_a_gate_does_not_continue_with_another_cluster_than_it_has_followed() -> None:
    assert StateFile(None, ["a1"], (), content_of(AFTER)).memory == Memory(clusters=(FIRST,))
    undecided = replace(AFTER, is_following=False)
    assert StateFile(None, GIVEN, ["main"], content_of(undecided)).memory == undecided


def test_the_cluster_in_a_file_of_release_4_has_all_given_agents() -> None:
    [cluster] = StateFile(None, GIVEN, (), encode(FIRST.report)).memory.clusters
    assert cluster.given == GIVEN
