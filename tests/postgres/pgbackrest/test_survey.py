"""A regular survey lists few of a large archive's directories, and still finds every gap."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.common.utilities.wal_names import segment_name
from pgregent.postgres.pgbackrest.decisions.lineage import Lineage
from pgregent.postgres.pgbackrest.decisions.stanzas import Stanza, StanzaRepository
from pgregent.postgres.pgbackrest.survey import Surveyor
from tests.postgres.pgbackrest.decisions.usable_helpers import CLUSTER, cluster, taken

pytestmark = [pytest.mark.slow, pytest.mark.needs("pgbackrest")]
SIZE = 1 << 30
PER_DIRECTORY = 4
DIRECTORIES = 20


async def test_a_gap_in_a_remembered_directory_is_found_in_turn(tmp_path: Path) -> None:
    def segment(number: int) -> Path:
        name = segment_name(1, number, SIZE)
        return tmp_path / "archive/main/18-1" / name[:16] / f"{name}-{'0' * 40}"

    count = DIRECTORIES * PER_DIRECTORY
    for path in (tmp_path / "backup/main/1/backup.manifest", *map(segment, range(count))):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
    command = f"pgbackrest --no-config --repo1-path={tmp_path} --stanza=main archive-push %p"
    config = SimpleNamespace(
        owner=None, state_dir=tmp_path, parameters={"archive_command": command}
    )
    repository = StanzaRepository(key=1, clusters=(replace(CLUSTER, archives=("18-1",)),))
    stanza = Stanza(name="main", repositories=(repository,), listed=(taken(1),))
    own = replace(cluster(count), lineage=Lineage(timeline=1, history=b"", size=SIZE))
    surveyor = Surveyor()

    async def gap(max_age: float = 0.0) -> str:
        [found] = await surveyor.survey(cast(Any, config), stanza, own, max_age=max_age)
        assert not found.error
        return found.gap

    assert await gap() == ""
    segment(count - 2).unlink()
    assert await gap(max_age=3600) == "", "nothing has been archived since"
    assert [await gap() for _ in range(5)] == ["", "", *[segment(count - 2).name[:24]] * 3]
