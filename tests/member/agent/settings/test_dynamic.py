"""Tests on a real DCS which member stores the dynamic configuration, which version applies, and how
an agent keeps its local copy."""

import asyncio
import json
import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from pgregent.common.adapters.dcs.local import LocalDcs
from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.dcs import Dcs, Versioned
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.dynamic_config import CAS_ATTEMPTS, COPY_FILE, DynamicConfig, merge_patch
from pgregent.member.config.dynamic import Dcs as Dynamic
from pgregent.member.config.load import parse_dynamic
from tests.rigs.background_work import findings, report_at_once, status_of
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.waiting import eventually

KEY = "/service/demo/config"
OURS = '{"synchronous_mode": true, "maximum_lag_on_failover": 111}'
THEIRS = '{"synchronous_mode": true, "maximum_lag_on_failover": 222}'
UNUSABLE = 333
WRONG = '{"synchronous_mode": true, "maximum_lag_on_failover": "far"}'


@pytest.fixture
async def dcs(tmp_path: Path) -> AsyncIterator[LocalDcs]:
    opened = await LocalDcs.open(tmp_path / "dcs.sqlite")
    yield opened
    await opened.close()


@pytest.fixture
def away() -> MemoryDcs:
    """A DCS that does not answer."""
    made = MemoryDcs()
    made.set_unavailable()
    return made


def member(dcs: Dcs, place: Path, name: str, own: str = OURS) -> DynamicConfig:
    """A member whose file says `own` under bootstrap.dcs."""
    state_dir = place / name
    state_dir.mkdir(exist_ok=True)
    return DynamicConfig(dcs, KEY, state_dir, parse_dynamic(own, "the file").dcs)


async def load(config: DynamicConfig) -> Dynamic:
    return await config.load(lambda warning: None)


async def entry(dcs: Dcs) -> Versioned | None:
    return (await dcs.read(KEY)).get(KEY)


async def stored(dcs: Dcs) -> object:
    found = await entry(dcs)
    return None if found is None else json.loads(found.value)


async def put(dcs: Dcs, text: str) -> None:
    await dcs.put(KEY, text.encode())


@asynccontextmanager
async def watched(
    config: DynamicConfig, runner: Runner | None = None, *, is_dcs_down: bool = False
) -> AsyncIterator[list[Dynamic]]:
    """Watch the configuration, and yield the list of the changes that were applied."""
    applied: list[Dynamic] = []

    async def use(dynamic: Dynamic) -> None:
        if dynamic.maximum_lag_on_failover == UNUSABLE:
            raise Refused("it cannot be used")
        applied.append(dynamic)

    runner = runner or Runner()
    config.start(runner, use, is_dcs_down=lambda: is_dcs_down)
    report_at_once(runner)
    try:
        yield applied
        assert status_of(runner, "watching").state == "running"
    finally:
        await runner.end()


# --- who stores it, and what counts --------------------------------------------------------------


async def test_the_first_member_stores_its_bootstrap_section(dcs: LocalDcs, tmp_path: Path) -> None:
    found = await load(member(dcs, tmp_path, "n1"))
    assert found.maximum_lag_on_failover == 111
    assert await stored(dcs) == json.loads(OURS)


async def test_the_second_uses_what_is_stored(dcs: LocalDcs, tmp_path: Path) -> None:
    await load(member(dcs, tmp_path, "n1"))
    before = await entry(dcs)
    second = member(dcs, tmp_path, "n2", THEIRS)
    assert (await load(second)).maximum_lag_on_failover == 111
    assert second.current.maximum_lag_on_failover == 111
    assert await entry(dcs) == before


async def test_only_one_of_several_concurrent_members_stores_it(
    dcs: LocalDcs, tmp_path: Path
) -> None:
    owns = {"n1": OURS, "n2": THEIRS, "n3": THEIRS}
    loads = [load(member(dcs, tmp_path, name, own)) for name, own in owns.items()]
    found = {loaded.maximum_lag_on_failover for loaded in await asyncio.gather(*loads)}
    assert len(found) == 1


async def test_warnings_are_those_of_what_is_stored(dcs: LocalDcs, tmp_path: Path) -> None:
    await put(dcs, '{"synchronous_mode": true, "postgresql": {"pg_hba": ["host a a ::/0 md5"]}}')
    warnings: list[str] = []
    await member(dcs, tmp_path, "n1").load(warnings.append)
    assert [KEY in warning and "md5" in warning for warning in warnings] == [True]


# --- the copy ------------------------------------------------------------------------------------


