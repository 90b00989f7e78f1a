"""Tests what `pgregent doctor` finds out about a member whose PostgreSQL is down.

The files, the certificates and the DCS servers are real.
"""

import asyncio
import urllib.error
from pathlib import Path
from typing import Any

import pytest

from tests.member.api.forecast_helpers import on_hosts
from tests.operations.doctor.checks.clusters import found, healthy, with_facts
from tests.operations.doctor.host_and_dcs_helpers import ROLE, findings, gather
from tests.rigs.certificates import Authority
from tests.rigs.dcs import etcd_servers, zookeeper_servers
from tests.rigs.ports import free_port
from tests.rigs.waiting import until


def local(place: Path) -> dict[str, str]:
    return {"path": str(place / "dcs")}


def test_what_could_not_be_checked_is_reported(tmp_path: Path) -> None:
    (damaged := tmp_path / "damaged.pem").write_text(
        "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"
    )
    ctl = {"cacert": str(tmp_path / "absent.pem"), "certfile": str(damaged)}
    server, *files = findings(tmp_path, "not_checked", local=local(tmp_path), ctl=ctl)
    assert (server.severity, "could not connect" in server.text) == ("unknown", True)
    assert [one.text.rpartition(": ")[2] for one in files] == [
        "a certificate is damaged, or not in strict DER",
        "No such file or directory",
    ]
    assert gather(tmp_path, {"local": local(tmp_path)}).installed_version // 10000 == 18


def test_an_open_rest_api(tmp_path: Path) -> None:
    """Nothing listens here: only the file is read."""
    restapi: dict[str, Any] = {"listen": "0.0.0.0:8008", "connect_address": "127.0.0.1:8008"}
    found = findings(tmp_path, "rest_", local=local(tmp_path), restapi=restapi)
    assert [one.kind for one in found] == ["rest_without_authentication", "rest_without_tls"]
    found = findings(
        tmp_path, "rest_", local=local(tmp_path), restapi=restapi | {"authentication": ROLE}
    )
    assert [one.kind for one in found] == ["rest_without_tls"]
    assert not findings(tmp_path, "rest_", local=local(tmp_path))


@pytest.mark.needs("openssl")
def test_certificates(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    days = {"tonight": 1, "soon": 20, "after_2049": 20000}
    pairs = {name: [str(f) for f in authority.issue(name, days=n)] for name, n in days.items()}
    bundle = tmp_path / "bundle.pem"
    bundle.write_text(authority.file.read_text() + Path(pairs["after_2049"][0]).read_text())
    rest = dict(zip(("certfile", "keyfile"), pairs["tonight"], strict=True))
    etcd = dict(zip(("cert", "key"), pairs["soon"], strict=True))
    sections = {
        "restapi": {"listen": "127.0.0.1:8008", "cafile": str(bundle), **rest},
        "ctl": {"certfile": pairs["after_2049"][0], "insecure": True},
        "etcd3": {
            "host": f"127.0.0.1:{free_port()}",
            "protocol": "https",
            "cacert": str(authority.file),
            **etcd,
        },
    }
    found = findings(tmp_path, "certificate_", **sections)
    assert [(one.severity, one.text.split(" (")[0], one.text.split(") ")[1]) for one in found] == [
        ("critical", "the certificate in restapi.certfile", "expires in 24 h"),
        ("warning", "one of the CAs in restapi.cafile", "expires in 48 h"),
        ("warning", "the certificate in etcd3.cert", "expires in 20 days"),
        ("warning", "the certificate in etcd3.cacert", "expires in 48 h"),
    ]
    assert findings(tmp_path, "tls_unverified", **sections)


@pytest.mark.needs("etcd")
def test_etcd_with_a_server_down_fills_its_quota(tmp_path: Path) -> None:
    with etcd_servers.running({"quota-backend-bytes": 2 << 20}) as server:
        absent = f"127.0.0.1:{free_port()}"

        def kinds() -> dict[str, str]:
            found = findings(tmp_path, "dcs_", etcd3={"hosts": [server.host, absent]})
            return {one.kind: one.text for one in found}

        assert kinds().keys() == {"dcs_server_down", "dcs_not_redundant"}
        assert (
            kinds()["dcs_server_down"] == f"etcd http://{absent} does not serve: Connection refused"
        )

        def is_full() -> bool:
            try:
                etcd_servers.put(server, "/filler", bytes(100_000))
            except urllib.error.HTTPError:
                return True
            return False

        until("etcd is full", is_full, every=0.01)
        until("the alarm", lambda: {"dcs_alarm", "dcs_quota"} <= kinds().keys())
        assert "NOSPACE" in kinds()["dcs_alarm"]
        assert "of its quota of 2 MB" in kinds()["dcs_quota"]


@pytest.mark.needs("etcd")
async def test_one_address_of_etcd_leaves_its_majority_unknown(tmp_path: Path) -> None:
    async with etcd_servers.ensemble() as (servers, _):
        etcd = {"host": servers[0].host, "use_proxies": True}
        facts = await asyncio.to_thread(gather, tmp_path, {"etcd3": etcd})
    cluster = with_facts(healthy(on_hosts()), "n2", dcs=facts.dcs)
    assert "warning dcs_majority_unknown n2" in found(cluster)


@pytest.mark.needs("zookeeper")
def test_zookeeper_with_a_server_down(tmp_path: Path) -> None:
    with zookeeper_servers.running() as server:
        absent = f"127.0.0.1:{free_port()}"
        found = findings(tmp_path, "", zookeeper={"hosts": [server.host, absent]})
    texts = {(one.kind, one.severity): one.text for one in found}
    assert (
        texts["dcs_server_down", "warning"]
        == f"ZooKeeper {absent} does not serve: Connection refused"
    )
    assert ("dcs_not_redundant", "warning") in texts
    assert "does not report its free space" in texts["not_checked", "note"]


@pytest.mark.needs("zookeeper")
def test_an_observer_of_zookeeper_does_not_vote(tmp_path: Path) -> None:
    with zookeeper_servers.ensemble(observers=1) as servers:
        dcs = gather(tmp_path, {"zookeeper": {"hosts": [one.host for one in servers]}}).dcs
    assert dcs is not None
    assert [server.votes for server in dcs.servers] == [True, True, False]
