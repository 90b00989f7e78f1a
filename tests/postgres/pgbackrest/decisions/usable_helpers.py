"""Helpers that test_usable.py shares with other tests."""

from dataclasses import replace

from pgregent.postgres.pgbackrest.decisions.lineage import Lineage
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, WalRange
from pgregent.postgres.pgbackrest.decisions.usable import OwnHistory
from tests.operations.backups.decisions.facts import SIZE, forked_at, listed, stanza_of

[CLUSTER] = stanza_of(["1"]).clusters


def taken(
    number: int, kind: str = "full", *, timeline: int = 1, damaged: bool = False
) -> ListedBackup:
    """Return a backup that was taken within the segment and at the second of this number."""
    stored = replace(
        listed(CLUSTER, kind, number).stored,
        label=str(number),
        timeline=timeline,
        started_at=number,
        has_checksum_errors=damaged,
    )
    start = number * SIZE + 40
    wal = WalRange(start_lsn=start, start_segment="", end_lsn=start + 400, end_segment="")
    return ListedBackup(stored=stored, cluster=CLUSTER, wal=wal)


def cluster(archived_below: int, *, timeline: int = 1, fork: int = 0) -> OwnHistory:
    lineage = Lineage(timeline=timeline, history=forked_at(fork) if fork else b"", size=SIZE)
    return OwnHistory(system_id="1", lineage=lineage, archived_below=archived_below)
