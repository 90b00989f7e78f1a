"""Keeps a promotion from breaking unlogged sequences.

The end of recovery copies the file of each unlogged relation's initialization fork over its main
fork. But `seq_redo` leaves a new sequence's page in shared buffers, and its file has only zeros
until a restartpoint. A promotion before that copies the zeros, and every later `nextval` fails with
"bad magic number in sequence". PostgreSQL's commit 8e684ce11dda of June 2026 corrects that.

No statement makes a standby write the page: a restartpoint needs a new checkpoint record. A repair
after the promotion comes too late, because the first `nextval` brings the zeros into shared
buffers. So the agent writes the page from its WAL record first, as the server itself would later.

These functions block. They log their errors, because a sequence must not keep a server down.
"""

import logging
import os
import time
from collections.abc import Sequence
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused
from pgregent.core.types.register import Position
from pgregent.postgres.formats.sequence_page import PAGE_SIZE, sequence_page
from pgregent.postgres.formats.unlogged_files import UnloggedRelation, unlogged_relations
from pgregent.postgres.wal.records import WalFiles
from pgregent.postgres.wal.segments import segment_size
from pgregent.postgres.wal.sequence_records import init_records

log = logging.getLogger("pgregent")

_SEARCH_S = 3.0
"""Seconds for which clients may wait for the search in the WAL."""


def prepare_promotion(data_dir: Path, major: int, end: Position) -> bool:
    """Write the initialization forks that a standby, whose WAL ends at `end`, has only in memory.
    Return whether it has unlogged tables."""
    relations: list[UnloggedRelation] = []
    try:
        relations = unlogged_relations(data_dir, major)
        blank = [r for r in relations if r.init_size == PAGE_SIZE and _is_blank(r.init_fork)]
        if blank:
            _write_from_wal(data_dir, blank, end)
    except (OSError, Refused) as error:
        log.warning("could not prepare the unlogged sequences for the promotion: %s", error)
    return any(relation.is_table for relation in relations)


def _write_from_wal(data_dir: Path, blank: Sequence[UnloggedRelation], end: Position) -> None:
    left = {(r.tablespace, r.database, int(r.main_fork.name)): r.init_fork for r in blank}
    tablespaces = {relation.tablespace for relation in blank}
    size = segment_size(data_dir)
    until = time.monotonic() + time_limit(_SEARCH_S)
    with WalFiles(data_dir=data_dir, timeline=end.timeline, size=size) as wal:
        for record in init_records(wal.read, size, end.lsn, tablespaces, until):
            if (file := left.pop(record.locator, None)) and _is_blank(file):
                # The server syncs the copy, and this file at its next checkpoint.
                with file.open("r+b") as opened:
                    opened.write(sequence_page(record.row, record.end))
            if not left:
                return
    for file in filter(_is_blank, left.values()):
        log.warning(
            "could not find the WAL record of the unlogged sequence in %s; if nextval() fails with "
            '"bad magic number in sequence", run `pgregent restart` for this member',
            file,
        )


def repair_stopped(data_dir: Path, major: int) -> None:
    """Reset the sequences of a stopped server that a promotion has left as zeros, as that of a
    restore does. A checkpoint has written their initialization forks since."""
    try:
        for relation in unlogged_relations(data_dir, major):
            is_one_page = relation.init_size == relation.main_size == PAGE_SIZE
            if is_one_page and _is_blank(relation.main_fork) and not _is_blank(relation.init_fork):
                with relation.main_fork.open("r+b", buffering=0) as main:
                    main.write(relation.init_fork.read_bytes())
                    os.fsync(main.fileno())
                log.info("reset the unlogged sequence in %s, which was blank", relation.main_fork)
    except OSError as error:
        log.warning("could not check the unlogged sequences: %s", error)


def _is_blank(file: Path) -> bool:
    try:
        return file.read_bytes() == bytes(PAGE_SIZE)
    except FileNotFoundError:
        return False
