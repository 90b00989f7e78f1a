"""Tests that the end of WAL which the agent reads from the files is where real recovery ends."""

import signal
from collections.abc import Awaitable, Callable

import pytest

from pgregent.common.utilities.wal_names import segment_name
from pgregent.member.server.monitor import end_of_wal
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.formats import conf_format
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal.control_file import controldata
from tests.rigs.postgresql import pg as fixture
from tests.rigs.postgresql.pg import Pg, Servers, eventually
from tests.rigs.postgresql.promotion import promote_and_freeze_checkpointer
from tests.rigs.postgresql.segments import SEGMENT_SIZE

pytestmark = pytest.mark.postgresql(15, 18)


async def a_commit(server: Pg) -> None:
    await server.execute("CREATE TABLE t AS SELECT generate_series(1, 10000) AS i")


async def a_segment_switch(server: Pg) -> None:
    await a_commit(server)
    await server.execute("SELECT pg_switch_wal()")


async def a_record_without_its_last_segment(server: Pg) -> None:
    await a_commit(server)
    await server.execute("SELECT pg_logical_emit_message(false, 'x', repeat('x', 20000000))")
    server.stop(signal.SIGQUIT)
    (server.data_dir / "pg_wal" / segment_name(1, 2, SEGMENT_SIZE)).unlink()


async def a_timeline_without_a_checkpoint(server: Pg) -> None:
    await a_commit(server)
    server.stop(signal.SIGQUIT)
    conf_format.set_standby_signal(server.data_dir, True, server.owner)
    await server.start()
    async with server.session() as conn:
        await promote_and_freeze_checkpointer(conn)
    await server.execute("INSERT INTO t VALUES (1)")


@pytest.mark.parametrize(
    "ends_with",
    [
        a_commit,
        a_segment_switch,
        a_record_without_its_last_segment,
        a_timeline_without_a_checkpoint,
    ],
)
async def test_the_end_of_wal_on_disk_matches_recovery(
    servers: Servers, ends_with: Callable[[Pg], Awaitable[None]]
) -> None:
    server = await servers.primary("a")
    await ends_with(server)
    server.signal_all(signal.SIGCONT)
    server.stop(signal.SIGQUIT)
    config = ServerConfig(
        name=server.name,
        data_dir=server.data_dir,
        bin_dir=servers.bin_dir,
        log_file=server.log,
        listen_host="127.0.0.1",
        port=server.port,
        superuser=fixture.ADMIN,
        replication=fixture.ADMIN,
        owner=servers.owner,
        user=None,
    )
    config.state_dir.mkdir(mode=0o711)
    assert controldata(config.bin_dir, config.data_dir).timeline == 1
    found = await end_of_wal.read_end_of_wal(config)
    assert await end_of_wal.read_end_of_wal(config, flushed=found.lsn) == found
    conf_format.set_standby_signal(server.data_dir, True, server.owner)
    await server.start()
    async with server.session() as conn:
        await eventually("it has read all", lambda: status_queries.is_waiting_for_wal(conn))
        assert found.lsn == (await status_queries.observe(conn)).replay_lsn
    assert found.timeline == (2 if ends_with is a_timeline_without_a_checkpoint else 1)
