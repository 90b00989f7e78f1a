"""A member's access, TLS and configuration files replace those of a restored backup."""

import os
import pwd
import shutil
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import Owner, make_dir
from pgregent.core.errors import Refused
from pgregent.member.server.datadir import own_files
from pgregent.member.server.datadir.replica_backup import NO_PRIMARY
from pgregent.member.server.server_config import ServerConfig
from tests.operations.backups.restore.files import link, member_in, read, set_system_id, write
from tests.rigs.durability import all_synced
from tests.rigs.postgresql.members import Members, upstream


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    return member_in(tmp_path)


def with_text(place: Path, text: str) -> set[str]:
    return {name for name, found in read(place).items() if found == text}


async def test_settings_are_copied_durably_but_no_data_and_no_output(
    config: ServerConfig, tmp_path: Path
) -> None:
    settings = {"pg_hba.conf", "postgresql.auto.conf", ".ldaprc", "conf.d/a.conf", "conf.d/b/c"}
    others = ("postgresql.conf", "PG_VERSION", "base/a.conf", "a.log", "roles.due", "dumps/a.sql")
    write(config.data_dir, dict.fromkeys((*settings, *others), "own"))
    restored = write(tmp_path / "restored", {"pg_hba.conf": "old"})
    with all_synced(restored):
        await own_files.copy(config, config.data_dir, restored)
    assert read(restored) == dict.fromkeys(settings, "own")


async def test_an_included_file_that_the_operator_has_removed_does_not_come_back(
    config: ServerConfig, tmp_path: Path
) -> None:
    write(config.data_dir, {"conf.d/kept.conf": "own", "emptied/notes": "own", "base/1": "own"})
    removed = ("conf.d/removed.conf", "emptied/removed.conf")
    stay = {"conf.d/notes", "base/a.conf"}
    restored = write(tmp_path / "restored", dict.fromkeys((*removed, *stay), "old"))
    await own_files.copy(config, config.data_dir, restored)
    assert read(restored) == dict.fromkeys(stay, "old") | {"conf.d/kept.conf": "own"}


async def test_another_clusters_backup_gets_only_tls_files_and_those_that_it_lacks(
    config: ServerConfig, tmp_path: Path
) -> None:
    config = replace(config, parameters={"ssl_key_file": "tls/own.key"})
    in_both = ("pg_hba.conf", "conf.d/a.conf", "tls/own.key")
    write(config.data_dir, dict.fromkeys((*in_both, "root.crt", "postgresql.auto.conf"), "own"))
    restored = write(tmp_path / "restored", dict.fromkeys(in_both, "old"))
    await own_files.copy(config, config.data_dir, restored, is_same_cluster=False)
    assert with_text(restored, "own") == {"tls/own.key", "root.crt"}
    assert with_text(restored, "old") == {"pg_hba.conf", "conf.d/a.conf"}


@pytest.mark.parametrize(
    ("is_own_a_link", "is_restored_a_link"), [(True, False), (True, True), (False, True)]
)
async def test_a_directory_stays_what_it_is_and_nothing_changes_behind_a_link(
    config: ServerConfig, tmp_path: Path, is_own_a_link: bool, is_restored_a_link: bool
) -> None:
    """By default, pgBackRest restores a link as a directory."""
    shared, restored = write(tmp_path / "shared", {"a.conf": "shared"}), tmp_path / "restored"
    for place, is_link in ((config.data_dir, is_own_a_link), (restored, is_restored_a_link)):
        if is_link:
            link(place / "conf.d", shared)
        else:
            write(place, {f"conf.d/{place.name}.conf": ""})
    await own_files.copy(config, config.data_dir, restored)
    assert (restored / "conf.d").is_symlink() is is_own_a_link
    assert os.listdir(restored / "conf.d") == os.listdir(config.data_dir / "conf.d")
    assert read(shared) == {"a.conf": "shared"}


@pytest.mark.needs("root")
async def test_a_file_that_postgresql_cannot_read_does_not_stop_the_copy(place: Path) -> None:
    nobody = pwd.getpwnam("nobody")
    config = member_in(place, owner=Owner(uid=nobody.pw_uid, gid=nobody.pw_gid))
    readable, secret = ("pg_hba.conf", "conf.d/a.conf"), (".pg_hba.swp", "conf.d/a.conf.bak")
    write(config.data_dir, dict.fromkeys((*readable, *secret), "own"))
    for name in secret:
        (config.data_dir / name).chmod(0o600)
    make_dir(restored := place / "restored", config.owner)
    await own_files.copy(config, config.data_dir, restored)
    assert read(restored) == dict.fromkeys(readable, "own")


async def test_a_large_file_is_left_behind_unless_it_has_settings(
    config: ServerConfig, tmp_path: Path
) -> None:
    large = ("dump.sql", "conf.d/dump.sql", "conf.d/rules.conf")
    write(config.data_dir, dict.fromkeys(large, "#" * (17 << 20)))
    (restored := tmp_path / "restored").mkdir()
    await own_files.copy(config, config.data_dir, restored)
    assert read(restored).keys() == {"conf.d/rules.conf"}


