"""Tests on small file systems that an operator learns where a clone does not fit."""

import json
import os
import shutil
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.doctor.probes.clone_room import small_disks
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("root")

MB = 1 << 20
RESERVE = 64 * MB
WAL = 32 * MB


def allocate(file: Path, size: int) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("wb") as opened:
        os.posix_fallocate(opened.fileno(), 0, size)


@pytest.fixture
def disks(tmp_path: Path) -> Iterator[tuple[Path, Path]]:
    with (
        pg.small_disk(tmp_path / "main", 200) as main,
        pg.small_disk(tmp_path / "cold", 100) as cold,
    ):
        yield main, cold


@pytest.fixture
def member(disks: tuple[Path, Path], bin_dir: Path) -> ServerConfig:
    """It has no tables yet, and a tablespace on its second disk."""
    main, cold = disks
    data = main / "data"
    for folder in ("base", "global", "pg_tblspc", "pg_wal"):
        (data / folder).mkdir(parents=True)
    _, template, _ = pg.template_of(bin_dir)
    for file in ("PG_VERSION", "global/pg_control"):
        shutil.copy(template / file, data / file)
    (data / "pg_tblspc/7").symlink_to(cold)
    return ServerConfig(
        name="n1",
        data_dir=data,
        bin_dir=bin_dir,
        log_file=main / "log",
        listen_host="127.0.0.1",
        port=1,
        superuser=pg.ADMIN,
        replication=pg.ADMIN,
        owner=None,
        user=None,
    )


def test_only_the_files_that_a_clone_copies_count(
    member: ServerConfig, disks: tuple[Path, Path]
) -> None:
    main, cold = disks
    data = member.data_dir
    for name in (
        "1/11",
        "1/11.1",
        "1/11_fsm",
        "1/11_init",
        "1/t3_12",
        "pgsql_tmp/1",
        "../pg_wal/1",
    ):
        allocate(data / "base" / name, 10 * MB)
    allocate(data / "base/2/11", 15 * MB)
    allocate(cold / f"PG_{member.major}_1/1/20", 20 * MB)
    allocate(cold / "PG_9.6_1/1/20", 5 * MB)
    assert not small_disks(member, LIMIT_S)
    allocate(data / "global/30", 3 * MB)
    allocate(cold / f"PG_{member.major}_1/1/21", 3 * MB)
    found = [
        (Path(disk.directory), disk.needed // MB, round(disk.free / MB), disk.is_estimate)
        for disk in small_disks(member, LIMIT_S)
    ]
    assert found == [(main, 18 + (WAL + RESERVE) // MB, 112, False), (cold, 23 + 50, 72, False)]
    delta = ReplicaMethod(name="delta", command=("true",), keep_data=True)
    methods = (delta, ReplicaMethod(name="basebackup"))
    assert not small_disks(config_with(member, replica_methods=methods), LIMIT_S)
    assert small_disks(config_with(member, replica_methods=methods[::-1]), LIMIT_S)


def test_old_data_is_named_only_for_the_disk_that_it_fills(
    member: ServerConfig, disks: tuple[Path, Path]
) -> None:
    aside = Path(f"{member.data_dir}.aside-1")
    allocate(aside / "base/1/11", shutil.disk_usage(disks[0]).free - MB)
    allocate(disks[1] / "other", 60 * MB)
    found = {Path(disk.directory): disk.old_data for disk in small_disks(member, LIMIT_S)}
    assert found == {disks[0]: (str(aside),), disks[1]: ()}


def test_too_many_files_are_estimated(member: ServerConfig, disks: tuple[Path, Path]) -> None:
    allocate(member.data_dir / "base/1/11", 40 * MB)
    assert not small_disks(member, 0.0)
    allocate(disks[0] / "other", 20 * MB)
    assert not small_disks(member, LIMIT_S)
    (disk,) = small_disks(member, 0.0)
    assert (disk.is_estimate, disk.needed // MB) == (True, 60 + (WAL + RESERVE) // MB)


def test_the_disk_of_the_wal_needs_room_too(member: ServerConfig, disks: tuple[Path, Path]) -> None:
    _, cold = disks
    allocate(cold / "other", 20 * MB)
    assert not small_disks(member, LIMIT_S)
    (disk,) = small_disks(config_with(member, basebackup=(f"--waldir={cold}",)), LIMIT_S)
    assert disk.directory == str(cold)


@pytest.mark.postgresql(16)
def test_a_refused_clone_is_reported_until_there_is_room(bin_dir: Path) -> None:
    with (
        ConfiguredCluster(bin_dir, ("a", "b")) as cluster,
        pg.small_disk(cluster.base / "disk", 300) as disk,
    ):

        def is_failing() -> bool:
            url = f"http://127.0.0.1:{cluster.rest['b']}/metrics"
            with urllib.request.urlopen(url, timeout=LIMIT_S) as answer:
                lines = answer.read().decode().splitlines()
            (gauge,) = (line for line in lines if line.startswith("pgregent_work_failing"))
            return float(gauge.split()[-1]) == 1

        def doctor(kind: str) -> list[dict[str, str]]:
            findings = json.loads(cluster.cli("doctor", "-f", "json").out)["findings"]
            return [one for one in findings if one["kind"] == kind]

        own(disk)
        cluster.write_file("b")
        cluster.members["b"].data_dir.symlink_to(disk / "data")
        allocate(disk / "filler", 270 * MB)
        cluster.start("a").wait_passing("/primary")
        cluster.start("b")
        until("the alert's gauge", is_failing, ignoring=OSError)
        (failing,) = until("the finding", lambda: doctor("work_failing"))
        assert failing["member"] == "b" and str(disk) in failing["text"]

        allocate(disk / "filler", 150 * MB)
        cluster.wait_healthy()
        assert not is_failing()
        (note,) = doctor("no_room_for_clone")
        assert (note["member"], note["severity"]) == ("b", "note") and str(disk) in note["text"]
        refused = cluster.cli("reinit", "b", "--wait", "--force")
        assert refused.code and "pgregent reinit --in-place b" in refused.message
        cluster.wait_healthy()
