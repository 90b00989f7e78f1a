"""Keeps copies of the operator's physical slots on a standby, so that whoever reads WAL through
such a slot can go on at the next primary."""

from pgregent.adapters.postgres import slot_files, slot_queries, sql
from pgregent.adapters.postgres.copies import Files
from pgregent.adapters.postgres.layout import ServerConfig
from pgregent.adapters.postgres.logical_slots import log_in
from pgregent.ports.postgres import Upstream


async def keep(config: ServerConfig, files: Files, source: Upstream | None) -> None:
    """Keep copies of the slots that `source` has: the primary, or a standby cluster's leader. That
    leader itself (None) keeps the originals. Raises Refused, Unavailable."""
    if not config.permanent_slots:
        return
    await files(slot_files.note_made, config, config.permanent_slots)
    own = await log_in(config)
    try:
        for slot in await slot_queries.slots(own):
            if slot.name in config.permanent_slots and slot.wal_status == "lost":
                await slot_queries.drop_idle(own, slot.name)
        if source is None:
            for name in sorted(config.permanent_slots):
                await slot_queries.create_slot(own, name)
            return
        there = await sql.connect(sql.Server(source.host, source.port), config.visitor, timeout=5.0)
        try:
            await _copy(own, there, config, source.name)
        finally:
            await sql.close(there)
    finally:
        await sql.close(own)


async def _copy(
    own: sql.Connection, upstream: sql.Connection, config: ServerConfig, source: str
) -> None:
    """`source` is the name of the member that `upstream` leads to. It has no slot of its own name,
    and a copy from its time as a standby would never move on."""
    there = {s.name: s for s in await slot_queries.slots(upstream)}
    here = {s.name: s for s in await slot_queries.slots(own)}
    if (left := config.slot_of(source)) in config.permanent_slots & here.keys() - there.keys():
        await slot_queries.drop_idle(own, left)
    for name in sorted(config.permanent_slots & there.keys()):
        copy, original = here.get(name), there[name]
        if copy is None:
            await slot_queries.create_slot(own, name)
        elif not copy.active:
            await slot_queries.move_idle(own, copy, original.restart_lsn)
        elif not original.active:
            # The consumer reads from this standby: the original would keep WAL for ever.
            await slot_queries.move_idle(upstream, original, copy.restart_lsn)
