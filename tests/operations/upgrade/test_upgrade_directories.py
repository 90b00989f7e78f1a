"""Tests on real files that the directories of a major upgrade survive an interruption between any
two renames or removals."""

import itertools
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.upgrade.steps import bundle, directories
from pgregent.postgres.connections.sql import Credentials
from tests.rigs.refusals import refused


class KilledError(BaseException):
    pass


def _write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def _files(root: Path) -> dict[str, str]:
    found = (Path(d, n) for d, _, names in os.walk(root, followlinks=True) for n in names)
    return {str(path.relative_to(root)): path.read_text() for path in found}


def _old_cluster(host: Path, table: dict[str, str]) -> ServerConfig:
    """The data directory, its WAL and its tablespace are links."""
    _write(host / "real", {"PG_VERSION": "15\n", "global/pg_control": "old", "server.key": "mine"})
    _write(host / "space", {f"PG_15_1/5/{name}": text for name, text in table.items()})
    _write(host, {"space/theirs": "mine", f"wal/{'0' * 24}": "old", "wal/notes": "mine"})
    for folder in ("real/pg_tblspc", "data.pgregent"):
        (host / folder).mkdir()
    for link, target in (("data", "real"), ("real/pg_wal", "wal"), ("real/pg_tblspc/9", "space")):
        (host / link).symlink_to(host / target)
    role = Credentials(user="postgres", password="")
    return ServerConfig(
        name="n",
        data_dir=host / "data",
        bin_dir=host,
        log_file=host / "log",
        listen_host="",
        port=0,
        superuser=role,
        replication=role,
        owner=None,
        user=None,
    )


def _upgraded(host: Path) -> ServerConfig:
    """Do what pg_upgrade does to the directories. Relation 8 is unlogged."""
    config = _old_cluster(host, {"7": "rows", "7_fsm": "map", "8": "unlogged", "8_init": ""})
    plan, new = directories.begin(config, 1, 18), directories.new_dir(config)
    _write(new, {"PG_VERSION": "18\n", "global/pg_control": "new", "pg_replslot/cdc/state": "s"})
    _write(host / "space/PG_18_2/5", {"80_init": "init", "1259": "catalog"})
    _write(Path(plan.wal_dir), {"1" * 24: "new"})
    (new / "pg_tblspc").mkdir()
    (new / "pg_tblspc/9").symlink_to(host / "space")
    (new / "pg_wal").symlink_to(plan.wal_dir)
    for old, name in (("7", "70"), ("7_fsm", "70_fsm"), ("8", "80")):
        os.link(host / "space/PG_15_1/5" / old, host / "space/PG_18_2/5" / name)
    (host / "real/global/pg_control").rename(host / "real/global/pg_control.old")
    directories.complete(config)
    return config


def _interrupted(work: Callable[[], None], after: int, patch: pytest.MonkeyPatch) -> bool:
    """Run `work`, but stop it after so many renames and removals. True if it was stopped."""
    count = itertools.count()

    def counted(real: Callable[..., None]) -> Callable[..., None]:
        def call(*arguments: Any, **options: Any) -> None:
            if next(count) >= after:
                raise KilledError
            real(*arguments, **options)

        return call

    with patch.context() as context:
        for name in ("rename", "unlink", "rmdir"):
            context.setattr(os, name, counted(getattr(os, name)))
        try:
            work()
        except KilledError:
            return True
    return False


def test_revert_restores_the_old_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    table = {"7": "rows", "7_fsm": "map", "8": "unlogged", "8_init": ""}
    expected = _files(_old_cluster(tmp_path / "untouched", table).data_dir.parent)
    for after in itertools.count():
        config = _upgraded(host := tmp_path / str(after))
        stopped = _interrupted(lambda c=config: directories.revert(c), after, monkeypatch)
        directories.revert(config)
        assert _files(host) == expected
        if not stopped:
            break
    assert after > 5


