"""A loss of power must not undo a marker or a move: the member would refuse its own disks."""

from pathlib import Path

from pgregent.member.server.datadir import clone, swap
from pgregent.member.server.storage import markers
from tests.member.server.storage import layout
from tests.rigs.durability import all_synced


def test_markers_and_their_list_are_on_disk_when_they_are_written(tmp_path: Path) -> None:
    config = layout.member(tmp_path)
    with all_synced(tmp_path):
        layout.has_run(config)
    parts = markers.read_list(config)
    with all_synced(tmp_path):
        markers.advance(parts[layout.LINK])
        markers.advance_wal(config, parts["pg_wal"])


def test_a_replacement_and_the_move_of_the_old_tables_are_on_disk(tmp_path: Path) -> None:
    config = layout.member(tmp_path)
    layout.has_run(config)
    layout.data_dir(clone.new_data_dir(config), tmp_path / "elsewhere")
    with all_synced(tmp_path):
        aside = swap.swap(config)
    assert aside is not None and (aside / layout.LINK).resolve().parent == tmp_path / "tables"