async def test_the_copy_is_used_while_the_dcs_is_unreachable(
    dcs: LocalDcs, away: MemoryDcs, tmp_path: Path
) -> None:
    await put(dcs, THEIRS)
    await load(member(dcs, tmp_path, "n1"))
    copy = tmp_path / "n1" / COPY_FILE
    assert copy.stat().st_mode & 0o777 == 0o600
    assert (await load(member(away, tmp_path, "n1"))).maximum_lag_on_failover == 222


@pytest.mark.parametrize("copy", [None, "", "{", "[]"])
async def test_the_spare_replaces_a_missing_or_damaged_copy(
    away: MemoryDcs, tmp_path: Path, copy: str | None
) -> None:
    config, spare = member(away, tmp_path, "n1"), tmp_path / "spare.json"
    if copy is not None:
        (tmp_path / "n1" / COPY_FILE).write_text(copy)
    for text in (THEIRS, OURS):  # The second time, the copy is intact again.
        spare.write_text(text)
        assert (await config.load(lambda warning: None, spare)).maximum_lag_on_failover == 222


async def test_bootstrap_is_used_without_dcs_and_copy(away: MemoryDcs, tmp_path: Path) -> None:
    assert (await load(member(away, tmp_path, "n1"))).maximum_lag_on_failover == 111


async def test_an_emptied_dcs_gets_the_copy_at_the_next_start(
    dcs: LocalDcs, tmp_path: Path
) -> None:
    copy = tmp_path / "n1" / COPY_FILE
    copy.parent.mkdir()
    copy.write_text(THEIRS)
    assert (await load(member(dcs, tmp_path, "n1"))).maximum_lag_on_failover == 222
    assert await stored(dcs) == json.loads(THEIRS)


@pytest.mark.parametrize("broken", [b"", b"{", b"\xff\xfe", b"[]"])
async def test_a_broken_copy_is_not_stored(dcs: LocalDcs, tmp_path: Path, broken: bytes) -> None:
    copy = tmp_path / "n1" / COPY_FILE
    copy.parent.mkdir()
    copy.write_bytes(broken)
    with pytest.raises(Refused, match=COPY_FILE):
        await load(member(dcs, tmp_path, "n1"))
    assert await stored(dcs) is None
    await put(dcs, THEIRS)
    assert (await load(member(dcs, tmp_path, "n1"))).maximum_lag_on_failover == 222


# --- what is wrong in the DCS --------------------------------------------------------------------


@pytest.mark.parametrize("wrong", [WRONG, "{"])
async def test_the_copy_is_used_if_the_dcs_has_an_invalid_configuration(
    dcs: LocalDcs, tmp_path: Path, caplog: pytest.LogCaptureFixture, wrong: str
) -> None:
    await load(member(dcs, tmp_path, "n1"))
    await put(dcs, wrong)
    assert (await load(member(dcs, tmp_path, "n1"))).maximum_lag_on_failover == 111
    assert json.loads((tmp_path / "n1" / COPY_FILE).read_text()) == json.loads(OURS)
    errors = [r.getMessage() for r in caplog.records if r.levelno == logging.ERROR]
    assert len(errors) == 1
    assert KEY in errors[0]
    with pytest.raises(Refused, match=KEY):
        await load(member(dcs, tmp_path, "n2"))


# --- keys of a newer release ---------------------------------------------------------------------

NEWER = (
    '{"synchronous_mode": true, "maximum_lag_on_failover": 222, "colour": "green", '
    '"postgresql": {"use_slots": true, "create_replica_methods": ["colour"]}}'
)


async def test_an_agent_starts_with_keys_that_it_does_not_know(
    dcs: LocalDcs, away: MemoryDcs, tmp_path: Path
) -> None:
    await put(dcs, NEWER)
    warnings: list[str] = []
    assert (await member(dcs, tmp_path, "n1").load(warnings.append)).maximum_lag_on_failover == 222
    assert [w.split(": ")[1] for w in warnings] == [
        "colour",
        "postgresql.create_replica_methods",
    ]
    assert (await load(member(away, tmp_path, "n1"))).maximum_lag_on_failover == 222


async def test_unknown_keys_survive_other_changes(dcs: LocalDcs, tmp_path: Path) -> None:
    config = member(dcs, tmp_path, "n1")
    await load(config)
    async with watched(config):
        await put(dcs, NEWER)
        await eventually("it is used", lambda: config.current.maximum_lag_on_failover == 222)
        await config.patch({"ttl": 40, "postgresql": {"use_slots": False}})
        await eventually("it is used, too", lambda: config.current.ttl == 40)
        expected = json.loads(NEWER) | {"ttl": 40}
        expected["postgresql"]["use_slots"] = False
        assert await stored(dcs) == expected
        await empty(dcs, tmp_path / "dcs.sqlite")
        await stored_again(dcs, json.dumps(expected))


