"""Tests which certificates' expiry an agent reports."""

import ssl
import time
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.member.agent import certificates
from pgregent.member.agent.certificates import certificate_files, next_expiry, watch_certificates
from pgregent.postgres.connections.sql import Credentials
from tests.member.agent.parts import file
from tests.rigs.api.members import node, primary
from tests.rigs.certificates import Authority
from tests.rigs.lenient_der import with_a_default_written_out
from tests.rigs.waiting import eventually

DAY = 86400


def role(user: str) -> Credentials:
    return Credentials(user=user, password="", options={"sslcert": f"/{user}.crt"})


def server_config(rewind: Credentials | None = None) -> Any:
    superuser, replication = role("postgres"), Credentials(user="replicator", password="")
    return SimpleNamespace(
        data_dir=Path("/data"), superuser=superuser, replication=replication, rewind=rewind
    )


@pytest.mark.parametrize("rewinder", [None, "postgres", "rewinder"])
def test_each_file_is_found_once(rewinder: str | None) -> None:
    config = file(local=None, etcd3={"hosts": ["a:2379"], "protocol": "https", "cacert": __file__})
    server = server_config(role(rewinder) if rewinder else None)
    own = {"postgresql.authentication.rewind.sslcert": Path("/rewinder.crt")}
    assert dict(certificate_files(config, server, {"ssl_cert_file": "server.crt"})) == {
        "etcd3.cacert": Path(__file__),
        "postgresql.authentication.superuser.sslcert": Path("/postgres.crt"),
        "ssl_cert_file": Path("/data/server.crt"),
        **(own if rewinder == "rewinder" else {}),
    }


def test_only_a_ca_file_may_keep_an_expired_certificate() -> None:
    assert next_expiry([30, 10, 40], is_ca=False, now=20) == 10
    assert next_expiry([30, 10, 40], is_ca=True, now=20) == 30
    assert next_expiry([30, 10, 40], is_ca=True, now=50) == 40


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("section", ["restapi", "ctl"])
async def test_a_renewed_certificate_is_noticed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, section: str
) -> None:
    monkeypatch.setattr(certificates, "CHECK_EVERY", 0.01)
    authority = Authority(tmp_path)
    certificate, key = authority.issue("n1", days=5)
    rest = {"listen": "127.0.0.1:8008", "certfile": str(certificate), "keyfile": str(key)}
    if section == "ctl":
        config = file(restapi=rest, ctl={"cacert": str(authority.file)})
    else:
        config = file(restapi={**rest, "cafile": str(authority.file)})
    files = SimpleNamespace(files=lambda _: {})
    server: Any = SimpleNamespace(config=server_config(), certificates=files)
    subject, runner = node(primary()), Runner()

    def days_left() -> Mapping[str, int]:
        times = subject.certificate_expiry.items()
        return {key.partition(".")[2]: round((at - time.time()) / DAY) for key, at in times}

    watch_certificates(runner, config, server, subject)
    await eventually("they are read", lambda: days_left().get("certfile") == 5)
    assert sorted(days_left().values()) == [2, 5] and len(subject.trusted_cas) == 1
    authority.issue("n1", days=9)
    await eventually("it is read again", lambda: days_left()["certfile"] == 9)
    with authority.file.open("a") as trusted:
        trusted.write(with_a_default_written_out(authority.file.read_text()))
    await eventually("a CA without a date is trusted", lambda: len(subject.trusted_cas) == 2)
    await runner.end()


@pytest.mark.needs("openssl")
def test_a_ca_file_that_openssl_rejects_changes_no_trust(tmp_path: Path) -> None:
    trusted = Authority(tmp_path).file
    reader = certificates._Reader()
    reader.read({trusted})
    [before] = reader.fingerprints[trusted]
    trusted.write_text(trusted.read_text() + ssl.DER_cert_to_PEM_cert(b"damaged"))
    reader.read({trusted})
    assert reader.fingerprints[trusted] == (before,)
