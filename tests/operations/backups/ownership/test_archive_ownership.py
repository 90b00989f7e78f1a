"""A copy of a cluster leaves its original's pgBackRest stanza alone, however the copy was made,
while the original keeps archiving through everything that can happen to it."""

import shutil
import subprocess
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.member.server.archive.wal_archive_helpers import write_program
from tests.operations.backups.sites import LONG_S, Site
from tests.rigs.cluster.plain import own
from tests.rigs.places import make_directory
from tests.rigs.postgresql.pg import Servers
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]


def make_unreadable(site: Site) -> None:
    for file in site.repository.glob("backup/main/backup.info*"):
        file.chmod(0)


def files(site: Site) -> set[Path]:
    return set(site.repository.rglob("*"))


@contextmanager
def backed_up(bin_dir: Path) -> Generator[Site]:
    repository = make_directory("pgregent-repository-")
    own(repository)
    with Site(bin_dir, repository) as site:
        site.start().wait_passing("/primary")
        site.run("backup", "run")
        assert site.owner()
        yield site
    shutil.rmtree(repository)


@pytest.fixture(scope="module")
def stopped(bin_dir: Path) -> Iterator[Site]:
    with backed_up(bin_dir) as site:
        site.stop("a")
        subprocess.run(["cp", "-a", site.repository, site.base / "saved"], check=True)
        yield site


@pytest.fixture
def original(stopped: Site) -> Iterator[Site]:
    """A cluster that stays stopped. Its repository is put back after the test."""
    yield stopped
    for folder in stopped.repository.iterdir():
        shutil.rmtree(folder)
    subprocess.run(["cp", "-aT", stopped.base / "saved", stopped.repository], check=True)


@pytest.fixture
def copy(original: Site) -> Iterator[Site]:
    with Site(original.bin_dir, original.repository) as site:
        yield site


@pytest.fixture
def production(bin_dir: Path) -> Iterator[Site]:
    """A running cluster, which the test may change."""
    with backed_up(bin_dir) as site:
        yield site


@pytest.fixture
def successor(production: Site) -> Iterator[Site]:
    with Site(production.bin_dir, production.repository) as site:
        yield site


@pytest.mark.parametrize("has_record", [True, False], ids=["recorded", "older-release"])
def test_a_copy_by_bootstrap_method_writes_nothing(
    original: Site, copy: Site, has_record: bool
) -> None:
    if not has_record:
        original.overwrite_owner("")
    before = files(original)
    copy.from_backup = True
    copy.start().wait_passing("/primary")
    copy.assert_holds_its_wal()
    copy.stop("a")
    (copy.base / "a/data.pgregent/archive-admission.json").write_text("damaged")
    copy.start().wait_passing("/primary")
    copy.assert_holds_its_wal()
    assert files(original) == before


def test_a_copied_setting_writes_nothing(original: Site, copy: Site) -> None:
    copy.from_backup = True
    command = copy.archive_command
    copy.archive_command = "false"
    copy.start().wait_passing("/primary")
    before = files(original)
    copy.archive_command = command
    copy.write_file("a")
    copy.cli("reload", "--force")
    until("the finding", lambda: "foreign_archive" in copy.findings())
    copy.assert_holds_its_wal()
    assert files(original) == before


def test_a_cloned_machine_writes_nothing(original: Site, copy: Site) -> None:
    subprocess.run(["cp", "-a", original.base / "a", copy.base], check=True)
    before = files(original)
    copy.start().wait_passing("/primary")
    copy.assert_holds_its_wal()
    # A check that fails must not end the hold.
    make_unreadable(original)
    copy.cli("backup", "run", "--type", "full", timeout=LONG_S)
    assert files(original) == before


@pytest.mark.parametrize("fault", ["unreadable", "damaged"])
def test_a_cloned_machine_that_cannot_read_the_record_writes_nothing(
    original: Site, copy: Site, fault: str
) -> None:
    subprocess.run(["cp", "-a", original.base / "a", copy.base], check=True)
    if fault == "damaged":
        original.overwrite_owner("{")
    else:
        make_unreadable(original)
    before = files(original)
    copy.start().wait_passing("/primary")
    copy.assert_keeps_a_segment()
    assert copy.cli("backup", "run", "--type", "full", timeout=LONG_S).code != 0
    assert files(original) == before


def test_a_cloned_machine_leaves_the_directory_of_wal_archive_alone(
    production: Site, successor: Site, servers: Servers
) -> None:
    def is_archived(segment: str) -> bool:
        return any(archive.glob(f"*/{segment}"))

    archive = production.repository / "wal"
    archive.mkdir()
    own(archive)
    push = f"{write_program(servers)} wal-archive push --archive {archive} %p"
    production.archive_command = successor.archive_command = push
    production.stop("a")
    production.start().wait_passing("/primary")
    segment = production.complete_segment()
    until("the original archives", lambda: is_archived(segment))
    until("the owner is recorded", lambda: any(archive.glob("*/*.json")), timeout=LONG_S)
    production.stop("a")
    subprocess.run(["cp", "-a", production.base / "a", successor.base], check=True)
    before = files(production)
    successor.start().wait_passing("/primary")
    segment = successor.assert_keeps_a_segment()
    assert files(production) == before
    successor.run("claim-archive", "--force")
    until("the successor archives", lambda: is_archived(segment), timeout=LONG_S)


def test_a_copy_archives_into_a_new_directory(copy: Site, servers: Servers) -> None:
    copy.from_backup = True
    copy.start().wait_passing("/primary")
    segment = copy.assert_keeps_a_segment()
    archive = copy.repository / "wal"
    archive.mkdir()
    own(archive)
    copy.archive_command = f"{write_program(servers)} wal-archive push --archive {archive} %p"
    copy.write_file("a")
    copy.cli("reload", "--force")
    until("the WAL is archived", lambda: any(archive.glob(f"*/{segment}")), timeout=LONG_S)
    until("the owner is recorded", lambda: any(archive.glob("*/*.json")), timeout=LONG_S)
    assert "foreign_archive" not in copy.findings()


def test_a_claim_moves_the_backups_to_the_successor(production: Site, successor: Site) -> None:
    before = production.backups()
    successor.from_backup = True
    successor.start().wait_passing("/primary")
    successor.run("claim-archive", "--force")
    successor.assert_archives()
    successor.run("backup", "run", "--type", "full")
    assert "foreign_archive" not in successor.findings()
    taken = successor.backups()
    assert taken != before
    # The operator was wrong, and the original still runs. Its disk must not fill up.
    production.run("backup", "run", "--type", "full", code=2)
    until("the finding", lambda: "foreign_archive" in production.findings())
    production.assert_archives()
    assert production.backups() == taken


def test_the_owner_survives_a_new_address_and_a_lost_dcs(production: Site) -> None:
    before = production.owner()
    production.stop("a")
    production.move()
    production.start().wait_passing("/primary")
    production.assert_archives()
    until("the new address is recorded", lambda: production.owner() != before)
    production.stop("a")
    for file in production.base.glob("dcs.sqlite*"):
        file.unlink()
    production.start().wait_passing("/primary")
    production.run("backup", "run")
    assert "foreign_archive" not in production.findings()


def test_the_owner_survives_a_new_scope(production: Site) -> None:
    production.stop("a")
    production.scope = "renamed"
    production.start().wait_passing("/primary")
    production.assert_archives()
    production.run("backup", "run")
    assert "renamed" in production.owner()