async def test_unknown_keys_cannot_be_added(dcs: LocalDcs, tmp_path: Path) -> None:
    await put(dcs, NEWER)
    config = member(dcs, tmp_path, "n1")
    await load(config)
    for changes, message in (
        ({"colour": "blue"}, "colour: unknown key"),
        ({"shape": None, "tll": 40}, 'tll: unknown key; did you mean "ttl"'),
        ({"postgresql": {"use_slot": True}}, 'use_slot: unknown key; did you mean "use_slots"'),
    ):
        with pytest.raises(Refused, match=message):
            await config.patch(changes)
        with pytest.raises(Refused, match=message):
            await config.replace(merge_patch(json.loads(NEWER), changes))
    with pytest.raises(Refused, match="shape: unknown key"):
        await config.replace({**json.loads(NEWER), "shape": None})
    assert await stored(dcs) == json.loads(NEWER)
    await config.patch({"colour": None})
    assert await stored(dcs) == {k: v for k, v in json.loads(NEWER).items() if k != "colour"}


# --- the watch -----------------------------------------------------------------------------------


async def empty(dcs: LocalDcs, path: Path) -> None:
    """Replace the DCS file with a new one."""
    for suffix in ("", "-wal", "-shm"):
        with suppress(FileNotFoundError):
            os.rename(f"{path}{suffix}", f"{path}.aside{suffix}")
    # Closing a connection to the old file deletes the SQLite WAL file of the same name.
    with pytest.raises(Unavailable):
        await dcs.put(KEY, b"")
    with pytest.raises(Unavailable):
        await dcs.read(KEY)
    await eventually("nobody has the old one", lambda: not _is_open(f"{path}.aside"))
    await (await LocalDcs.open(path)).close()


def _is_open(path: str) -> bool:
    links = Path("/proc/self/fd").iterdir()
    return any(link.is_symlink() and path in str(_target(link)) for link in links)


def _target(link: Path) -> Path | None:
    with suppress(FileNotFoundError):
        return link.readlink()
    return None


async def put_elsewhere(place: Path, text: str) -> None:
    """By another process, as far as the member's own client can tell."""
    other = await LocalDcs.open(place / "dcs.sqlite")
    try:
        await put(other, text)
    finally:
        await other.close()


async def stored_again(dcs: Dcs, text: str) -> None:
    async def is_stored() -> bool:
        return await stored(dcs) == json.loads(text)

    await eventually("it is stored again", is_stored, ignoring=Unavailable)


async def test_the_configuration_is_restored_to_an_emptied_dcs(
    dcs: LocalDcs, tmp_path: Path
) -> None:
    await put(dcs, THEIRS)
    config = member(dcs, tmp_path, "n1")
    await load(config)
    async with watched(config):
        await empty(dcs, tmp_path / "dcs.sqlite")
        await stored_again(dcs, THEIRS)


async def test_a_change_is_used_and_kept(dcs: LocalDcs, away: MemoryDcs, tmp_path: Path) -> None:
    config = member(dcs, tmp_path, "n1")
    await load(config)
    async with watched(config) as applied:
        await put_elsewhere(tmp_path, THEIRS)
        await eventually("it is used", lambda: config.current.maximum_lag_on_failover == 222)
        assert [dynamic.maximum_lag_on_failover for dynamic in applied] == [222]
        await empty(dcs, tmp_path / "dcs.sqlite")
        await stored_again(dcs, THEIRS)
    assert (await load(member(away, tmp_path, "n1"))).maximum_lag_on_failover == 222


@pytest.mark.parametrize("wrong", [WRONG, "{", ""])
async def test_a_wrong_change_is_a_finding_and_not_kept(
    dcs: LocalDcs, tmp_path: Path, wrong: str
) -> None:
    config, runner = member(dcs, tmp_path, "n1"), Runner()
    await load(config)
    async with watched(config, runner) as applied:
        await put(dcs, wrong)
        await eventually("it is reported", lambda: KEY in findings(runner))
        assert applied == []
        await put(dcs, THEIRS)
        copy = tmp_path / "n1" / COPY_FILE
        await eventually("it goes on", lambda: json.loads(copy.read_text()) == json.loads(THEIRS))
        await eventually("the finding ends", lambda: not runner.problems)
    assert config.current.maximum_lag_on_failover == 222


