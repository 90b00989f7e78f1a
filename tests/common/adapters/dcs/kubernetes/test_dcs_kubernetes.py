"""Tests the Kubernetes DCS adapter against a real API server, with the least privileges.
tests/common/adapters/dcs/test_dcs.py has the scenarios that every DCS must pass."""

import asyncio
import json
import logging
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.adapters.dcs.kubernetes import connection, watch
from pgregent.common.adapters.dcs.kubernetes.config_maps import name_of
from pgregent.common.adapters.dcs.kubernetes.store import KubernetesDcs
from pgregent.common.ports.dcs import CasConflict, CasUnknown
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.open_dcs import kubernetes_options
from pgregent.member.config.sections.kubernetes import Kubernetes
from tests.common.adapters.dcs.dcs_faults import (
    limit_calls,
    lose_a_reply_and_delay_a_request,
    read_when_back,
    until_refused,
)
from tests.common.adapters.dcs.dcs_helpers import KEY, cas_must_succeed, next_of
from tests.operations.doctor.host_and_dcs_helpers import findings
from tests.rigs.certificates import Authority
from tests.rigs.dcs import kubernetes_servers
from tests.rigs.dcs.kubernetes_servers import RBAC, ApiServer, Namespace
from tests.rigs.suites import per_file
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.needs(*kubernetes_servers.NEEDS)

Connect = Callable[..., Awaitable[KubernetesDcs]]
FLOW_CONTROL = "/apis/flowcontrol.apiserver.k8s.io/v1"


@pytest.fixture
def server() -> ApiServer:
    return kubernetes_servers.shared()


@pytest.fixture
def namespace(server: ApiServer) -> Namespace:
    return server.new_namespace()


@pytest.fixture
async def connect(namespace: Namespace) -> AsyncIterator[Connect]:
    clients: list[KubernetesDcs] = []

    async def connect_with(scope: str = "demo", **settings: object) -> KubernetesDcs:
        section = Kubernetes.model_validate({**namespace.settings, **settings})
        clients.append(
            await KubernetesDcs(
                options=kubernetes_options(section), scope=scope, client="n1"
            ).open()
        )
        return clients[-1]

    yield connect_with
    for client in clients:
        await client.close()


async def test_keys_are_labelled_config_maps(
    server: ApiServer, namespace: Namespace, connect: Connect
) -> None:
    dcs = await connect("_my_cluster", labels={"example.org/app": "db"}, scope_label="cluster")
    keys = ["/s/_my_cluster/a_b", "/s/_my_cluster/a-b", "/s/_my_cluster/A-b", "/s" + "/long" * 80]
    for key in keys:
        await dcs.put(key, key.encode())
    items = server.ask("GET", f"{namespace.path}/configmaps")["items"]
    labels = {"example.org/app": "db", "cluster": "my_cluster", "pgregent-cluster": "my_cluster"}
    assert [item["metadata"]["labels"] for item in items] == [labels] * len(keys)
    copy = {"metadata": {"name": "copy", "labels": labels}, "data": {"key": keys[0], "base64": ""}}
    server.ask("POST", f"{namespace.path}/configmaps", copy)
    found = await (await connect("_my_cluster", labels={"other": "labels"})).read("/s")
    assert {key: entry.value.decode() for key, entry in found.items()} == {k: k for k in keys}
    assert await (await connect("another")).read("/s") == {}


async def test_the_server_of_a_pod(
    server: ApiServer, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    with pytest.raises(Refused, match=r"^kubernetes\.url: ") as refused:
        await connect(url=None)
    assert refused.value.code == "not_in_a_pod"
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(server.port))
    await cas_must_succeed(await connect(url=None), KEY, 0, b"x")


async def test_unusable_credentials(connect: Connect, tmp_path: Path) -> None:
    (tmp_path / "two").write_text("s3cret\nlines")
    for name, code in (("absent", "unreadable_file"), ("two", "invalid_token")):
        with pytest.raises(Refused, match=f"^kubernetes.token_file: .*{name}") as refused:
            await connect(token_file=str(tmp_path / name))
        assert refused.value.code == code
    await until_refused(await connect(cacert=str(Authority(tmp_path).file)), "could not verify")


