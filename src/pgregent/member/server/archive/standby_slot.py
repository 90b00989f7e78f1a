"""Makes a standby keep the WAL that its upstream has not archived, in case it is promoted."""

import time
from dataclasses import replace

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.last_listing import LastListing
from pgregent.common.utilities.repeated_work import Attempts
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.archive.saved_state import ArchiveState
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import SlotSettings
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import archive as archive_queries
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries.archive import ARCHIVE_SLOT, Status

MIN_FREE_SLOTS = 4
"""The slot is created only if this many are free: the slots of members and consumers come first."""
STREAMED_TIMEOUT = 60.0
RESTORED_TIMEOUT = 3.0
"""Seconds without an answer from the upstream after which WAL that still arrives, by streaming or
from the archive, advances the watermark."""
PAUSES = Backoff(first=1.0, limit=10.0, steady=5)
"""After a query that the upstream did not answer."""


class Watermark:
    """Tracks the segment below which the upstream has archived all WAL."""

    def __init__(self) -> None:
        self._conn: sql.Connection | None = None
        self._server: sql.Server | None = None
        self._marks = LastListing[str]()
        self._answered_at = time.monotonic()
        self._attempts = Attempts(PAUSES)
        self._end = 0
        """The segment in which this standby's WAL ended at the last call."""
        self.query_failed = False
        """True if the upstream did not answer at the last call."""

    async def update(
        self, config: ServerConfig, status: Status, upstream: Upstream | None, notes: ArchiveState
    ) -> ArchiveState:
        """Return the state with the current watermark."""
        before = self._end
        self._end = max(status.lsn, status.receive_lsn) // status.segment_size
        if upstream is not None and not upstream.host:
            return replace(notes, watermark=self._end, guessed=False)  # It reads the archive.
        self.query_failed = True
        server = None if upstream is None else sql.Server(upstream.host, upstream.port)
        if server is not None and (server != self._server or not self._attempts.pause_left):
            try:
                found = await self._query(config, server)
            except (Refused, Unavailable) as error:
                self._attempts.note_failure(error)
            else:
                self._attempts.reset()
                if found:
                    self._answered_at = time.monotonic()
                    return replace(notes, watermark=found, guessed=False)
                self.query_failed = False  # That standby keeps no WAL for the archive itself.
            await self.close()
        # A dead upstream sends no WAL. One that does must not make the slot fill the disk.
        restored = config.restore_command and status.lsn > status.receive_lsn
        timeout = RESTORED_TIMEOUT if restored else STREAMED_TIMEOUT
        if 0 < before < self._end and time.monotonic() - self._answered_at > timeout:
            return replace(notes, watermark=self._end, guessed=not restored)
        return replace(notes, watermark=notes.watermark or self._end)

    async def _query(self, config: ServerConfig, server: sql.Server) -> int:
        if server != self._server:
            await self.close()
            self._server = server
            self._marks = LastListing[str]()
            self._attempts.reset()
        if self._conn is None:
            role = config.remote_role
            superuser = config.is_remote_superuser
            self._conn = await sql.connect(server, role, timeout=3.0, superuser=superuser)
        found = await archive_queries.oldest_unarchived_segment(self._conn, self._marks)
        if self._conn.info.dbname == sql.FALLBACK_DATABASE:
            await self.close()  # A session in template1 blocks CREATE DATABASE.
        return found

    async def close(self) -> None:
        """Close the session on the upstream."""
        conn = self._conn
        self._conn = None
        await sql.close(conn)


async def retain_wal(
    conn: sql.Connection, settings: SlotSettings, status: Status, watermark: int
) -> None:
    """Keep WAL from the segment `watermark` on; none if that is 0. Raises Refused, Unavailable."""
    wanted = watermark > 0 and settings.use_slots
    if status.slot_lsn is None:
        if wanted and status.free_slots >= MIN_FREE_SLOTS:
            await slot_queries.create_slot(conn, ARCHIVE_SLOT)
    elif not wanted or not status.slot_lsn or not status.free_slots:
        await slot_queries.drop_slot(conn, ARCHIVE_SLOT)
    elif status.slot_lsn < (target := min(watermark * status.segment_size, status.lsn)):
        await slot_queries.advance(conn, ARCHIVE_SLOT, target)
