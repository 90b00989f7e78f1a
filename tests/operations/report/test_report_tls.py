"""Tests `pgregent report` on a real cluster with ZooKeeper, in which all ports demand TLS."""

import http.client
import json
import re
import ssl
import subprocess
import urllib.request
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.adapters.faults import frozen
from tests.rigs.certificates import Authority
from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.dcs.zookeeper_servers import ZookeeperServer
from tests.rigs.ports import free_port
from tests.rigs.report_archives import Archive, unpack
from tests.rigs.waiting import until

pytestmark = [pytest.mark.needs("zookeeper", "openssl"), pytest.mark.postgresql(15)]

MARK = "Marked"


class SecuredCluster(ConfiguredCluster):
    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir, ("a", "b", "c"), {"synchronous_mode": True})
        (folder := self.base / "tls").mkdir()
        authority = Authority(folder)
        cert, key = authority.issue("all")
        encrypted = str(authority.encrypted(key, f"{MARK}Key"))
        export = ("pkcs12", "-export", "-in", cert, "-inkey", key, "-passout", "pass:keystore")
        subprocess.run(("openssl", *export, "-out", folder / "all.p12"), check=True)
        port = free_port()
        secure = {
            "secureClientPort": port,
            "secureClientPortAddress": HOST,
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
            "ssl.keyStore.location": folder / "all.p12",
            "ssl.keyStore.password": "keystore",
            "ssl.trustStore.location": authority.file,
        }
        self.dcs_server = ZookeeperServer(self.base / "zookeeper", secure)
        self.store = {
            "zookeeper": {
                "hosts": [f"{HOST}:{port}"],
                "use_ssl": True,
                "cacert": str(authority.file),
                "cert": str(cert),
                "key": encrypted,
                "key_password": f"{MARK}Key",
                "auth_data": {"digest": f"me:{MARK}Digest"},
            }
        }
        self.restapi = {
            "cafile": str(authority.file),
            "certfile": str(cert),
            "keyfile": encrypted,
            "keyfile_password": f"{MARK}Key",
            "verify_client": "required",
            "authentication": {"username": "me", "password": f"{MARK}Rest"},
        }
        self._context = ssl.create_default_context(cafile=authority.file)
        self._context.load_cert_chain(cert, key)

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        return document | {"restapi": document["restapi"] | self.restapi}

    def status(self, name: str) -> dict[str, Any]:
        url = f"https://{HOST}:{self.rest[name]}/pgregent/status"
        try:
            with urllib.request.urlopen(url, timeout=5, context=self._context) as answer:
                return dict(json.load(answer))
        except OSError, http.client.HTTPException:
            return {}

    def report(self, name: str, path: Path) -> Archive:
        done = self.cli_of(name, "report", "--postgresql-log", "-o", str(path))
        assert done.code == 0, done.message
        archive = unpack(path.read_bytes())
        for secret in (MARK, PASSWORD):
            assert secret not in archive.everything + done.message
        return archive


def test_a_frozen_primary_and_a_wrong_authority(bin_dir: Path, tmp_path: Path) -> None:
    with SecuredCluster(bin_dir) as hosts:
        old = hosts.start().wait_healthy()
        other = next(name for name in hosts.names if name != old)
        until("a failover is possible", lambda: hosts.can_fail_over(old))
        with frozen(hosts.all_processes_of(old)):
            until("it is replaced", lambda: hosts.status(other).get("primary") not in (old, None))
        hosts.wait_healthy()

        archive = hosts.report(other, tmp_path / "whole.tar.gz")
        assert archive.section("Missing") == ["nothing"]
        assert {name for _, name, *_ in archive.timeline} == set(hosts.names)
        assert re.search(r"version 3\.\d+", archive.section("DCS")[0])
        assert f"{old} was gone for" in archive.files["history.txt"]

        hosts.write_file(other, ctl={"cacert": str(Authority(tmp_path, "wrong").file)})
        archive = hosts.report(other, tmp_path / "wrong.tar.gz")
        assert archive.lacks(f"{old}:", "certificate") and archive.texts_of(other)
