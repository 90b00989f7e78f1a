"""Tests on real servers with default timers that the callbacks never leave an address on two hosts
when the primary is cut off."""

import asyncio
import signal
import stat
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.chaos.settings import Settings
from tests.rigs.chaos.side_by_side import SideBySide
from tests.rigs.cluster.processes import send
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [pytest.mark.timing, pytest.mark.needs("namespaces", "etcd", "haproxy")]

ACTIONS = ("on_start", "on_stop", "on_role_change", "on_reload")


@pytest.fixture
def clusters(bin_dir: Path) -> Iterator[SideBySide]:
    settings = Settings(dcs="etcd", standby_grace=5.0, default_timers=True)
    with SideBySide(bin_dir, (settings, replace(settings, synchronous=False))) as found:
        yield found


class Address:
    """An address that the members' callbacks take as the primary, and give up otherwise."""

    def __init__(self, cluster: ChaosCluster) -> None:
        self._calls = cluster.base / "calls"
        self._calls.touch()
        self._calls.chmod(0o666)
        script = cluster.base / "callback"
        script.write_text(f'#!/bin/sh\necho "$1 $2 $3" >> {self._calls}\n')
        script.chmod(stat.S_IRWXU | stat.S_IROTH | stat.S_IXOTH)
        for name in cluster.names:
            file = cluster._file(name)
            content = yaml.safe_load(file.read_text())
            content["postgresql"]["callbacks"] = dict.fromkeys(ACTIONS, f"{script} {name}")
            file.write_text(yaml.safe_dump(content))
            send(filter(None, [cluster.services.by_name[name].pid]), signal.SIGHUP)
        until("the reloads", lambda: len(self._calls.read_text().splitlines()) >= 3)

    def holders(self) -> set[str]:
        """Return who has the address now. Fails if two members have ever had it at once."""
        found: set[str] = set()
        calls = self._calls.read_text()
        for name, action, role in map(str.split, calls.splitlines()):
            if role == "primary" and action != "on_stop":
                found.add(name)
            else:
                found.discard(name)
            assert len(found) <= 1, calls
        return found


def test_the_address_is_on_one_host_at_most(clusters: SideBySide) -> None:
    def run(cluster: ChaosCluster) -> None:
        old = asyncio.run(cluster.wait_redundant(LIMIT_S))
        address = Address(cluster)
        assert address.holders() == {old}

        others = {*cluster.names, *cluster.dcs_servers} - {old}
        if not cluster.settings.synchronous:
            cluster.net.split([old], others)
            until("the address is given up", lambda: not address.holders())
            cluster.net.mend()
            until("the address is back", lambda: address.holders() == {old})
            assert asyncio.run(cluster.wait_redundant(LIMIT_S)) == old

        cluster.net.split([old], others)
        until("a successor has the address", lambda: address.holders() - {old})
        cluster.net.mend()
        new = asyncio.run(cluster.wait_redundant(LIMIT_S))
        assert address.holders() == {new} != {old}

    clusters.each(run)
