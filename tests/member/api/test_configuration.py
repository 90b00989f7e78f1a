"""Tests reading and changing the cluster's configuration in a real DCS with GET, PATCH and PUT
/config."""

import asyncio
import base64
import contextlib
import json
import threading
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from pgregent.common.adapters.dcs.local import LocalDcs
from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.dcs import CasConflict, CasResult, CasUnknown, Dcs
from pgregent.member.agent.dynamic_config import DynamicConfig
from pgregent.member.api import configuration
from pgregent.member.api.access import Access
from pgregent.member.config.dynamic import Dcs as Dynamic
from pgregent.member.config.load import FINDINGS_MAX, parse_dynamic, parse_stored
from pgregent.member.config.sections.rest import RestSecurity
from tests.rigs.api.members import LOOPBACK, node, primary, served
from tests.rigs.dcs.memory_dcs import MemoryDcs
from tests.rigs.waiting import LIMIT_S

KEY = "/service/demo/config"
INITIAL = {
    "synchronous_mode": True,
    "ttl": 30,
    "postgresql": {"use_slots": True, "parameters": {"work_mem": "8MB", "max_connections": 100}},
}


@dataclass
class Agent:
    port: int
    dcs: Dcs

    async def ask(
        self, verb: str, body: Any = None, path: str = "/config", **headers: str
    ) -> tuple[int, Any]:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        limit = aiohttp.ClientTimeout(total=LIMIT_S)
        async with (
            aiohttp.ClientSession(timeout=limit, headers=headers) as session,
            session.request(
                verb, f"http://{LOOPBACK}:{self.port}{path}", data=data if body else None
            ) as answer,
        ):
            return answer.status, await answer.json()

    async def stored(self) -> Any:
        entry = (await self.dcs.read(KEY)).get(KEY)
        return None if entry is None else json.loads(entry.value)


@contextlib.asynccontextmanager
async def agent(dcs: Dcs, place: Path, **rest: Any) -> AsyncIterator[Agent]:
    config = DynamicConfig(dcs, KEY, place, parse_dynamic(json.dumps(INITIAL), "the file").dcs)
    await config.load(lambda _: None)
    access = Access(RestSecurity.model_validate(rest), list)
    async with served(node(primary()), configuration.routes(config, access), access) as port:
        yield Agent(port, dcs)


@pytest.fixture
async def there(tmp_path: Path) -> AsyncIterator[Agent]:
    dcs = await LocalDcs.open(tmp_path / "dcs.sqlite")
    try:
        async with agent(dcs, tmp_path) as made:
            yield made
    finally:
        await dcs.close()


async def test_get_returns_the_configuration(there: Agent) -> None:
    assert await there.ask("GET") == (200, INITIAL)
    assert await there.ask("GET", path="/config/") == (200, INITIAL)


async def test_patch_merges(there: Agent) -> None:
    """Mappings are merged, null removes, at every depth, also where there was nothing."""
    changes = {
        "ttl": None,
        "loop_wait": 5,
        "retry_timeout": None,
        "postgresql": {
            "use_slots": None,
            "pg_hba": ["local all all trust"],
            "parameters": {"max_connections": 200, "port": None, "maintenance_work_mem": "1GB"},
        },
    }
    expected = {
        "synchronous_mode": True,
        "loop_wait": 5,
        "postgresql": {
            "parameters": {
                "work_mem": "8MB",
                "max_connections": 200,
                "maintenance_work_mem": "1GB",
            },
            "pg_hba": ["local all all trust"],
        },
    }
    assert await there.ask("PATCH", changes) == (200, expected)
    assert await there.stored() == expected
    assert await there.ask("GET") == (200, expected)
    new_section = {"synchronous_mode": "quorum", "postgresql": None}
    assert (await there.ask("PATCH", new_section))[0] == 200
    added = {"postgresql": {"parameters": {"work_mem": None, "wal_level": "logical"}}}
    status, document = await there.ask("PATCH", added)
    assert status == 200
    assert document["postgresql"] == {"parameters": {"wal_level": "logical"}}


async def test_put_replaces(there: Agent) -> None:
    document = {"synchronous_mode": "quorum", "maximum_lag_on_failover": 5}
    assert await there.ask("PUT", document) == (200, document)
    assert await there.stored() == document


async def test_a_patch_without_changes_is_not_written(there: Agent) -> None:
    before = (await there.dcs.read(KEY))[KEY].version
    assert (await there.ask("PATCH", {"ttl": 30}))[0] == 200
    assert (await there.dcs.read(KEY))[KEY].version == before


