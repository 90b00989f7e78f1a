"""What becomes of a clone's directories and records, and of a command's result, on plain files."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities import state_files
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import clone, dynamic_copy, replica_method, swap
from pgregent.member.server.datadir.repair import directory as repaired
from pgregent.member.server.datadir.replacement import Replacement
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import suspects, tablespaces
from tests.member.server.storage import layout
from tests.member.server.storage.layout import write
from tests.rigs.background_work import findings
from tests.rigs.postgresql.alone import same_programs
from tests.rigs.postgresql.pg import small_disk
from tests.rigs.refusals import refused
from tests.rigs.waiting import eventually

RESTORES = 'mkdir -p "$PGDATA"; echo 18 > "$PGDATA/PG_VERSION"'


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    return layout.member(tmp_path)


def half_a_clone(config: ServerConfig) -> list[Path]:
    """Return its directory, and that of its tablespace."""
    clone.make_new_data_dir(config)
    tables = config.data_dir.with_name("tables") / "pgregent-copy-1"
    tablespaces.create_listed(config, tablespaces.CLONE_DIRS_FILE, [tables])
    return [write(clone.new_data_dir(config) / clone.BACKUP_LABEL, "a label").parent, tables]


def whole_clone(config: ServerConfig) -> list[Path]:
    places = half_a_clone(config)
    info = clone.CloneInfo(source="n1", system_id="1", timeline=1, end_lsn=1, label="a label")
    state_files.save(config.state_dir / clone.INFO_FILE, info)
    return places


def script(text: str) -> ReplicaMethod:
    return ReplicaMethod(name="mine", command=("sh", "-c", text), gets_parameters=False)


@pytest.mark.parametrize("left", ["by a command", "complete", "by an earlier release", "invalid"])
def test_the_next_clone_removes_the_last_one_from_all_disks(
    config: ServerConfig, tmp_path: Path, left: str
) -> None:
    fresh, tables = whole_clone(config)
    if left == "by a command":
        clone.rename_to_unique(fresh)
    elif left != "complete":
        (config.state_dir / clone.STARTED_FILE).unlink()
    if left == "invalid":
        clone.invalidate(config)
        assert clone.completed_clone(config) is None
    clone.make_new_data_dir(config)
    assert list(tmp_path.glob("main.new*")) == [fresh]
    assert not tables.exists() and not list(fresh.iterdir())
    write(fresh / clone.BACKUP_LABEL, "a label")
    assert clone.completed_clone(config) is None


@pytest.mark.parametrize("end", [Refused("failed"), asyncio.CancelledError(), None])
async def test_after_a_clone_its_name_is_the_operators_again(
    config: ServerConfig, tmp_path: Path, end: BaseException | None
) -> None:
    fresh, tables = whole_clone(config)
    if end is None:
        swap.swap(config)
    else:
        with pytest.raises(type(end)):
            async with clone.removed_on_failure(config):
                raise end
        await eventually("the tables are gone", lambda: not tables.exists())
        assert not list(tmp_path.glob("main.new*"))
    write(fresh / "mine")
    clone.invalidate(config)
    clone.make_new_data_dir(config)
    assert list(tmp_path.glob("main.new.kept-*/mine"))
    assert tables.exists() is (end is None)


@pytest.mark.parametrize("is_missing", [False, True])
def test_without_data_nothing_is_set_aside_and_no_suspicion_stays(
    config: ServerConfig, tmp_path: Path, is_missing: bool
) -> None:
    config.data_dir.rename(tmp_path / "lost")
    if not is_missing:
        config.data_dir.mkdir()
    write(config.state_dir / suspects.FILE, f'["{layout.LINK}"]')
    half_a_clone(config)
    assert swap.swap(config) is None
    swap.remove_older_asides(config)
    assert (config.data_dir / clone.BACKUP_LABEL).exists()
    assert not suspects.find(config, is_first_sight=False)


@pytest.mark.parametrize(("is_readable", "kept"), [(True, "01235"), (False, "012345")])
def test_of_the_unproven_directories_the_first_and_the_last_are_kept(
    config: ServerConfig, tmp_path: Path, is_readable: bool, kept: str
) -> None:
    asides = [write(tmp_path / f"main.aside-{n}/base/1", "rows").parents[1] for n in range(6)]
    if is_readable:
        write(config.state_dir / swap.KEPT, asides[2].name)
    else:
        (config.state_dir / swap.KEPT).mkdir()
    assert swap.prune_and_measure(config, asides[-1]) == len("rows")
    assert "".join(path.name[-1] for path in asides if path.exists()) == kept


def test_the_last_directory_that_worked_is_kept_after_several_incidents(
    config: ServerConfig, tmp_path: Path
) -> None:
    asides = [tmp_path / f"main.aside-{number}" for number in range(5)]
    for aside in asides:
        aside.mkdir()
        if aside == asides[1]:
            swap.remove_older_asides(config)
    swap.prune_and_measure(config, asides[-1])
    assert [aside.name[-1] for aside in asides if aside.exists()] == ["1", "2", "4"]


async def test_old_directories_are_reported_and_go_each_time_that_new_data_has_worked(
    config: ServerConfig, tmp_path: Path
) -> None:
    reported: list[Path] = []
    replacement = Replacement(
        asyncio.to_thread, lambda path, _: reported.append(path), same_programs
    )
    before_restart = write(tmp_path / "main.aside-0/PG_VERSION")
    write(tmp_path / "main.aside-00/PG_VERSION")
    await replacement.confirm_working(config)
    await eventually("the older one is gone", lambda: not before_restart.parent.exists())
    for number in (1, 2):
        aside = write(tmp_path / f"main.aside-{number}/PG_VERSION").parent
        await replacement.set_aside(config, lambda aside=aside: aside)
        await eventually("it is reported", lambda aside=aside: reported[-1:] == [aside])
        assert len(list(tmp_path.glob("main.aside-*"))) == 2
        await replacement.confirm_working(config)
        await eventually("one is left", lambda: len(list(tmp_path.glob("main.aside-*"))) == 1)
        assert aside.exists()


async def test_an_old_directory_that_cannot_be_removed_is_a_finding(
    config: ServerConfig, tmp_path: Path
) -> None:
    runner = Runner()
    runner.report_failed_tasks()
    write(tmp_path / "main.aside-0")
    for number in (1, 2):
        write(tmp_path / f"main.aside-{number}/PG_VERSION")
    await Replacement(asyncio.to_thread, lambda *_: None, same_programs).confirm_working(config)
    await eventually("it is reported", lambda: "main.aside-0" in findings(runner))
    assert not (tmp_path / "main.aside-1").exists()


@pytest.mark.needs("root")
async def test_a_mount_point_is_never_replaced(config: ServerConfig, tmp_path: Path) -> None:
    config = replace(config, data_dir=tmp_path / "mounted")
    replacement = Replacement(asyncio.to_thread, lambda *_: None, same_programs)
    archive = Upstream(name="the archive", host="", port=0)
    for work in (
        lambda: replacement.create(config),
        lambda: replacement.prepare_clone(config, archive, None),
        lambda: replacement.restore_backup(config, "1", 1),
        lambda: replacement.begin_repair(config, archive, basebackup=True, may_be_only_copy=True),
    ):
        with small_disk(config.data_dir, 1), refused("", "is a mount point"):
            await work()
        config.data_dir.rmdir()


@pytest.mark.parametrize(("mode", "then"), [("755", 0o700), ("750", 0o750)])
@pytest.mark.slow
async def test_a_command_fills_the_new_directory_in_place_of_the_members_own(
    config: ServerConfig, tmp_path: Path, mode: str, then: int
) -> None:
    fresh = half_a_clone(config)[0]
    (fresh / clone.BACKUP_LABEL).unlink()
    own = config.data_dir
    method = script(f'mkdir -m {mode} {own}; echo "$0$*" > {own}/PG_VERSION; touch {own}.log')
    await replica_method.run(config, method, fresh, {"scope": "demo"}, output_file="said")
    assert (fresh / "PG_VERSION").read_text() == "sh\n" and config.major == 18
    assert fresh.stat().st_mode & 0o777 == then and (tmp_path / "main.log").exists()


@pytest.mark.parametrize(
    ("text", "runs", "is_restored"),
    [
        (f'test -d "$PGDATA" || exit 1; {RESTORES}', 2, True),
        (f"{RESTORES}; exit 1", 1, False),
        ('mkdir "$PGDATA"', 1, False),
    ],
)
@pytest.mark.slow
async def test_a_command_is_repeated_only_if_it_has_lacked_its_directory(
    config: ServerConfig, tmp_path: Path, text: str, runs: int, is_restored: bool
) -> None:
    clone.make_new_data_dir(config)
    method = script(f"echo >> {tmp_path}/runs; {text}")
    has_returned = False
    with suppress(Refused):
        await replica_method.run(config, method, clone.new_data_dir(config), {}, output_file="said")
        has_returned = True
    assert (len((tmp_path / "runs").read_text()), has_returned) == (runs, is_restored)


@pytest.mark.slow
async def test_a_command_that_could_not_create_its_directory_gets_it_at_once(
    config: ServerConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replica_method, "may_write", lambda *_: False)
    clone.make_new_data_dir(config)
    method = script(f'echo >> {tmp_path}/runs; test -d "$PGDATA" || exit 1; {RESTORES}')
    await replica_method.run(config, method, clone.new_data_dir(config), {}, output_file="said")
    assert (tmp_path / "runs").read_text() == "\n"


def test_the_copy_of_the_configuration_is_written_only_into_data_and_for_a_change(
    config: ServerConfig,
) -> None:
    copy = config.data_dir / dynamic_copy.COPY_FILE
    dynamic_copy.save(config, "first")
    inode = copy.stat().st_ino
    dynamic_copy.save(config, "first")
    assert copy.stat().st_ino == inode
    dynamic_copy.save(config, "second")
    (config.data_dir / "PG_VERSION").unlink()
    dynamic_copy.save(config, "third")
    assert copy.read_text() == "second"


async def test_the_files_of_a_repair_become_an_old_directory_once_a_restore_brings_data(
    config: ServerConfig, tmp_path: Path
) -> None:
    reported: list[Path] = []
    replacement = Replacement(
        asyncio.to_thread, lambda path, _: reported.append(path), same_programs
    )
    repaired.take_away(config, can_update=True)
    await replacement.set_aside(config, lambda: None)
    assert repaired.is_unfinished(config), "a standby continues its repair from the new primary"

    def install() -> None:
        write(config.data_dir / "PG_VERSION")

    await replacement.set_aside(config, install)
    [aside] = tmp_path.glob("main.aside-*")
    assert layout.rows_of(aside) == "first rows"
    assert not repaired.path(config).exists()
    assert not (config.state_dir / repaired.RECORD_FILE).exists()
    await eventually("it is reported", lambda: reported == [aside])
