"""The warmup waits for replay. These tests need no server."""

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
from pgregent.warmup.cache import block_map, service
from pgregent.warmup.cache.block_map import Heat
from pgregent.warmup.cache.endpoints import CacheEndpoints
from pgregent.warmup.cache.page_cache import BLOCK
from pgregent.warmup.cache.service import CacheWarmer
from tests.rigs.api.members import END, LOOPBACK, STANDBY, node, primary, served, standby
from tests.rigs.waiting import LIMIT_S, eventually

MB = 1 << 20
_CLIENT = SignedClient(b"key", None)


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
