"""Tests the manual's remedy that lets pg_receivewal follow a promotion at a segment boundary, on
PostgreSQL without pgregent."""

from pathlib import Path

import pytest

from tests.rigs.cluster.plain import PlainCluster, PlainServer
from tests.rigs.waiting import until
from tests.scenario.consumers import WalReceiver
from tests.scenario.hosts import Machine, directory


def receive_segment(server: PlainServer, receiver: WalReceiver) -> str:
    with server.connect() as conn:
        conn.execute("SELECT pg_current_xact_id()")
        [(segment,)] = conn.execute("SELECT pg_walfile_name(pg_switch_wal() - 1)")
    until(f"pg_receivewal has {segment}", lambda: receiver.has(segment))
    return segment


@pytest.mark.postgresql(15, 18)
@pytest.mark.needs("namespaces")
def test_pg_receivewal_follows_a_promotion_at_a_segment_boundary(bin_dir: Path) -> None:
    with PlainCluster(bin_dir, nodes=1, parameters={"wal_keep_size": "64MB"}) as plain:
        [server] = plain.servers
        machine = Machine(plain.root, bin_dir, directory(plain.root / "space"))
        receiver = WalReceiver(machine, server.conninfo)
        receiver.start(create_slot=True)
        try:
            until("it writes", lambda: any(plain.root.glob("pg_receivewal/wal/*.partial")))
            receive_segment(server, receiver)
            last = receive_segment(server, receiver)
            receiver.stop()
            server.kill()
            for file in (server.data_dir / "pg_wal").glob("0*"):
                if file.name > last:
                    file.unlink()
            (server.data_dir / "standby.signal").touch(0o666)
            server.start()
            with server.connect() as conn:
                conn.execute("SELECT pg_promote()")
            receiver.start()
            assert receive_segment(server, receiver).startswith("00000002")
            assert not receiver.gaps()
        finally:
            receiver.stop()
