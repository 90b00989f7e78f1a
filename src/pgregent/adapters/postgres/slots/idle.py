"""Drops unused physical slots on a standby. Each would retain WAL until the disk is full and, with
hot_standby_feedback, also hold back VACUUM on the primary.

A former primary has such slots: for pg_receivewal, which now reads from the new primary, or for
removed members. Patroni drops them at once. Here they stay for `member_slots_ttl`, in case a
program that reads from this standby comes back.
"""

import time
from collections.abc import Set

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.queries import slots as slot_queries
from pgregent.adapters.postgres.server_config import ARCHIVE_SLOT, ServerConfig


class IdleSlots:
    """Tracks since when each slot has been inactive."""

    def __init__(self) -> None:
        self._since: dict[str, float] = {}

    async def drop_expired(
        self, conn: sql.Connection, config: ServerConfig, kept: Set[str]
    ) -> None:
        """Drop the slots that have been inactive for too long, except `kept`, the slots of members
        that stream from here. Raises Refused, Unavailable."""
        now, kept = time.monotonic(), kept | config.permanent_slots | config.ignored_slots
        slots = await slot_queries.physical_slots(conn)
        idle = {slot.name for slot in slots if not slot.active} - kept - {ARCHIVE_SLOT}
        if "*" in config.ignored_slots:
            idle.clear()
        self._since = {name: self._since.get(name, now) for name in idle}
        for name, since in sorted(self._since.items()):
            if now - since >= config.slot_ttl:
                why = f"unused on this standby for {now - since:.0f} s; {slot_queries.HOW_TO_KEEP}"
                await slot_queries.drop_idle(conn, name, why)
