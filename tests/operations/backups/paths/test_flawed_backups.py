"""Which backup each path takes if none is usable, or if two repositories have one with the same
label."""

import shutil
import subprocess
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.operations.backups.paths.hosts import ROWS, Production, Restore, flip_a_byte, write
from tests.operations.backups.paths.table import (
    BOOTSTRAP,
    COPY,
    RECLONE,
    REPAIR,
    RESTORE,
    STANDBYS,
    TEST,
    Server,
    Way,
    every_path,
)

pytestmark = pytest.mark.postgresql(15)
PGBACKREST = "newest"


class TestNoUsableBackup:
    @pytest.fixture(scope="class")
    @classmethod
    def production(cls, bin_dir: Path, pgbackrest: str) -> Iterator[Production]:
        with Production(bin_dir, pgbackrest) as production:
            production.start_primary().back_up_damaged_page()
            yield production.start_standby()

    @every_path()
    def test_only_a_path_without_a_primary_takes_it(
        self, production: Production, path: Way
    ) -> None:
        outcome = path.run(production)
        if path is TEST:
            assert outcome.code == 1, outcome.said
        elif path in STANDBYS:
            assert outcome.restored.orders == ROWS
            assert not outcome.restores
        elif path is RESTORE:
            # pg_basebackup refuses such data, so the primary stays alone.
            assert outcome.code and "checksum" in outcome.said, outcome.said
            assert Server.at(production.direct("a")).orders is None
        else:
            assert outcome.restored.orders is None
            assert "damaged pages" in outcome.said or "checksum errors" in outcome.said


@contextmanager
def damaged(file: Path) -> Generator[None]:
    flip_a_byte(file)
    try:
        yield
    finally:
        flip_a_byte(file)


@contextmanager
def missing(file: Path, place: Path) -> Generator[None]:
    moved = shutil.move(file, place)
    try:
        yield
    finally:
        shutil.move(moved, file)


class TestOneLabel:
    """Since 2.53, two backups that begin in the same second have the same label. A copy of the
    repository gives that with each version, and without a race."""

    PGBACKREST = "installed"

    @pytest.fixture(scope="class")
    @classmethod
    def production(cls, bin_dir: Path, pgbackrest: str) -> Iterator[Production]:
        with Production(bin_dir, pgbackrest) as production:
            production.options = "job-retry=0\n"  # Each retry of a damaged file takes 15 s.
            production.start_primary().back_up()
            production.archive_all()
            production.repositories.append(production.base / "repo2")
            subprocess.run(["cp", "-a", *production.repositories], check=True)
            production.write_file("a")
            yield production.start_standby()

    @staticmethod
    def bundle(production: Production, key: int) -> Path:
        [file] = production.repositories[key - 1].glob("backup/main/*F/bundle/1")
        return file

    @pytest.mark.parametrize("key", [1, 2])
    def test_damaged_contents_fail_a_test_but_not_a_copy(
        self, production: Production, key: int
    ) -> None:
        with damaged(self.bundle(production, key)):
            tested = TEST.run(production)
            assert tested.code == 1 and f"repo{key}" in tested.said, tested.said
            assert COPY.run(production).restored.orders == ROWS

    def test_a_test_reads_the_wal_of_each_repository(self, production: Production) -> None:
        production.archive_all()
        assert [(one.code, one.repository) for one in TEST.run(production).restores] == [
            (0, "1"),
            (0, "2"),
        ]
        with damaged(max(production.repositories[1].glob("archive/main/*/*/*.lz4"))):
            assert TEST.run(production).code == 1

    @every_path()
    def test_the_complete_one_is_taken(self, production: Production, path: Way) -> None:
        # Each path loses the backup that it would take first.
        lost, left = (1, 2) if path in (*STANDBYS, BOOTSTRAP) else (2, 1)
        label = self.bundle(production, left).parents[1].name
        with missing(self.bundle(production, lost), production.base):
            outcome = path.run(production)
        if path is TEST:
            assert outcome.code == 1, outcome.said
        else:
            assert outcome.restored.orders == ROWS
            assert outcome.restores == (Restore(0, str(left), label),)


def test_a_damaged_configuration_file_stops_a_repair_and_is_replaced_by_a_clone(
    bin_dir: Path, pgbackrest: str
) -> None:
    with Production(bin_dir, pgbackrest) as production:
        production.start_primary().back_up()
        standby = production.start_standby().b
        write(standby.data_dir / "postgresql.base.conf", "\x01 garbage ]]\n")
        refused = REPAIR.run(production)
        assert refused.code and "postgresql.base.conf" in refused.said, refused.said
        assert not refused.restores
        cloned = RECLONE.run(production)
        assert cloned.restored.orders == ROWS and len(cloned.restores) == 1