def test_install_and_finish_keep_the_operators_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def both(config: ServerConfig) -> None:
        directories.install(config, 1)
        directories.revert(config)
        directories.remove_old(config, 18)

    for after in itertools.count():
        config = _upgraded(host := tmp_path / str(after))
        stopped = _interrupted(lambda c=config: both(c), after, monkeypatch)
        both(config)
        found = _files(config.data_dir)
        assert found["PG_VERSION"] == "18\n" and found[f"pg_wal/{'1' * 24}"] == "new"
        assert found["server.key"] == found["pg_tblspc/9/theirs"] == "mine"
        assert found["pg_tblspc/9/PG_18_2/5/70"] == "rows"
        assert _files(host / "wal") == {"notes": "mine"}
        assert not list(host.glob("*.upgrade*")) and not list(host.glob("space/*PG_15_1"))
        if not stopped:
            break
    assert after > 5


@pytest.mark.parametrize(("major", "left"), [(18, []), (15, ["PG_15_1"])])
def test_finish_removes_a_copy_of_the_old_tablespace_unless_that_version_is_back(
    tmp_path: Path, major: int, left: list[str]
) -> None:
    config = _upgraded(tmp_path)
    directories.install(config, 1)
    _write(clone := tmp_path / "space/pgregent-copy-1", {"PG_15_1/5/7": "rows"})
    (config.data_dir / "pg_tblspc/9").unlink()
    (config.data_dir / "pg_tblspc/9").symlink_to(clone)

    directories.remove_old(config, major)

    assert [path.name for path in clone.iterdir()] == left
    assert not list(tmp_path.glob("space/*PG_15_1"))


def _unpacked(tmp_path: Path, table: dict[str, str], checksums: int = 1) -> Path:
    bundle.write(_upgraded(tmp_path / "primary"), 18, 1, tmp_path / "bundle")
    standby = _old_cluster(tmp_path / "standby", table)
    plan = directories.begin(standby, 1, 18)
    bundle.unpack(standby, tmp_path / "bundle", checksums, plan.wal_dir, (), on_entry=lambda: None)
    return directories.new_dir(standby)


def test_a_standby_links_its_own_forks_on_its_own_disks(tmp_path: Path) -> None:
    new = _unpacked(tmp_path, {"7": "own rows", "7.1": "more", "7_vm": "own", "8_init": "old"})

    assert _files(tmp_path / "standby/space/PG_18_2/5") == {
        "70": "own rows",
        "70.1": "more",
        "70_vm": "own",
        "80_init": "init",
        "1259": "catalog",
    }
    assert (new / "pg_tblspc/9/PG_18_2/5/70").stat().st_nlink == 2
    assert (new / "pg_wal").resolve().parent == tmp_path / "standby"
    assert _files(new / "pg_wal") == {"1" * 24: "new"}
    assert list((new / "pg_replslot").iterdir()) == []


def test_a_half_copied_cluster_is_not_installed(tmp_path: Path) -> None:
    config = _old_cluster(tmp_path, {"7": "rows"})
    directories.begin(config, 1, 18)
    _write(directories.new_dir(config), {"PG_VERSION": "18\n"})
    before = _files(config.data_dir)
    directories.install(config, 1)
    assert _files(config.data_dir) == before


def test_a_standby_without_a_table_is_not_upgraded(tmp_path: Path) -> None:
    with refused("relation_missing", "PG_15_1/5/7"):
        _unpacked(tmp_path, {"7_vm": "own"})


def test_a_standby_without_checksums_is_not_upgraded(tmp_path: Path) -> None:
    with pytest.raises(Refused, match="checksums"):
        _unpacked(tmp_path, {"7": "rows"}, checksums=0)


def test_a_rollback_during_the_install_keeps_the_operators_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for after in itertools.count():
        config = _upgraded(tmp_path / str(after))
        stopped = _interrupted(lambda c=config: directories.install(c, 1), after, monkeypatch)
        directories.revert(config)
        assert _files(config.data_dir).get("server.key") == "mine"
        if not stopped:
            break
    assert after > 2
