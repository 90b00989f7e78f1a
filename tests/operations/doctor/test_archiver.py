"""The probe of the archiver finds an obstacle exactly if the real archive_command fails."""

import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.doctor.probes.archiver import find_obstacles
from pgregent.postgres.programs import tools
from tests.rigs.cluster.plain import own
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.needs("root", "pgbackrest")


@dataclass
class Host:
    """A stopped server, whose pgBackRest has a stanza in `repository`."""

    config: ServerConfig
    place: Path
    repository: Path

    @property
    def command(self) -> str:
        return f"pgbackrest --config {self.place}/pgbackrest.conf --stanza=main archive-push %p"

    def configure(self, options: str = "", data_dir: object = None) -> None:
        data_dir = self.config.data_dir if data_dir is None else data_dir
        (self.place / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={self.repository}\nlock-path={self.place}/lock\n"
            f"log-level-file=off\ncompress-type=none\narchive-timeout=5\n{options}\n"
            f"[main]\n{data_dir and f'pg1-path={data_dir}'}\n"
        )

    async def succeeds(self, command: str) -> bool:
        data_dir = self.config.data_dir
        segment = min(data_dir.glob("pg_wal/0*")).relative_to(data_dir)
        (data_dir / f"pg_wal/archive_status/{segment.name}.ready").touch()
        argv = tools.shell_argv(data_dir, command, {"p": str(segment)})
        return not (await tools.run(argv, owner=self.config.owner, timeout=LIMIT_S)).code

    async def create_stanza(self) -> None:
        command = self.command.replace("archive-push %p", "--no-online stanza-create")
        assert await self.succeeds(command)

    async def obstacles(self) -> str:
        """Return what the probe finds, after checking that against a real attempt."""
        before = sorted(self.place.rglob("*"))
        found = await find_obstacles(self.config, self.command, "1")
        assert sorted(self.place.rglob("*")) == before
        assert await self.succeeds(self.command) == (not found), found
        return "; ".join(found)


def make_read_only(mount_point: Path) -> None:
    subprocess.run(["mount", "-o", "remount,ro", mount_point], check=True)


def pgbackrest_version() -> str:
    return subprocess.check_output(["pgbackrest", "version"], text=True)


@pytest.fixture
async def host(members: Members) -> AsyncIterator[Host]:
    config = (await members.add("n1")).config
    pg.copy_tree(members.template, config.data_dir)
    with pg.small_disk(members.root / "mount", 64) as repository:
        own(repository)
        found = Host(config, config.data_dir.parent, repository)
        found.configure()
        await found.create_stanza()
        yield found


async def test_pg1_path_must_lead_to_the_data_directory(host: Host) -> None:
    for wrong in (host.place, host.place / "missing", ""):
        host.configure(data_dir=wrong)
        assert "pg1-path" in await host.obstacles()
    (host.place / "link").symlink_to(host.config.data_dir)
    host.configure(data_dir=host.place / "link")
    assert not await host.obstacles()


async def test_a_read_only_mount(host: Host) -> None:
    make_read_only(host.repository)
    assert str(host.repository) in await host.obstacles()


async def test_a_folder_of_another_user(host: Host) -> None:
    (folder := host.repository / "archive/main/15-1").mkdir(mode=0o755)
    assert str(folder) in await host.obstacles()
    own(folder)
    assert not await host.obstacles()


async def test_a_second_repository(host: Host) -> None:
    (second := host.place / "second").mkdir()
    own(second)
    host.configure(f"repo2-path={second}")
    await host.create_stanza()
    (second / "archive/main").chmod(0o550)
    if "2.45" in pgbackrest_version():  # The manual names this limit.
        assert not await find_obstacles(host.config, host.command, "1")
    else:
        assert str(second) in await host.obstacles()


async def test_the_spool_of_asynchronous_archiving(host: Host) -> None:
    (spool := host.place / "spool").mkdir(mode=0o755)
    host.configure(f"[global:archive-push]\narchive-async=y\nspool-path={spool}")
    assert str(spool) in await host.obstacles()
    own(spool)
    assert not await host.obstacles()


async def test_an_invalid_option_is_not_quoted(host: Host) -> None:
    host.configure("[global:archive-push]\nprocess-max=s3cret")
    found = await host.obstacles()
    assert found and "s3cret" not in found


async def test_the_directory_of_wal_archive(host: Host) -> None:
    async def obstacles(directory: Path) -> tuple[str, ...]:
        command = f"pgregent wal-archive push --archive {directory} %p"
        return await find_obstacles(host.config, command, "1")

    assert not await obstacles(host.repository)
    assert await obstacles(host.repository / "missing")
    (host.repository / "1").mkdir(mode=0o755)
    assert await obstacles(host.repository)
    own(host.repository / "1")
    assert not await obstacles(host.repository)
    make_read_only(host.repository)
    assert await obstacles(host.repository)