@pytest.mark.parametrize("verb", ["PATCH", "PUT"])
@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"synchronous_mode": "maybe"}, "synchronous_mode: found"),
        ({"ttl": "long"}, 'ttl: found "long", expected a number of seconds'),
        ({"tttl": 30}, "tttl: unknown key"),
        ({"standby_cluster": {"port": 0}}, "standby_cluster.port: found 0, expected a port"),
        ({"postgresql": {"parameters": ["work_mem"]}}, "postgresql.parameters: found a list"),
        ({"ttl": 0, "loop_wait": 0}, "; "),
    ],
)
async def test_an_invalid_configuration_is_rejected(
    there: Agent, verb: str, change: dict[str, Any], words: str
) -> None:
    status, answer = await there.ask(verb, {"synchronous_mode": True} | change)
    assert status == 422
    assert words in answer["error"]
    assert "\n" not in answer["error"]
    assert await there.stored() == INITIAL
    assert await there.ask("GET") == (200, INITIAL)


@pytest.mark.parametrize("verb", ["PATCH", "PUT"])
@pytest.mark.parametrize("body", [b"{", b"[]", b"{}", b"5", b"\xff", b"[" * 100_000])
async def test_a_body_that_is_no_object(there: Agent, verb: str, body: bytes) -> None:
    assert (await there.ask(verb, body))[0] == 400
    assert await there.stored() == INITIAL


@pytest.mark.parametrize("verb", ["PATCH", "PUT"])
async def test_a_body_without_its_length(there: Agent, verb: str) -> None:
    async def chunks() -> AsyncIterator[bytes]:
        yield b'{"ttl": 40}'

    async with (
        aiohttp.ClientSession() as session,
        session.request(verb, f"http://{LOOPBACK}:{there.port}/config", data=chunks()) as answer,
    ):
        assert answer.status == 411
    assert await there.stored() == INITIAL


async def test_put_repairs_an_invalid_value_in_the_dcs(there: Agent) -> None:
    await there.dcs.put(KEY, b"[]")
    status, answer = await there.ask("PATCH", {"ttl": 40})
    assert (status, "replace it with PUT" in answer["error"]) == (503, True)
    assert (await there.ask("PUT", INITIAL))[0] == 200
    assert await there.stored() == INITIAL


class Raced(MemoryDcs):
    """A DCS whose compare-and-swap returns `result`."""

    result: CasResult | None = None

    async def cas(self, key: str, expected_version: int, value: bytes) -> CasResult:
        return self.result or await super().cas(key, expected_version, value)


@pytest.mark.parametrize(
    ("result", "status", "cause"),
    [
        (CasConflict(), 409, "config_changed"),
        (CasUnknown("no reply"), 503, "outcome_unknown"),
    ],
)
async def test_a_conflict_or_an_unknown_outcome_is_reported(
    tmp_path: Path, result: CasResult, status: int, cause: str
) -> None:
    dcs = Raced()
    async with agent(dcs, tmp_path) as asked:
        dcs.result = result
        code, answer = await asked.ask("PATCH", {"ttl": 40})
        assert (code, answer["code"]) == (status, cause)
        assert await asked.ask("GET") == (200, INITIAL)


async def test_an_unreachable_dcs(tmp_path: Path) -> None:
    dcs = MemoryDcs()
    async with agent(dcs, tmp_path) as asked:
        dcs.set_unavailable()
        assert (await asked.ask("PATCH", {"ttl": 40}))[0] == 503
        assert (await asked.ask("PUT", INITIAL))[0] == 502
        assert await asked.ask("GET") == (200, INITIAL)


MANY = {f"unknown_key_{i}": 1 for i in range(15_000)}


@pytest.mark.parametrize(
    ("body", "words"),
    [
        pytest.param(b'{"a":' * n + b"1" + b"}" * n, "more than 30 levels", id=f"depth {n}")
        for n in (31, 900, 5000)
    ]
    + [
        pytest.param({"a": [0] * 25_000}, "more than 25000 values", id="values"),
        pytest.param({"a": "x" * 8193}, "more than 8192 characters", id="text"),
        pytest.param({"a": 10**100}, "more than 100 digits", id="number"),
        pytest.param({"x" * 8193: 1}, "more than 8192 characters", id="key"),
    ],
)
async def test_a_body_beyond_the_limits(there: Agent, body: Any, words: str) -> None:
    status, answer = await there.ask("PATCH", body)
    assert (status, words in answer["error"]) == (400, True), answer
    assert await there.stored() == INITIAL


async def test_only_the_first_errors_are_listed(there: Agent) -> None:
    status, answer = await there.ask("PATCH", MANY)
    assert (status, answer["code"]) == (422, "unknown_key")
    assert answer["error"].startswith(f"{len(MANY)} ")
    assert answer["error"].count("unknown_key_") == FINDINGS_MAX


def test_only_the_first_unknown_keys_in_the_dcs_are_named() -> None:
    warnings = parse_stored(json.dumps(MANY), "the DCS").warnings
    (rest,) = warnings[FINDINGS_MAX:]
    assert f" {len(MANY) - FINDINGS_MAX} " in rest


