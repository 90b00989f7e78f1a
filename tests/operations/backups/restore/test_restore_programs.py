"""Data gets the programs of its version, as far as postgresql.bin_dir allows, also across a crash
in the cut-over of a restore. Debian's 15 and the wheel's 18 can be found; 16 has to be named."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.conf import own_archive
from pgregent.member.server.datadir import inherited_archive, matching_programs
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import cut_over, other_version
from pgregent.postgres.formats.conf_format import BASE_CONF
from pgregent.postgres.programs import installation
from tests.operations.backups.restore.files import member_in, prepared_in, restore_of, write
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.postgresql import pg
from tests.rigs.refusals import refused

pytestmark = pytest.mark.postgresql(15)


@pytest.fixture
def config(tmp_path: Path, bin_dir: Path) -> ServerConfig:
    return member_in(tmp_path, bin_dir=bin_dir_of(15))


def chosen(config: ServerConfig, major: int) -> int:
    found = matching_programs.bin_dir_for(config, major, "the backup")
    return installation.postgres_version(found).major


def upgraded(config: ServerConfig, configured: Path, *steps: int) -> ServerConfig:
    for major in steps:
        upgraded_bin_dir.save(configured, config.data_dir, bin_dir_of(major))
    return replace(config, configured_bin_dir=configured, bin_dir=bin_dir_of(steps[-1]))


def test_an_installed_version_is_found_and_a_missing_one_is_named(config: ServerConfig) -> None:
    assert (chosen(config, 15), chosen(config, 18)) == (15, 18)
    with refused("wrong_major_version", "postgresql-16", "image"):
        chosen(config, 16)
    with refused("wrong_major_version", "PostgreSQL 13"):
        chosen(config, 13)


def test_a_configured_directory_holds_until_an_upgrade_has_left_it(config: ServerConfig) -> None:
    pinned = replace(config, configured_bin_dir=config.bin_dir)
    with refused("wrong_major_version", "postgresql.bin_dir"):
        chosen(pinned, 18)
    with refused("wrong_major_version", "postgresql.bin_dir"):
        chosen(upgraded(config, config.bin_dir, 15), 18)
    assert chosen(upgraded(config, bin_dir_of(16), 15), 16) == 16
    assert chosen(upgraded(config, bin_dir_of(16), 15), 18) == 18


def test_the_programs_of_an_upgrade_are_found_again_after_a_restore(config: ServerConfig) -> None:
    restored = upgraded(config, config.bin_dir, 16, 15)
    assert chosen(restored, 16) == 16
    with refused("wrong_major_version", "postgresql.bin_dir"):
        chosen(restored, 18)


@pytest.mark.parametrize("is_upgraded", [False, True])
@pytest.mark.parametrize("last_rename", [0, 1, 2])
def test_an_agent_can_run_the_data_that_a_crash_in_the_cut_over_leaves(
    config: ServerConfig, monkeypatch: pytest.MonkeyPatch, last_rename: int, is_upgraded: bool
) -> None:
    configured = bin_dir_of(16) if is_upgraded else None
    config = upgraded(config, configured, 18) if configured else config
    old, new = ("18", "16") if is_upgraded else ("15", "18")
    write(config.data_dir, {"PG_VERSION": old})
    write(prepared_in(config).path, {"PG_VERSION": new})
    rename, renames = Path.rename, iter(range(3))

    def crashing(source: Path, target: Path) -> Path:
        if source.is_dir() and next(renames) == last_rename:
            raise Refused("crash")
        return rename(source, target)

    def restarted() -> ServerConfig:
        found = upgraded_bin_dir.find(configured, config.data_dir)
        major = installation.postgres_version(found).major
        assert matching_programs.major_of(config.data_dir) in (None, major)
        return replace(config, bin_dir=found)

    monkeypatch.setattr(Path, "rename", crashing)
    if last_rename < 2:
        with pytest.raises(Refused):
            cut_over.set_aside(config, restore_of(), install=True)
    monkeypatch.undo()
    cut_over.set_aside(restarted(), restore_of(), install=True)
    assert restarted().major == int(new)
    (aside,) = config.data_dir.parent.glob("data.before-restore-*")
    assert matching_programs.major_of(aside) == int(old)


async def test_a_kept_file_that_the_restored_version_rejects_is_noticed_in_time(
    servers: pg.Servers,
) -> None:
    config = member_in(servers.root, bin_dir=servers.bin_dir, owner=servers.owner)
    pg.copy_tree(servers.template, config.data_dir)
    removed = "old_snapshot_threshold = -1\n"  # PostgreSQL 17 has removed it.
    (config.data_dir / BASE_CONF).write_text(removed)
    await other_version.check(config, 18)
    kept = replace(config, custom_conf=removed.encode(), custom_conf_path=servers.root / "own.conf")
    with refused("would_not_start", "old_snapshot_threshold"):
        await other_version.check(kept, 18)


@pytest.mark.postgresql(14)
async def test_archive_library_is_overridden_exactly_where_the_version_has_it(
    config: ServerConfig, bin_dir: Path
) -> None:
    write(config.data_dir, {"postgresql.auto.conf": "archive_library = ''\n"})
    of_14 = await inherited_archive.overriding_lines(
        replace(config, bin_dir=bin_dir), own_archive.UNSET
    )
    assert "archive_command" in of_14[BASE_CONF] and "archive_library" not in str(of_14)
    of_15 = await inherited_archive.overriding_lines(config, {"archive_mode": "off"})
    assert "archive_library" in of_15[BASE_CONF]
