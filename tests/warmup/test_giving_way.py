"""The warmup is throttled as autovacuum is, and waits for replay. These tests need no server."""

import asyncio
import threading
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.api.forward import SignedClient
from pgregent.api.node import Node
from pgregent.config.sections.warmup import Warmup
from pgregent.warmup.autovacuum.decisions import Table, session_settings
from pgregent.warmup.cache import block_map, service
from pgregent.warmup.cache.block_map import Heat
from pgregent.warmup.cache.endpoints import CacheEndpoints
from pgregent.warmup.cache.page_cache import BLOCK
from pgregent.warmup.cache.service import CacheWarmer
from tests.rigs.api.members import END, LOOPBACK, STANDBY, node, primary, served, standby
from tests.rigs.waiting import LIMIT_S, eventually

MB = 1 << 20
_CLIENT = SignedClient(b"key", None)
_SERVER = {
    "autovacuum_vacuum_cost_delay": "2",
    "autovacuum_vacuum_cost_limit": "-1",
    "autovacuum_work_mem": "-1",
    "maintenance_work_mem": "65536",
    "vacuum_cost_delay": "0",
    "vacuum_cost_limit": "200",
    "vacuum_freeze_min_age": "50000000",
    "vacuum_freeze_table_age": "150000000",
    "vacuum_multixact_freeze_min_age": "5000000",
    "vacuum_multixact_freeze_table_age": "150000000",
}
"""PostgreSQL's defaults."""
_OWN_AGES = {
    "autovacuum_freeze_min_age": "1",
    "autovacuum_freeze_table_age": "2",
    "autovacuum_multixact_freeze_min_age": "3",
    "autovacuum_multixact_freeze_table_age": "4",
}


def limits(**options: str) -> list[str]:
    """Return the cost delay, the cost limit and the memory for a command on such a table."""
    table = Table(
        oid=1,
        path="",
        name=b"",
        reltuples=1,
        relpages=1,
        options=_SERVER | options,
        can_analyze=True,
        has_statistics=True,
        was_analyzed=False,
        was_vacuumed=False,
        dead_rows=0,
    )
    settings = session_settings(table)
    names = ("vacuum_cost_delay", "vacuum_cost_limit", "maintenance_work_mem")
    return [settings[name] for name in names]


def test_a_command_has_autovacuums_limits_unless_those_are_unset() -> None:
    own = {"autovacuum_vacuum_cost_limit": "50", "autovacuum_work_mem": "1024", **_OWN_AGES}
    assert limits(**own) == ["2", "50", "1024"], "not throttled as autovacuum"
    assert limits() == ["2", "200", "65536"]
    assert limits(autovacuum_vacuum_cost_delay="0", vacuum_cost_delay="10")[0] == "0"


def warmer_of(member: Node, place: Path) -> CacheWarmer:
    place.mkdir()
    config = cast(ServerConfig, SimpleNamespace(data_dir=place, state_dir=place))
    return CacheWarmer(member, lambda: config, Warmup, _CLIENT)


@pytest.mark.parametrize(("lag", "waits"), [(63 * MB, False), (65 * MB, True)])
async def test_loading_waits_while_replay_lags_by_64_mb(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lag: int, waits: bool
) -> None:
    began, may_load = threading.Event(), threading.Event()

    def find_room(*, has_readers: bool) -> int:
        """This small map would be loaded before the agent has looked at the lag."""
        began.set()
        may_load.wait(LIMIT_S)
        return MB

    def is_done() -> bool:
        return warmer.hurry("switchover", is_chosen=True).is_done

    monkeypatch.setattr(service, "find_room", find_room)
    leader = node(primary())
    source = warmer_of(leader, tmp_path / "primary")
    with block_map.replacing(source.map_path) as file:
        block_map.write_record(file, Heat.LASTING, "base/5/6", 0b111)
    member = node(standby(postgres=replace(STANDBY, replay_lsn=END - lag)))
    warmer = warmer_of(member, tmp_path / "standby")
    async with served(leader, CacheEndpoints(leader.state, source, _CLIENT).routes()) as port:
        peer = member.state.peers["n1"]
        assert peer.record is not None
        peer.record = replace(peer.record, api_url=f"http://{LOOPBACK}:{port}/patroni")
        assert not is_done()
        task = asyncio.create_task(warmer.run())
        try:
            await eventually("loading has begun", began.is_set)
            may_load.set()
            await eventually(
                "it has ended or paused", lambda: is_done() or member.warmup.cache_note
            )
            assert is_done() != waits, "replay does not go first"
            member.state.postgres = STANDBY
            await eventually("loading has ended", is_done)
            assert (member.warmup.warm_bytes, member.warmup.cache_note) == (3 * BLOCK, "")
        finally:
            task.cancel()
            await asyncio.wait([task])