async def test_the_event_loop_validates_nothing(
    there: Agent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither what a client sends, nor what the DCS holds."""
    threads: list[threading.Thread] = []
    validate = Dynamic.model_validate

    def noting(value: object) -> Dynamic:
        threads.append(threading.current_thread())
        return validate(value)

    monkeypatch.setattr(Dynamic, "model_validate", noting)
    (tmp_path / "other").mkdir()
    other = DynamicConfig(there.dcs, KEY, tmp_path / "other", Dynamic())
    await other.load(lambda _: None)
    assert (await there.ask("PATCH", {"ttl": 40}))[0] == 200
    changes: asyncio.Queue[Dynamic] = asyncio.Queue()
    runner = Runner()
    other.start(runner, changes.put, is_dcs_down=bool)
    try:
        assert (await changes.get()).ttl == 40
    finally:
        await runner.end()
    assert len(threads) == 3
    assert threading.current_thread() not in threads


async def test_a_client_that_hangs_up_within_its_body(
    there: Agent, caplog: pytest.LogCaptureFixture
) -> None:
    reader, writer = await asyncio.open_connection(LOOPBACK, there.port)
    head = b"PATCH /config HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n"
    writer.write(head)
    assert b"100" in await reader.readuntil(b"\r\n\r\n")
    writer.write_eof()
    await reader.read()
    writer.close()
    assert await there.ask("GET") == (200, INITIAL)
    assert not [record for record in caplog.records if record.exc_info]


LOGIN = {"Authorization": "Basic " + base64.b64encode(b"admin:three").decode()}
LDAP = "host all +staff 198.51.100.0/24 ldap ldapserver=l ldapbasedn=dc=x ldapbindpasswd=MARK"


@pytest.mark.parametrize(
    ("key", "section"),
    [
        ("postgresql.pg_hba", {"pg_hba": [LDAP]}),
        ("postgresql.parameters.archive_command", {"parameters": {"archive_command": "a -k MARK"}}),
        ("postgresql.parameters.app.jwt", {"parameters": {"app.jwt": "MARK"}}),
        (
            "postgresql.recovery_conf.restore_command",
            {"recovery_conf": {"restore_command": "K=MARK get %f %p"}},
        ),
    ],
)
async def test_only_who_may_change_the_configuration_reads_its_secrets(
    there: Agent, tmp_path: Path, key: str, section: dict[str, Any]
) -> None:
    login = {"username": "admin", "password": "three"}
    async with agent(there.dcs, tmp_path, authentication=login) as guarded:
        code, whole = await guarded.ask("PATCH", {"postgresql": section}, **LOGIN)
        assert code == 200 and "MARK" in json.dumps(whole)
        assert await guarded.ask("GET", **LOGIN) == (200, whole)
        for headers in ({}, {"Authorization": "Basic d3Jvbmc="}):
            code, masked = await guarded.ask("GET", **headers)
            assert code == 200 and "MARK" not in json.dumps(masked)
            assert masked["ttl"] == 30 and masked["postgresql"]["parameters"]["work_mem"] == "8MB"
        for verb in ("PUT", "PATCH"):
            code, refusal = await guarded.ask(verb, masked, **LOGIN)
            assert code == 422 and key in refusal["error"]
        assert await guarded.stored() == whole


async def test_a_reader_that_is_not_allowlisted_gets_no_secret(
    there: Agent, tmp_path: Path
) -> None:
    await there.ask("PATCH", {"postgresql": {"pg_hba": [LDAP]}})
    assert "MARK" in json.dumps(await there.ask("GET"))
    async with agent(there.dcs, tmp_path, allowlist=["192.0.2.1"]) as guarded:
        assert "MARK" not in json.dumps(await guarded.ask("GET"))


async def test_long_lists_are_stored_only_if_the_dcs_has_room(there: Agent) -> None:
    hba = [f"host t{n} t{n} all scram-sha-256" for n in range(10_000)]
    lists = {"pg_hba": hba, "pg_ident": [f"map s{n} t{n}" for n in range(10_000)]}
    assert (await there.ask("PATCH", {"postgresql": lists}))[0] == 200
    stored = await there.stored()
    assert lists.items() <= stored["postgresql"].items()
    status, answer = await there.ask("PATCH", {"postgresql": {"pg_ident": ["m" * 50] * 10_000}})
    assert status == 422 and "750000" in answer["error"]
    assert await there.stored() == stored


async def test_a_configuration_that_is_too_large_already_can_be_changed(there: Agent) -> None:
    """Release 0.6 has stored whatever the DCS accepted."""
    large = {"postgresql": {"pg_ident": ["m" * 760] * 1000}}
    await there.dcs.put(KEY, json.dumps(large).encode())
    assert (await there.ask("PATCH", {"pause": True}))[0] == 200
    assert await there.stored() == {**large, "pause": True}
