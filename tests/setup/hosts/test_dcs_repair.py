"""`dcs rebuild` and `dcs rejoin` never form a second DCS, and never delete a server's data."""

from pathlib import Path
from typing import Any

import pytest

from pgregent.setup.hosts import systemd
from tests.rigs.api.statuses import status_json
from tests.setup.hosts.init_helpers import FOURTH, HOSTS, edit
from tests.setup.hosts.sandbox_helpers import (
    AGENT,
    DB1,
    DB2,
    DB3,
    ETCD,
    ZOOKEEPER,
    Host,
    Peer,
    host,
)

__all__ = ["host"]

REBUILD = ("dcs", "rebuild", "--force")
REJOIN = ("dcs", "rejoin", "--force")


def agent(**dcs: Any) -> Peer:
    return Peer(status=status_json(dcs={"ok": False, **dcs}))


def install(host: Host, *options: str) -> Path:
    """Install db1, whose DCS server then has data but no majority. Return the data's directory."""
    host.init(*options)
    host.install()
    is_etcd = "zookeeper" not in options
    data = host.path("/var/lib/pgregent-etcd" if is_etcd else "/var/lib/pgregent-zookeeper")
    edit(host.etc / ("etcd.env" if is_etcd else "zoo.cfg"), "=/var/lib/", f"={data.parent}/")
    host.write(data / ("member/wal/0.wal" if is_etcd else "version-2/log.1"), "the old keys")
    return data


def is_set_aside(data: Path) -> bool:
    (aside,) = data.iterdir()
    kept = [file.read_text() for file in aside.rglob("*") if file.is_file()]
    return aside.name.startswith("aside-") and kept == ["the old keys"]


def agents_answer_after_the_rebuild(
    host: Host, monkeypatch: pytest.MonkeyPatch, *ones: Peer
) -> None:
    def systemctl(*arguments: str) -> Any:
        if arguments[0] == "enable":
            host.network.peers.update(zip(((DB1, AGENT), (DB2, AGENT)), ones, strict=False))
        return host.systemctl(*arguments)

    monkeypatch.setattr(systemd, "_systemctl", systemctl)


