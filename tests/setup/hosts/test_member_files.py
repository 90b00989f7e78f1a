"""HAProxy, PgBouncer and the watchers get what they need from the members' files, or a refusal."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.core.errors import Refused
from pgregent.entry.haproxy import Tls, key_file_of
from pgregent.setup.hosts.haproxy import SYSTEM_CA, agents_tls, nodes_of
from pgregent.setup.hosts.member_files import load_members, watcher_keys

KEY = "the-agents-key-0123456789"
TLS = {"certfile": "/tls/own.pem"}
REQUIRED = {**TLS, "cafile": "/tls/ca.crt", "verify_client": "required"}


def write(folder: Path, number: int, password: str = "one", **keys: Any) -> str:
    roles = {
        "superuser": {"username": "postgres", "password": "two"},
        "replication": {"username": "replicator", "password": password},
    }
    document = {
        "scope": "main",
        "name": f"db{number}",
        "etcd3": {"hosts": ["192.0.2.1:2379"]},
        "postgresql": {
            "listen": f"192.0.2.{number}:5432",
            "data_dir": "/d",
            "authentication": roles,
        },
        **keys,
        "restapi": {"listen": f"192.0.2.{number}:8008", **keys.get("restapi", {})},
    }
    file = folder / f"db{number}.yml"
    file.write_text(yaml.safe_dump(document))
    return str(file)


def test_each_member_becomes_a_server(tmp_path: Path) -> None:
    nodes = nodes_of(load_members((write(tmp_path, 1), write(tmp_path, 2))))
    assert [(one.name, one.host, one.port, one.api_port) for one in nodes] == [
        ("db1", "192.0.2.1", 5432, 8008),
        ("db2", "192.0.2.2", 5432, 8008),
    ]


@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ({"scope": "other"}, "scope"),
        ({"name": "db1"}, "name"),
        ({"restapi": TLS}, "restapi.certfile"),
        ({"restapi": {"listen": "192.0.2.1:8008"}}, "restapi"),
        ({"password": "other"}, "postgresql.authentication.replication.password"),
        ({"pgregent": {"key": KEY}}, "pgregent.key"),
    ],
)
def test_the_file_that_does_not_fit_is_named(
    tmp_path: Path, keys: dict[str, Any], named: str
) -> None:
    with pytest.raises(Refused, match=f"db2.yml: {named}"):
        load_members((write(tmp_path, 1), write(tmp_path, 2, **keys)))


def test_a_watcher_learns_a_new_key_from_its_file(tmp_path: Path) -> None:
    file = write(tmp_path, 1)
    keys = watcher_keys(file, load_members((file,))[0])
    write(tmp_path, 1, pgregent={"key": KEY})
    asyncio.run(keys.reload())
    assert keys.accepted() == (derive_key("one", "main"), derive_key(KEY, "main"))


def tls_of(folder: Path, second: dict[str, Any] = TLS, **first: Any) -> Tls | None:
    files = (write(folder, 1, **first), write(folder, 2, restapi=second))
    return agents_tls(files, load_members(files))


@pytest.mark.parametrize(
    ("restapi", "ctl", "ca_file"),
    [
        ({}, {}, SYSTEM_CA),
        ({"cafile": "/tls/ca.crt"}, {}, "/tls/ca.crt"),
        ({"cafile": "/tls/ca.crt"}, {"cacert": "/tls/ctl.crt"}, "/tls/ctl.crt"),
        ({"cafile": "/tls/ca.crt"}, {"insecure": True}, None),
    ],
)
def test_haproxy_verifies_the_agents_as_commands_do(
    tmp_path: Path, restapi: dict[str, str], ctl: dict[str, Any], ca_file: str | None
) -> None:
    assert tls_of(tmp_path, restapi=TLS | restapi, ctl=ctl) == Tls(ca_file=ca_file, crt=None)


def test_haproxy_uses_no_tls_unless_the_agents_do(tmp_path: Path) -> None:
    assert tls_of(tmp_path, second={}) is None


def test_haproxy_sends_a_certificate_if_any_agent_requires_one(tmp_path: Path) -> None:
    def certificate(**first: Any) -> str | None:
        tls = tls_of(tmp_path, second=REQUIRED | {"certfile": "/tls/second.pem"}, **first)
        return tls and tls.crt

    beside = str(key_file_of(Path(TLS["certfile"])))
    assert certificate(restapi=TLS | {"keyfile": beside}) == "/tls/own.pem"
    assert certificate(restapi=TLS, ctl={"certfile": "/tls/ctl.pem"}) == "/tls/ctl.pem"


@pytest.mark.parametrize(
    ("restapi", "ctl", "named"),
    [
        ({"keyfile": "/elsewhere.key"}, {}, "restapi.keyfile: "),
        ({}, {"certfile": "/c.pem", "keyfile": "/elsewhere.key"}, "ctl.keyfile: "),
        ({"keyfile_password": "secret"}, {}, "restapi.keyfile_password"),
        ({"cafile": "/my ca.crt"}, {}, "restapi.cafile"),
    ],
)
def test_files_that_haproxy_could_not_use_are_refused(
    tmp_path: Path, restapi: dict[str, str], ctl: dict[str, str], named: str
) -> None:
    with pytest.raises(Refused, match=f"db1.yml: {named}"):
        tls_of(tmp_path, second=REQUIRED, restapi=TLS | restapi, ctl=ctl)
