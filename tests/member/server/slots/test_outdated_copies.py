"""Tests on real servers the slots that a standby knows too little about when it is promoted."""

import pytest

from pgregent.core.types.problem_kinds import SLOT_LOST
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.connections import sql
from tests.member.server.slots import logical_rig as rig
from tests.member.server.slots.logical_rig import run
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.trio import RealTrio

_MESSAGES = """
SELECT chr(get_byte(data, 0)) FROM pg_logical_slot_get_binary_changes(
    'cdc', NULL, NULL, 'proto_version', '3', 'publication_names', 'p', 'two_phase', 'on')
"""
_COMMIT_PREPARED = "K"
_SLOT = "FROM pg_replication_slots WHERE slot_name = 'cdc'"


async def turn_on_two_phase(server: LocalServer) -> None:
    """Stream with that option, which changes the slot permanently."""
    config = server.config
    role = config.superuser.for_replication("database")
    async with sql.session(config.local, role, timeout=5.0, superuser=True) as conn:
        options = "proto_version '3', publication_names 'p', two_phase 'on'"
        command = f"START_REPLICATION SLOT cdc LOGICAL 0/0 ({options})"
        conn.pgconn.send_query(command.encode())

        async def is_on() -> bool:
            return await run(server, f"SELECT two_phase {_SLOT}") == [(True,)]

        await pg.eventually("two_phase is on", is_on)
        await run(server, f"SELECT pg_terminate_backend(active_pid, 10000) {_SLOT}")


@pytest.mark.postgresql(15, 18)
async def test_a_prepared_transaction_is_not_sent_twice(trio: RealTrio) -> None:
    """A subscription turns on two_phase only after its initial copy."""
    n1 = await rig.primary(trio, max_prepared_transactions="1")
    await n1.keep_slots(("n2",))
    await rig.create(n1, "cdc")
    n2 = await rig.add_standby(trio, "n2")
    asked = rig.restart_requests(n2)
    await turn_on_two_phase(n1)
    await run(n1, "BEGIN; INSERT INTO public.t VALUES (1); PREPARE TRANSACTION 'one'")
    assert ("I",) in await run(n1, _MESSAGES)
    await rig.replayed(n2, n1)

    await n2.keep_slots(("n1",))
    assert asked and (await n2.observe()).lacks_slots
    assert "cdc" in await rig.slots(n2)  # Until the restart, this copy is better than none.
    await rig.start_standby(trio, "n2")
    assert not (await n2.observe()).lacks_slots
    await n2.keep_slots(("n1",))
    assert len(asked) == 1

    await rig.fail_over(n1, n2)
    await run(n2, "COMMIT PREPARED 'one'")
    assert await run(n2, _MESSAGES) == [(_COMMIT_PREPARED,)]


async def test_the_loss_of_a_slot_that_only_a_heartbeat_has_named_is_reported(
    trio: RealTrio,
) -> None:
    n1 = await rig.primary(trio)
    await n1.keep_slots(("n2",))
    n2 = await rig.add_standby(trio, "n2")
    await rig.create(n1, "young")
    await n1.stop(False)
    await n2.seal(2, "")
    await n2.promote(2, "", logical_slots=frozenset({"young"}))
    assert await rig.problems(n2) == [SLOT_LOST]
    assert "young" in await rig.report(n2)