async def test_the_token_is_read_again(
    namespace: Namespace, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    dcs, file = await connect(), namespace.section.token_file
    valid = file.read_text()
    with monkeypatch.context() as patch:
        patch.setattr(connection, "TOKEN_S", 0.0)
        file.unlink()
        assert await dcs.read(KEY) == {}, "the old token is kept while there is no file"
        file.write_text("expired")
        with pytest.raises(Unavailable, match="is invalid or has expired"):
            await dcs.cas(KEY, 0, b"x")
    file.write_text(valid)
    assert await read_when_back(dcs) == {}


async def test_a_missing_right_is_neither_an_empty_store_nor_a_conflict(
    server: ApiServer, namespace: Namespace, connect: Connect
) -> None:
    dcs = await connect()
    version = await cas_must_succeed(dcs, KEY, 0, b"x")
    server.ask("DELETE", f"{RBAC}/namespaces/{namespace.name}/rolebindings/configmaps")
    await until_refused(dcs, "its Role needs create, delete, get, list, patch and watch")
    for expected in (0, version):
        with pytest.raises(Unavailable, match="forbidden"):
            await dcs.cas(KEY, expected, b"y")


async def test_a_rejected_or_damaged_object_is_reported(
    server: ApiServer, namespace: Namespace, connect: Connect
) -> None:
    dcs, path = await connect(), f"{namespace.path}/configmaps/{name_of(KEY)}"
    await dcs.put(KEY, b"x")
    server.ask("PATCH", path, {"data": {"base64": "edited by hand"}})
    assert (await dcs.read(KEY))[KEY].value == b""
    server.ask("PATCH", path, {"metadata": {"labels": None}})
    with pytest.raises(Unavailable, match=f"{name_of(KEY)} was edited: restore its label"):
        await dcs.cas(KEY, 0, b"y")
    await dcs.put(KEY, b"x")
    server.ask("PATCH", path, {"data": {"base64": ""}, "immutable": True})
    with pytest.raises(Unavailable, match="immutable"):
        await dcs.cas(KEY, (await dcs.read(KEY))[KEY].version, b"y")


async def test_lost_and_late_messages(server: ApiServer, connect: Connect) -> None:
    await lose_a_reply_and_delay_a_request(
        server, await connect(), lambda host: connect(url=f"https://{host}")
    )


async def test_no_read_is_answered_from_a_cache(server: ApiServer, connect: Connect) -> None:
    reader, writer = await connect(), await connect()
    version = await cas_must_succeed(writer, KEY, 0, b"x")
    await reader.read(KEY)
    with server.etcd.frozen():
        limit_calls(reader)
        limit_calls(writer)
        read, written = await asyncio.gather(
            reader.read(KEY), writer.cas(KEY, version, b"y"), return_exceptions=True
        )
    assert isinstance(read, Unavailable)
    assert isinstance(written, CasUnknown)
    assert KEY in await read_when_back(reader)


async def test_watches_share_one_stream(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    streams: list[Any] = []
    real = connection.Link.watch
    monkeypatch.setattr(watch, "STREAM_S", 60)
    monkeypatch.setattr(connection.Link, "watch", lambda *a: streams.append(a) or real(*a))
    dcs = await connect()
    watches = {key: dcs.watch(key) for key in ("/s/a", "/s/b", "/s/c")}
    for changes in watches.values():
        await next_of(changes)
    for key, changes in watches.items():
        await dcs.put(key, b"x")
        await next_of(changes)
    assert len(streams) == 1


async def test_a_watch_goes_on_after_410_gone(
    connect: Connect, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    real = connection.Link.watch
    monkeypatch.setattr(connection.Link, "watch", lambda link, _, seconds: real(link, 1, seconds))
    dcs = await connect()
    changes = dcs.watch(KEY)
    await next_of(changes)
    await dcs.put(KEY, b"x")
    await next_of(changes)
    assert "too old resource version" in caplog.text


async def test_throttling(server: ApiServer, namespace: Namespace, connect: Connect) -> None:
    dcs = await connect()
    version = await cas_must_succeed(dcs, KEY, 0, b"x")
    limited = {
        "nominalConcurrencyShares": 0,
        "borrowingLimitPercent": 0,
        "limitResponse": {"type": "Reject"},
    }
    level = {"metadata": {"name": "none"}, "spec": {"type": "Limited", "limited": limited}}
    server.ask("POST", f"{FLOW_CONTROL}/prioritylevelconfigurations", level)
    account = {"name": "agent", "namespace": namespace.name}
    rule = {
        "subjects": [{"kind": "ServiceAccount", "serviceAccount": account}],
        "resourceRules": [
            {key: ["*"] for key in ("verbs", "apiGroups", "resources", "namespaces")}
        ],
    }
    spec = {
        "priorityLevelConfiguration": {"name": "none"},
        "matchingPrecedence": 2,
        "rules": [rule],
    }
    server.ask("POST", f"{FLOW_CONTROL}/flowschemas", {"metadata": {"name": "none"}, "spec": spec})
    schema = f"{FLOW_CONTROL}/flowschemas/none"
    server.wait_for(lambda: '"False"' in json.dumps(server.ask("GET", schema)["status"]))
    # The level still runs one request at a time. This one never ends, for lack of its body.
    tls = ssl.create_default_context(cafile=server.cacert)
    answer, blocker = await asyncio.open_connection("127.0.0.1", server.port, ssl=tls)
    token = namespace.section.token_file.read_text()
    blocker.write(
        f"POST {namespace.path}/configmaps HTTP/1.1\r\nHost: api\r\nContent-Length: 9\r\n"
        f"Content-Type: application/json\r\nAuthorization: Bearer {token}\r\n"
        "Expect: 100-continue\r\n\r\n".encode()
    )
    await answer.readline()
    await until_refused(dcs, "throttling")
    with pytest.raises(Unavailable, match="throttling"):
        await dcs.cas(KEY, version, b"y")
    blocker.close()
    server.ask("DELETE", schema)
    assert (await read_when_back(dcs))[KEY].value == b"x"


@pytest.mark.parametrize("kind", ["configmaps", "endpoints"])
async def test_no_cluster_is_created_in_patronis_scope(
    server: ApiServer,
    namespace: Namespace,
    connect: Connect,
    kind: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    server.allow(namespace, "endpoints", ("get",))
    earlier = await connect()
    metadata = {"name": "demo-config", "annotations": {"initialize": "7301234567890123456"}}
    server.ask("POST", f"{namespace.path}/{kind}", {"metadata": metadata})
    with pytest.raises(Refused, match=f" {kind}/demo-config") as refused:
        await connect()
    assert refused.value.code == "scope_of_patroni"
    await earlier.put(KEY, b"an existing cluster keeps its DCS")
    assert KEY in await (await connect()).read(KEY)
    assert "second primary" in next(r for r in caplog.records if r.levelno == logging.ERROR).message


def test_doctor(namespace: Namespace, tmp_path: Path) -> None:
    assert findings(tmp_path, "dcs_", kubernetes=dict(namespace.settings)) == []
    (down,) = findings(tmp_path, "dcs_", kubernetes={**namespace.settings, "namespace": "other"})
    assert (down.kind, "forbidden" in down.text) == ("dcs_server_down", True)


async def test_etcd_is_restored(
    server: ApiServer, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The restored store gives the version of the lost value to another one."""
    monkeypatch.setattr(watch, "STREAM_S", 1)
    dcs, unaware, watching = await connect(), await connect(), await connect()
    first = await cas_must_succeed(dcs, KEY, 0, b"old")
    with server.etcd.frozen():
        server.etcd.copy_data("backup")
    for _ in range(30):
        await dcs.put(f"{KEY}-filler", b"")
    lost = await cas_must_succeed(dcs, KEY, first, b"lost")
    assert (await unaware.read(KEY))[KEY].version == lost
    changes = watching.watch(KEY)
    await next_of(changes)
    server.etcd.kill()
    server.etcd.restore_data("backup")
    server.etcd.start()
    try:
        restored = (await read_when_back(dcs))[KEY]
        assert (restored.value, restored.version > lost) == (b"old", True)
        assert await dcs.cas(KEY, lost, b"stale") == CasConflict()
        await next_of(changes)
        await cas_must_succeed(dcs, KEY, restored.version, b"other")
        # The API server's watch cache is in the future now, and reports nothing.
        await next_of(changes)
        link = unaware._link
        assert link is not None
        _, entries = await link.list(time.monotonic() + LIMIT_S)
        known = unaware._versions._known
        known[KEY] = replace(known[KEY], revision=entries[KEY].revision)
        assert await unaware.cas(KEY, lost, b"stale") == CasConflict()
    finally:
        per_file.close_all()
