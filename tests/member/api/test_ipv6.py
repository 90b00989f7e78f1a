"""Tests a real cluster whose agents know each other only by IPv6 addresses."""

import json
from pathlib import Path
from typing import Any

from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import until


class OnIpv6(ConfiguredCluster):
    def _document(self, name: str, place: Path) -> dict[str, Any]:
        return super()._document(name, place) | {"restapi": {"listen": f"[::1]:{self.rest[name]}"}}


def test_a_command_reaches_another_member_over_ipv6(bin_dir: Path) -> None:
    with OnIpv6(bin_dir, ("a", "b")) as cluster:

        def shows(**states: str) -> bool:
            listed = json.loads(cluster.cli("list", "-f", "json").out or "[]")
            return {row["Member"]: row["State"] for row in listed} == states

        cluster.start("a")
        until("a leads", lambda: shows(a="running"))
        cluster.start("b")
        until("b streams", lambda: shows(a="running", b="streaming"))
        assert cluster.cli("reload", "b", "--force").code == 0
