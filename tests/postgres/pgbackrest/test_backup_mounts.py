"""A repository that is not mounted must not be replaced by a new one on the primary's disk."""

from pathlib import Path
from typing import Any

import pytest

from pgregent.core.errors import Refused
from pgregent.postgres.pgbackrest.mounts import require_new
from pgregent.postgres.pgbackrest.stanza import read_stanza
from pgregent.postgres.system import mounts
from tests.operations.backups.backup_commands_helpers import WithBackups
from tests.operations.upgrade.check.examples import config
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]


class WithMount(WithBackups):
    mount_point = "backup mount"

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        path = self.base / self.mount_point
        self.options = f"[global]\nrepo1-path={path}\nstart-fast=y\ncompress-type=none\n"
        self.schedule = {}
        return super()._document(name, place)

    def make_mount_point(self) -> Path:
        (path := self.base / self.mount_point).mkdir()
        own(path)
        return path


def test_no_backup_goes_into_an_empty_mount_point(bin_dir: Path) -> None:
    with WithMount(bin_dir, ("a", "b")) as cluster:
        mount_point = cluster.make_mount_point()
        cluster.start("a").wait_passing("/primary")
        cluster.run("backup", "run")
        mount_point.rename(cluster.base / "unmounted")
        cluster.make_mount_point()
        assert str(mount_point) in cluster.run("backup", "run", code=2)

        # This member has never had the mount, and must not depend on the one that had it.
        cluster.start("b").wait_healthy()
        cluster.wait_json("a", "/pgregent/status", "candidates", ["b"])
        until("b has asked a", lambda: any(cluster.base.glob("b/*/stanza-directories.json")))
        cluster.run("switchover", "--force")
        cluster.stop("a")
        assert str(mount_point) in cluster.run("backup", "run", code=2)
        (saved,) = cluster.base.glob("b/*/stanza-directories.json")
        saved.write_text("[")
        assert str(saved) in cluster.run("backup", "run", code=2)
        cluster.start("a").wait_healthy()
        assert not any(mount_point.iterdir())

        # The operator gives up the old repository, and later moves to another path.
        cluster.repository("stanza-create")
        cluster.run("backup", "run")
        cluster.mount_point = "other"
        other = cluster.make_mount_point()
        cluster.reload()
        cluster.run("backup", "run")
        assert (other / "backup/main/latest").exists()


async def test_the_first_stanza_waits_for_the_mount_that_fstab_lists(
    bin_dir: Path, place: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mount_point = place / "backup"
    (file := place / "pgbackrest.conf").write_text(f"[global]\nrepo1-path={mount_point}/cluster\n")
    command = f"pgbackrest --config={file} --stanza=main archive-push %p"
    member = config(
        data_dir=place / "data", bin_dir=bin_dir, parameters={"archive_command": command}
    )
    (mount_point / "cluster").mkdir(parents=True)
    member.state_dir.mkdir()
    stanza = await read_stanza(member)
    monkeypatch.setattr(mounts, "FSTAB", place / "fstab")
    await require_new(member, stanza)
    mounts.FSTAB.write_text(f"nas:/backup {mount_point} nfs\n")
    with pytest.raises(Refused, match=f"mounted at {mount_point},"):
        await require_new(member, stanza)
    monkeypatch.setattr(mounts, "mount_points", lambda: {mount_point})
    await require_new(member, stanza)
