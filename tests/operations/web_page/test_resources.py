"""Tests what the web page says about disks, connections, slots and the DCS, on prepared facts."""

from dataclasses import replace
from typing import Any

from pgregent.common.ports.health import DcsFacts, DcsServer, Disk
from pgregent.common.ports.unchecked import Unchecked
from pgregent.operations.doctor.facts import Cluster, Facts, ServerFacts, Slot
from pgregent.operations.web_page.resources import resources
from tests.rigs.api.statuses import status_with

GB = 1 << 30
SERVER = ServerFacts(
    replay_paused=False,
    settings={},
    warnings={},
    walsenders=2,
    slots=(),
    hba=(),
    unarchived_files=0,
    unarchived_for=0.0,
    discards_wal=False,
    loaded_ago=1.0,
)


def shown(**facts: Facts) -> dict[str, Any]:
    status = status_with(server_version=150013)
    statuses = dict.fromkeys(facts, status) | {"dead": None}
    return resources(Cluster(status, None, statuses, {}, facts))


def test_missing_facts_are_unknown_and_not_zero() -> None:
    found = shown(
        older=Facts(server=SERVER),
        stopped=Facts(disks=(Disk(directory="/data", size=GB, free=GB),)),
    )
    known = [{key for key, lines in one.items() if lines} - {"name"} for one in found["members"]]
    assert known == [{"version", "slots"}, {"disks"}, set()]
    assert not found["dcs"]


def test_a_capacity_that_runs_out_is_marked() -> None:
    disks = tuple(Disk(directory="/data", size=100 * GB, free=free * GB) for free in (50, 10, 1))
    server = replace(SERVER, connections=99, connection_limit=97)
    member = shown(n1=Facts(server=server, disks=disks))["members"][0]
    found = [(line.level, line.used) for line in member["disks"] + member["connections"]]
    assert found == [("", 0.5), ("warn", 0.9), ("bad", 0.99), ("bad", 1)]


def test_the_largest_slots_are_named_and_only_an_abandoned_original_is_marked() -> None:
    slots = tuple(
        Slot(
            name=f"s{n}",
            logical=True,
            active=n != 4,
            wal_status="extended",
            retained=n * GB,
            of_archive=False,
        )
        for n in range(6)
    )
    facts = {name: Facts(server=replace(SERVER, slots=slots)) for name in ("n1", "n2")}
    originals, copies, _ = (one["slots"] for one in shown(**facts)["members"])
    texts = ["s5: 5.0 GB", "s4: 4.0 GB", "s3: 3.0 GB", "and 2 more"]
    assert [line.text for line in originals] == texts
    assert [line.text for line in originals + copies if line.level] == ["s4: 4.0 GB"]


def test_a_dcs_server_is_healthy_only_if_it_serves_every_member() -> None:
    def view(down: str) -> Facts:
        servers = tuple(
            DcsServer(name=name, error="refused" if name in down else "") for name in "abcd"
        )
        return Facts(
            dcs=DcsFacts("zookeeper", servers, unchecked=(Unchecked(what="d", why="no srvr"),))
        )

    levels = {line.text: line.level for line in shown(n1=view("c"), n2=view("bc"))["dcs"]}
    assert levels == {"a": "", "b": "warn", "c": "bad", "d": "warn"}