@pytest.mark.needs("root")
async def test_access_rules_that_cannot_be_read_never_leave_the_old_ones_in_force(
    place: Path,
) -> None:
    nobody = pwd.getpwnam("nobody")
    config = member_in(place, owner=Owner(uid=nobody.pw_uid, gid=nobody.pw_gid))
    write(place, {"secret": "own"}).joinpath("secret").chmod(0o600)
    write(config.data_dir, {"pg_ident.conf": "own"})
    (config.data_dir / "server.key").symlink_to(place / "secret")
    make_dir(restored := place / "restored", config.owner)
    await own_files.copy(config, config.data_dir, restored)
    assert (restored / "server.key").readlink() == place / "secret"
    write(config.data_dir, {"pg_hba.conf": "own"}).joinpath("pg_hba.conf").chmod(0o600)
    with pytest.raises(Refused, match=r"pg_hba\.conf"):
        await own_files.copy(config, config.data_dir, restored)


@pytest.mark.parametrize(("system_id", "kept"), [(1, "own"), (2, "old")])
async def test_without_a_primary_a_clone_gets_only_files_of_its_own_cluster(
    config: ServerConfig, tmp_path: Path, system_id: int, kept: str
) -> None:
    set_system_id(write(config.data_dir, {"pg_hba.conf": "own"}), system_id)
    set_system_id(restored := write(tmp_path / "restored", {"pg_hba.conf": "old"}), 1)
    await own_files.replace_in_clone(config, restored, NO_PRIMARY)
    assert read(restored)["pg_hba.conf"] == kept


async def test_a_new_member_takes_the_configuration_files_of_the_primary(members: Members) -> None:
    primary, config = await members.add("n1"), (await members.add("n2")).config
    await members.start_primary(primary)
    theirs = primary.config.data_dir
    write(theirs, dict.fromkeys(("a.conf", "conf.d/b.conf", "conf.d/notes", "server.key"), "#new"))
    old = ("pg_hba.conf", "conf.d/removed.conf", "server.key")
    set_system_id(restored := write(members.root / "restored", dict.fromkeys(old, "old")), 1)
    for folder in (restored, restored / "conf.d") if members.owner else ():
        shutil.chown(folder, members.owner.uid)
    await own_files.replace_in_clone(config, restored, upstream(primary))
    assert with_text(restored, "#new") == {"a.conf", "conf.d/b.conf"}
    assert with_text(restored, "old") == {"server.key"}
    assert (restored / "pg_hba.conf").read_text() == (theirs / "pg_hba.conf").read_text()
    assert not (restored / "pgregent.role.conf").exists()


@pytest.mark.parametrize("has_primary", [True, False])
async def test_files_with_which_postgresql_does_not_start_give_way_to_those_of_a_primary(
    members: Members, has_primary: bool
) -> None:
    primary, member = await members.add("n1"), await members.add("n2")
    await members.start_primary(primary)
    await member.clone(upstream(primary))
    config, source = member.config, upstream(primary) if has_primary else NO_PRIMARY
    make_dir(restored := members.root / "restored", members.owner)
    set_system_id(restored, config.control_data().system_identifier)
    for text, starts in (("work_mem = '7MB'\n", True), ("work_mem = 'much'\n", False)):
        (config.data_dir / "postgresql.auto.conf").write_text(text)
        with nullcontext() if starts else pytest.raises(Refused, match="work_mem"):
            await own_files.require_startable(config)
        await own_files.replace_in_clone(config, restored, source)
        is_kept = (restored / "postgresql.auto.conf").read_text() == text
        assert is_kept == (starts or not has_primary)


async def test_links_are_copied_as_links_whatever_they_point_to(
    config: ServerConfig, tmp_path: Path
) -> None:
    write(config.data_dir, {"conf.d/a.conf": "own"})
    (config.data_dir / "conf.d/dangling").symlink_to(tmp_path / "not mounted")
    link(config.data_dir / "conf.d/loop", config.data_dir / "conf.d")
    link(config.data_dir / "shared.d", write(tmp_path / "shared", {"b.conf": "shared"}))
    (restored := tmp_path / "restored").mkdir()
    await own_files.copy(config, config.data_dir, restored)
    links = ("conf.d/dangling", "conf.d/loop", "shared.d")
    assert all((restored / name).is_symlink() for name in links)


async def test_a_member_without_files_leaves_those_of_the_backup(
    config: ServerConfig, tmp_path: Path
) -> None:
    restored = write(tmp_path / "restored", {"pg_hba.conf": "old"})
    await own_files.copy(config, config.data_dir, restored)
    assert read(restored) == {"pg_hba.conf": "old"}
