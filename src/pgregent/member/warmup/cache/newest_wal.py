"""Keeps the WAL that a promotion reads in the page cache.

A promotion replays what is left, and copies the last segment. Those pages were only written, so
the kernel would evict them before any block that was loaded.
"""

from contextlib import suppress
from pathlib import Path

from pgregent.common.utilities.wal_names import SEGMENT_NAME, segment_name
from pgregent.core.types.observation import Postgres
from pgregent.member.warmup.cache import page_cache

_MOST_BYTES = 64 << 20
_REQUEST = 128 << 10


def keep_cached(wal_dir: Path, standby: Postgres) -> None:
    """Read from the beginning of the segment that is being replayed. Raises OSError."""
    if (received := standby.position) is None or not (size := _segment_size(wal_dir)):
        return
    end = min(received.lsn, standby.replay_lsn + _MOST_BYTES)
    for start in range(standby.replay_lsn // size * size, end, size):
        path = wal_dir / segment_name(received.timeline, start // size, size)
        offsets = range(0, min(size, end - start), _REQUEST)
        with suppress(FileNotFoundError), page_cache.opened(path) as descriptor:
            page_cache.read(descriptor, [(offset, _REQUEST) for offset in offsets], activates=True)


def _segment_size(wal_dir: Path) -> int:
    for path in wal_dir.glob("0*"):
        with suppress(FileNotFoundError):  # It may just have been recycled.
            if SEGMENT_NAME.fullmatch(path.name):
                return path.stat().st_size
    return 0
