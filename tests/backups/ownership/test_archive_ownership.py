"""A copy of a cluster leaves its original's pgBackRest stanza alone, however the copy was made,
while the original keeps archiving through everything that can happen to it."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.adapters.postgres.archive.test_wal_archive import write_program
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.places import make_directory
from tests.rigs.ports import free_ports
from tests.rigs.postgresql.pg import Servers
from tests.rigs.waiting import until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]
LONG_S = 300


class Site(ConfiguredCluster):
    """A cluster of one member. All sites have the same scope, and each has its own DCS."""

    def __init__(self, bin_dir: Path, repository: Path) -> None:
        super().__init__(bin_dir, ("a",))
        self.repository = repository
        self.from_backup = False
        self.archive_command = f"{self.call} archive-push %p"

    @property
    def call(self) -> str:
        return f"pgbackrest --config={self.base}/a/pgbackrest.conf --stanza=main"

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        (place / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={self.repository}\nrepo1-retention-full=1\nrepo1-bundle=y\n"
            f"compress-type=lz4\nstart-fast=y\nlock-path={place}/lock\nlog-level-file=off\n"
            f"[main]\npg1-user=postgres\npg1-path={place}/data\npg1-socket-path={place}\n"
            f"pg1-port={self.ports[name]}\n"
        )
        hosts = (f"host {what} all 127.0.0.1/32 scram-sha-256" for what in ("all", "replication"))
        self.postgresql = {
            "pg_hba": ["local all all trust", *hosts],
            "parameters": {
                "unix_socket_directories": str(place),
                "archive_mode": "on",
                "archive_command": self.archive_command,
            },
        }
        document = super()._document(name, place)
        if self.from_backup:
            method = {
                "command": f"{self.call} restore",
                "no_params": True,
                "keep_existing_recovery_conf": True,
            }
            document["bootstrap"] |= {"method": "pgbackrest", "pgbackrest": method}
        return document

    def run(self, *arguments: str, code: int = 0) -> None:
        ended = self.cli(*arguments, timeout=LONG_S)
        assert ended.code == code, ended.message

    def complete_segment(self) -> str:
        """Write WAL, and return the name of its segment."""
        self.sql("a", "CREATE TABLE filler (); DROP TABLE filler")
        [(name,)] = self.sql("a", "SELECT pg_walfile_name(pg_switch_wal())")
        return name

    def is_done(self, segment: str) -> bool:
        return not (self.base / f"a/data/pg_wal/archive_status/{segment}.ready").exists()

    def assert_archives(self) -> None:
        segment = self.complete_segment()
        until("the segment is archived", lambda: self.is_done(segment), timeout=LONG_S)
        assert any(self.repository.glob(f"archive/main/*/*/{segment}-*"))

    def assert_keeps_a_segment(self) -> str:
        """Return the name of that segment."""
        failures = "SELECT failed_count FROM pg_stat_archiver"
        before = self.sql("a", failures)
        segment = self.complete_segment()
        until(
            "the archiver has tried",
            lambda: self.sql("a", failures) != before or self.is_done(segment),
            timeout=LONG_S,
        )
        assert not self.is_done(segment)
        until("the finding", lambda: "foreign_archive" in self.findings())
        return segment

    def assert_holds_its_wal(self) -> None:
        self.assert_keeps_a_segment()
        self.run("backup", "run", "--type", "full", code=2)

    def findings(self) -> set[str]:
        report = json.loads(self.cli("doctor", "--format", "json", timeout=LONG_S).out)
        return {finding["kind"] for finding in report["findings"]}

    def backups(self) -> list[str]:
        command = [*as_servers_user(), *self.call.split(), "--output=json", "info"]
        [stanza] = json.loads(subprocess.check_output(command, cwd="/"))
        return [backup["label"] for backup in stanza["backup"]]

    def move(self) -> None:
        """Give the member another address."""
        [self.rest["a"]] = free_ports(1)
        url = f"http://127.0.0.1:{self.rest['a']}"
        self.members["a"] = replace(self.members["a"], api_url=url)


def record(site: Site) -> Path:
    return site.repository / "pgregent" / "main.json"


def files(site: Site) -> set[Path]:
    return set(site.repository.rglob("*"))


@pytest.fixture
def production(bin_dir: Path) -> Iterator[Site]:
    repository = make_directory("pgregent-repository-")
    own(repository)
    with Site(bin_dir, repository) as site:
        site.start().wait_passing("/primary")
        site.run("backup", "run")
        until("the owner is recorded", record(site).exists)
        yield site
    shutil.rmtree(repository)


@pytest.fixture
def copy(production: Site) -> Iterator[Site]:
    with Site(production.bin_dir, production.repository) as site:
        yield site


@pytest.mark.parametrize("has_record", [True, False], ids=["recorded", "older-release"])
def test_a_copy_by_bootstrap_method_writes_nothing(
    production: Site, copy: Site, has_record: bool
) -> None:
    production.stop("a")
    if not has_record:
        record(production).unlink()
    before = files(production)
    copy.from_backup = True
    copy.start().wait_passing("/primary")
    copy.assert_holds_its_wal()
    copy.stop("a")
    (copy.base / "a/data.pgregent/archive-admission.json").write_text("damaged")
    copy.start().wait_passing("/primary")
    copy.assert_holds_its_wal()
    assert files(production) == before


def test_a_copied_setting_writes_nothing(production: Site, copy: Site) -> None:
    copy.from_backup = True
    command = copy.archive_command
    copy.archive_command = "false"
    copy.start().wait_passing("/primary")
    before = files(production)
    copy.archive_command = command
    copy.write_file("a")
    copy.cli("reload", "--force")
    until("the finding", lambda: "foreign_archive" in copy.findings())
    copy.assert_holds_its_wal()
    assert files(production) == before


def test_a_cloned_machine_writes_nothing(production: Site, copy: Site) -> None:
    production.stop("a")
    subprocess.run(["cp", "-a", production.base / "a", copy.base], check=True)
    before = files(production)
    copy.start().wait_passing("/primary")
    copy.assert_holds_its_wal()
    # A check that fails must not end the hold.
    record(production).chmod(0)
    copy.cli("backup", "run", "--type", "full", timeout=LONG_S)
    assert files(production) == before


@pytest.mark.parametrize("fault", ["unreadable", "damaged"])
def test_a_cloned_machine_that_cannot_read_the_record_writes_nothing(
    production: Site, copy: Site, fault: str
) -> None:
    production.run("backup", "run")
    production.stop("a")
    subprocess.run(["cp", "-a", production.base / "a", copy.base], check=True)
    if fault == "damaged":
        record(production).write_text("{")
    else:
        record(production).chmod(0)
    before = files(production)
    copy.start().wait_passing("/primary")
    copy.assert_keeps_a_segment()
    assert copy.cli("backup", "run", "--type", "full", timeout=LONG_S).code != 0
    assert files(production) == before


def test_a_cloned_machine_leaves_the_directory_of_wal_archive_alone(
    production: Site, copy: Site, servers: Servers
) -> None:
    def is_archived(segment: str) -> bool:
        return any(archive.glob(f"*/{segment}"))

    archive = production.repository / "wal"
    archive.mkdir()
    own(archive)
    push = f"{write_program(servers)} wal-archive push --archive {archive} %p"
    production.archive_command = copy.archive_command = push
    production.stop("a")
    production.start().wait_passing("/primary")
    segment = production.complete_segment()
    until("the original archives", lambda: is_archived(segment))
    until("the owner is recorded", lambda: any(archive.glob("*/*.json")), timeout=LONG_S)
    production.stop("a")
    subprocess.run(["cp", "-a", production.base / "a", copy.base], check=True)
    before = files(production)
    copy.start().wait_passing("/primary")
    segment = copy.assert_keeps_a_segment()
    assert files(production) == before
    copy.run("claim-archive", "--force")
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


def test_a_claim_moves_the_backups_to_the_successor(production: Site, copy: Site) -> None:
    original = production.backups()
    copy.from_backup = True
    copy.start().wait_passing("/primary")
    copy.run("claim-archive", "--force")
    copy.assert_archives()
    copy.run("backup", "run", "--type", "full")
    assert "foreign_archive" not in copy.findings()
    taken = copy.backups()
    assert taken != original
    # The operator was wrong, and the original still runs. Its disk must not fill up.
    production.run("backup", "run", "--type", "full", code=2)
    until("the finding", lambda: "foreign_archive" in production.findings())
    production.assert_archives()
    assert production.backups() == taken


def test_the_owner_survives_a_new_address_and_a_lost_dcs(production: Site) -> None:
    before = record(production).read_text()
    production.stop("a")
    production.move()
    production.start().wait_passing("/primary")
    production.assert_archives()
    until("the new address is recorded", lambda: record(production).read_text() != before)
    production.stop("a")
    for file in production.base.glob("dcs.sqlite*"):
        file.unlink()
    production.start().wait_passing("/primary")
    production.run("backup", "run")
    assert "foreign_archive" not in production.findings()
