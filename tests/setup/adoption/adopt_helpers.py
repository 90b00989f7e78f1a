"""Helpers that test_adopt.py shares with other tests."""

import time

from tests.patroni.patroni_pair import PatroniPair, done
from tests.rigs.cluster.writers import Writers
from tests.rigs.waiting import until


def wait_writes(writers: Writers) -> None:
    """Wait until writes are acknowledged that begin from now on."""
    now = time.monotonic()
    until("writes", lambda: writers.acknowledged_since(now) > 5)


def directories(pair: PatroniPair) -> dict[str, int]:
    """What would be other if a data directory had been recreated."""
    return {name: member.data_dir.stat().st_ino for name, member in pair.members.items()}


def take_over(pair: PatroniPair, primary: str, standby: str) -> None:
    """As the walk-through says."""
    refused = pair.on_host(primary, "adopt")
    assert refused.code == 2 and "Patroni still runs in this scope" in refused.err, refused.message
    pair.patronictl("pause", pair.scope, "--wait")
    pair.stop_patroni()
    done(pair, "adopt", primary)
    done(pair, "adopt", standby)


def start_agents(pair: PatroniPair, primary: str, standby: str) -> None:
    pair.start(primary)
    until(f"{primary}'s agent is the primary", lambda: pair.patroni_key("leader") == primary)
    # What it streams through is not dropped while it is not connected.
    assert (standby,) in pair.sql(primary, "SELECT slot_name::text FROM pg_replication_slots")
    pair.start(standby)
    assert pair.wait_healthy() == primary


def release_all(pair: PatroniPair, primary: str, standby: str) -> None:
    pair.stop(standby)
    pair.stop(primary)
    done(pair, "release", primary)
    forgotten = pair.on_host(standby, "agent")
    assert forgotten.code == 2, forgotten.message
    assert "was released to Patroni" in forgotten.err
    done(pair, "release", standby)
    for name in (primary, standby):
        left = [p for p in pair.members[name].data_dir.iterdir() if "pgregent" in p.name]
        assert not left
    pair.run_under_patroni(primary, standby)
