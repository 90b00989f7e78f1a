"""Tests what a promoted standby cluster finds out about its former upstream, on real servers."""

from pgregent.member.server.standby import former_upstream
from tests.rigs.ports import free_port
from tests.rigs.postgresql.members import NOBODY, Members


async def test_an_unlisted_primary_and_the_history_of_a_promoted_standby_are_found(
    members: Members,
) -> None:
    n1, n2 = await members.add("n1"), await members.add("n2")
    await members.start_primary(n1)
    await n1.admit()
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    config = n1.config
    listed = "127.0.0.1,,127.0.0.1", f"{free_port()},{config.port},{n2.config.port}"
    found, all_answered = await former_upstream.ask_with_senders(config, *listed)
    assert not all_answered
    roles = [(int(one.server.port), one.accepts_writes, one.history) for one in found]
    assert roles == [(n2.config.port, False, b""), (config.port, True, b"")]

    await n2.seal(1, NOBODY)
    await n2.promote(2, NOBODY)
    await n2.admit()
    history = (n2.config.data_dir / "pg_wal/00000002.history").read_bytes()
    for timeline, expected in ((1, b""), (2, history), (3, b"")):
        [promoted] = await former_upstream.ask(config.replication, *listed, timeline)
        assert (promoted.accepts_writes, promoted.history) == (True, expected)
