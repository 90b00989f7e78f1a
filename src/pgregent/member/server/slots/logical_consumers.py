"""Makes the consumers of a primary's logical slots wait for the standbys.

They wait once their slot has the `failover` flag. PostgreSQL sets it only while no other session
uses the slot, so a streaming consumer has to be disconnected. The command is sent first and waits
for the slot, so that it gets the slot before even the quickest consumer is back.
"""

import asyncio
import logging
import time
from contextlib import suppress
from dataclasses import replace

from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.observation import Problem
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.slots import logical_rules as rules
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries.slots import LogicalSlot

WAIT_POLL = 0.01
_KEEPS_CLEARING = (
    f"after {rules.MAX_DISCONNECTIONS} disconnections, the slot still lacks failover = true: turn "
    "on that option in the consumer"
)

log = logging.getLogger("pgregent")


async def make_wait(
    conn: sql.Connection, config: ServerConfig, slots: rules.Slots, files: FileRunner
) -> tuple[frozenset[str], tuple[Problem, ...]]:
    """Set the flag of these slots. Return those whose consumers do not wait, and the problems.
    Raises Refused."""
    disconnected = rules.unsettled(await files(slot_files.read_disconnections, config), slots)
    await files(slot_files.write_disconnections, config, disconnected)
    gone = rules.gone_problems(disconnected, slots, time.time())
    reasons: dict[str, str] = {}
    for name, slot in slots.items():
        if why := rules.why_none_can_wait(config, config.major):
            reasons[name] = why
        elif slot.failover:
            continue
        elif slot.active and not rules.may_disconnect(disconnected.get(name)):
            reasons[name] = _KEEPS_CLEARING
        else:
            try:
                await _set_flag(conn, config, slot, files)
            except (Refused, Unavailable) as error:
                reasons[name] = f"could not set failover = true: {error}"
    return frozenset(reasons), rules.unprotected_problems(reasons) + gone


async def _set_flag(
    conn: sql.Connection, instance: Instance, slot: LogicalSlot, files: FileRunner
) -> None:
    if not await slot_queries.has_free_walsender(conn):
        await _disconnect(conn, instance, slot.name, files)  # The command needs its walsender.
    role = instance.superuser.for_replication("database")
    async with sql.session(
        instance.local, role, timeout=2.0, dbname=slot.database, superuser=True
    ) as replication:
        pid = replication.info.backend_pid
        command = asyncio.ensure_future(slot_queries.set_failover(replication, slot.name))
        try:
            while not command.done() and not await slot_queries.waits_for_slot(conn, pid):
                await asyncio.wait([command], timeout=WAIT_POLL)
            if not command.done():
                await _disconnect(conn, instance, slot.name, files)
            await command
        except BaseException:
            command.cancel()
            # A walsender that waits for a slot does not notice that its client is gone.
            with suppress(Refused, Unavailable):
                await slot_queries.terminate_waiting(conn, pid)
            raise


async def _disconnect(
    conn: sql.Connection, dirs: Directories, name: str, files: FileRunner
) -> None:
    """Disconnect the slot's consumer if it streams. One that calls SQL functions releases the slot
    after each call."""
    disconnected = await files(slot_files.read_disconnections, dirs)
    last = disconnected.get(name)
    if not rules.may_disconnect(last) or not await slot_queries.is_streamed(conn, name):
        return
    log.info("disconnecting the consumer of %s, so that it waits for the standbys", name)
    # It counts even if something fails from here on.
    this = slot_files.Disconnection(at=time.time(), count=last.count + 1 if last else 1)
    await files(slot_files.write_disconnections, dirs, disconnected | {name: this})
    this = replace(this, confirmed_lsn=await slot_queries.disconnect_consumer(conn, name))
    await files(slot_files.write_disconnections, dirs, disconnected | {name: this})