@pytest.mark.parametrize("is_dcs_down", [True, False])
async def test_failing_reads_are_repeated_and_reported_unless_the_dcs_is_down(
    away: MemoryDcs, tmp_path: Path, is_dcs_down: bool
) -> None:
    config, runner = member(away, tmp_path, "n1"), Runner()
    await load(config)
    async with watched(config, runner, is_dcs_down=is_dcs_down):
        await eventually("it has tried", lambda: status_of(runner, "reading").error)
        assert bool(runner.problems) != is_dcs_down
        away.set_unavailable(False)
        await stored_again(away, OURS)
        await eventually("the finding ends", lambda: not runner.problems)


@pytest.mark.slow
async def test_a_copy_that_cannot_be_saved_is_reported_and_saved_later(
    dcs: LocalDcs, tmp_path: Path
) -> None:
    config, runner = member(dcs, tmp_path, "n1"), Runner()
    await load(config)
    copy = tmp_path / "n1" / COPY_FILE
    copy.unlink()
    copy.mkdir()
    async with watched(config, runner):
        await put(dcs, THEIRS)
        await eventually("it is reported", lambda: COPY_FILE in findings(runner))
        copy.rmdir()
        await eventually("the finding ends", lambda: not runner.problems)
    assert json.loads(copy.read_text()) == json.loads(THEIRS)


async def test_a_change_is_applied_although_the_read_after_it_fails(
    dcs: LocalDcs, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config, read, failures = member(dcs, tmp_path, "n1"), dcs.read, [Unavailable("dcs", "busy")]
    await load(config)
    await put(dcs, THEIRS)

    async def fail_once(prefix: str) -> object:
        if failures:
            raise failures.pop()
        return await read(prefix)

    monkeypatch.setattr(dcs, "read", fail_once)
    async with watched(config) as applied:
        await eventually("it is applied", lambda: bool(applied))


async def test_a_change_that_cannot_be_used_is_not_kept(
    dcs: LocalDcs, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    config = member(dcs, tmp_path, "n1")
    await load(config)
    async with watched(config):
        await put(dcs, f'{{"synchronous_mode": true, "maximum_lag_on_failover": {UNUSABLE}}}')
        await eventually("the error is logged", lambda: "it cannot be used" in caplog.text)
    assert config.current.maximum_lag_on_failover == 111
    assert json.loads((tmp_path / "n1" / COPY_FILE).read_text()) == json.loads(OURS)


async def test_a_configuration_that_fails_the_check_is_not_stored(
    dcs: LocalDcs, tmp_path: Path
) -> None:
    async def refuse(dynamic: Dynamic) -> None:
        raise Refused("PostgreSQL would not start")

    bootstrap = parse_dynamic(OURS, "the file").dcs
    config = DynamicConfig(dcs, KEY, tmp_path, bootstrap, refuse)
    await load(config)
    for change in (config.patch({"ttl": 40}), config.replace(json.loads(THEIRS))):
        with pytest.raises(Refused, match="would not start"):
            await change
    assert await stored(dcs) == json.loads(OURS)


@pytest.mark.parametrize("value", [None, "[]", "{"])
async def test_a_missing_or_damaged_configuration_is_not_patched(
    dcs: LocalDcs, tmp_path: Path, value: str | None
) -> None:
    """The result would have only the changed keys."""
    if value is not None:
        await put(dcs, value)
    before = await entry(dcs)
    with pytest.raises(Unavailable):
        await member(dcs, tmp_path, "n1").patch({"ttl": 40})
    assert await entry(dcs) == before


@pytest.mark.parametrize("conflicts", [1, CAS_ATTEMPTS])
async def test_a_patch_is_repeated_on_top_of_concurrent_changes_but_not_forever(
    dcs: LocalDcs, tmp_path: Path, conflicts: int
) -> None:
    others = [THEIRS] * conflicts

    async def interfere(_: Dynamic) -> None:
        if others:
            await put(dcs, others.pop())

    config = DynamicConfig(dcs, KEY, tmp_path, parse_dynamic(OURS, "the file").dcs, interfere)
    await load(config)
    if conflicts < CAS_ATTEMPTS:
        await config.patch_with_retry({"ttl": 40})
        assert await stored(dcs) == {**json.loads(THEIRS), "ttl": 40}
    else:
        with pytest.raises(Unavailable):
            await config.patch_with_retry({"ttl": 40})
        assert await stored(dcs) == json.loads(THEIRS)