def test_a_rebuilt_etcd_is_a_new_cluster(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    data = install(host)
    host.network.peers[DB1, AGENT] = agent()
    agents_answer_after_the_rebuild(host, monkeypatch, agent(ok=True))
    assert f"{DB2} and {DB3}" in host.pgregent(*REBUILD)
    assert host.changes == ["disable --now pgregent-etcd", "enable --now pgregent-etcd"]
    assert host.network.peers[DB1, ETCD].cluster_id == 2
    assert is_set_aside(data)
    assert not (host.etc / "etcd-join.env").exists()


def test_a_rebuilt_etcd_lists_only_itself_under_a_new_token(host: Host) -> None:
    install(host)
    env = host.etc / "etcd.env"
    env.write_text(f"ETCD_NAME=overridden\nETCD_DATA_DIR=/overridden\n{env.read_text()}")
    host.dcs_can_serve = False
    assert "it does not serve" in host.pgregent(*REBUILD, code=1)
    servers, state, token = (host.etc / "etcd-join.env").read_text().splitlines()
    assert (servers, state[-4:]) == (f"ETCD_INITIAL_CLUSTER=db1=https://{DB1}:2380", "=new")
    assert token not in env.read_text()
    assert is_set_aside(host.path("/var/lib/pgregent-etcd"))


@pytest.mark.parametrize(
    ("agents", "why"),
    [
        ((), "no agent answers"),
        ((agent(ok=True), agent(ok=True, lost="db3 may be ahead")), "db3 may be ahead"),
        ((agent(why="timed out"),), "timed out"),
        ((agent(),), "no contact"),
    ],
)
def test_a_rebuild_fails_until_the_agents_have_restored_their_keys(
    host: Host, monkeypatch: pytest.MonkeyPatch, agents: tuple[Peer, ...], why: str
) -> None:
    install(host)
    agents_answer_after_the_rebuild(host, monkeypatch, *agents)
    assert f"not back: {why}." in host.pgregent(*REBUILD, code=1)


def test_a_witness_can_rebuild_although_it_knows_no_agent(host: Host) -> None:
    data = install(host, "--witness", "db1")
    host.pgregent(*REBUILD)
    assert is_set_aside(data)


@pytest.mark.parametrize(
    ("at", "peer", "why"),
    [
        ((DB1, ETCD), Peer("member"), "nothing to rebuild"),
        ((DB3, ETCD), Peer("member"), "nothing to rebuild"),
        ((DB3, ETCD), Peer(), "still runs"),
        ((DB2, AGENT), Peer(), "does not say"),
        ((DB2, AGENT), agent(ok=True), "still reaches the DCS"),
    ],
)
def test_no_rebuild_while_the_old_dcs_may_live(
    host: Host, at: tuple[str, int], peer: Peer, why: str
) -> None:
    install(host)
    host.network.peers[at] = peer
    assert why in host.refuses(*REBUILD)


def test_only_root_on_a_host_with_a_dcs_server_can_repair_it(host: Host) -> None:
    assert "no DCS server on this host" in host.refuses(*REBUILD)
    host.init(hosts=(*HOSTS, FOURTH))
    host.address = FOURTH.partition("=")[2]
    host.install(name="db4")
    assert "no DCS server on this host" in host.refuses(*REJOIN)
    edit(host.etc / "host.json", '"agent",', '"agent", "etcd",')
    assert "install them again" in host.refuses(*REJOIN)
    host.uid = 1000
    assert "sudo" in host.refuses(*REJOIN)


@pytest.mark.parametrize("line", ["ETCD_WAL_DIR=/wal\nETCD_DATA_DIR=", "ETCD_DATA_DIR=relative"])
def test_data_in_an_unexpected_place_is_not_moved(host: Host, line: str) -> None:
    install(host)
    edit(host.etc / "etcd.env", "ETCD_DATA_DIR=", line)
    assert "expected all data in ETCD_DATA_DIR" in host.refuses(*REBUILD)


def test_an_etcd_rejoins_as_a_new_server(host: Host) -> None:
    data = install(host)
    assert "no other DCS server has a majority" in host.refuses(*REJOIN)
    host.network.etcd_runs_on(DB2, DB3)
    assert "3 of its 3 servers" in host.pgregent(*REJOIN)
    assert [one["ID"] for one in host.network.members] == ["id-db2", "id-db3", "id-new"]
    assert is_set_aside(data)
    assert "nothing to do" in host.refuses(*REJOIN)


def test_a_server_that_could_not_register_stays_off_after_a_reboot(host: Host) -> None:
    install(host)
    host.network.etcd_runs_on(DB2, DB3)
    host.network.refusals = ["permission denied"]
    host.pgregent(*REJOIN, code=1)
    assert not host.unit("pgregent-etcd").is_enabled


def listed_zookeepers(host: Host) -> list[str]:
    lines = (host.etc / "zoo.cfg").read_text().splitlines()
    return [line.split("=")[1].split(":")[0] for line in lines if line.startswith("server.")]


def test_a_rebuilt_zookeeper_runs_alone_until_another_one_waits(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = install(host, "--dcs", "zookeeper")
    agents_answer_after_the_rebuild(host, monkeypatch, agent(ok=True))
    host.pgregent(*REBUILD)
    assert (listed_zookeepers(host), is_set_aside(data)) == ([DB1], True)
    assert "too few other" in host.refuses(*REJOIN)

    new_keys = host.write(data / "version-2/log.1", "the new keys")
    host.network.peers[DB2, ZOOKEEPER] = Peer()
    host.pgregent(*REJOIN)
    assert host.changes[0] == "restart pgregent-zookeeper"
    assert (listed_zookeepers(host), new_keys.exists()) == ([DB1, DB2, DB3], True)


def test_a_zookeeper_rejoins_an_ensemble(host: Host) -> None:
    data = install(host, "--dcs", "zookeeper")
    host.network.peers |= {(DB2, ZOOKEEPER): Peer("leader"), (DB3, ZOOKEEPER): Peer("follower")}
    host.dcs_can_serve = False
    assert "it does not serve" in host.pgregent(*REJOIN, code=1)
    assert is_set_aside(data)
    host.dcs_can_serve = True
    assert "3 of its 3 servers" in host.pgregent(*REJOIN)


def test_only_one_zookeeper_may_wait_for_a_rebuilt_one(host: Host) -> None:
    data = install(host, "--dcs", "zookeeper")
    host.network.peers |= {(DB2, ZOOKEEPER): Peer("standalone"), (DB3, ZOOKEEPER): Peer()}
    assert "second DCS" in host.refuses(*REJOIN)
    del host.network.peers[DB3, ZOOKEEPER]
    host.pgregent(*REJOIN)
    assert (is_set_aside(data), "pgregent-zookeeper" in host.running()) == (True, True)
    host.unit("pgregent-zookeeper").crashes = True
    host.pgregent(*REJOIN, code=1)


def test_two_zookeeper_leaders_are_reported(host: Host) -> None:
    install(host, "--dcs", "zookeeper")
    host.network.peers |= {(DB2, ZOOKEEPER): Peer("leader"), (DB3, ZOOKEEPER): Peer("standalone")}
    assert "separate clusters" in host.pgregent(*REJOIN, code=1)


@pytest.mark.parametrize("error", [PermissionError(13, "denied"), ConnectionResetError()])
def test_a_server_that_fails_is_not_taken_for_absent(host: Host, error: Exception) -> None:
    """An absent one would let `install` set up a second DCS."""
    host.init("--witness", "db1")
    peer = host.network.peers[DB2, ETCD] = Peer()
    host.pgregent("install", str(host.out / "db1"), "--check")
    calls = iter([None])  # The check of the certificates passes.
    peer.rejection = lambda _: next(calls, error)
    assert f"etcd on {DB2}" in host.install(code=1)
    peer.rejection = lambda _: TimeoutError()
    assert "first servers" in host.install()
