"""Tests the REST API with curl, on a real cluster whose agents use TLS with client certificates."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.rigs.certificates import Authority
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.faults import some
from tests.rigs.waiting import LIMIT_S, until

NAMES = ("n1", "n2", "n3")
pytestmark = [pytest.mark.needs("curl"), pytest.mark.needs("openssl")]


class Secured(ConfiguredCluster):
    """Three members whose REST API requires a certificate, and a password for changes."""

    scope = "secured"

    def __init__(self, bin_dir: Path) -> None:
        super().__init__(bin_dir, NAMES, {"synchronous_mode": "quorum"})
        self.postgresql = {"parameters": {"shared_buffers": "16MB"}}
        (self.base / "tls").mkdir(mode=0o700)
        self.authority = Authority(self.base / "tls")
        self._certificates = {name: self.authority.issue(name) for name in (*NAMES, "operator")}

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        certificate, key = self._certificates[name]
        document["restapi"] |= {
            "authentication": {"username": "admin", "password": "open sesame"},
            "certfile": str(certificate),
            "keyfile": str(key),
            "cafile": str(self.authority.file),
            "verify_client": "required",
        }
        return document

    def log(self, name: str) -> str:
        """What its agent logged."""
        return (self.base / name / "agent.log").read_text()

    def curl(self, name: str, path: str, *options: str) -> tuple[int, str]:
        """The status, 0 without an answer, and the body."""
        certificate, key = self._certificates["operator"]
        done = subprocess.run(
            (
                *("curl", "-sS", "-w", "\n%{http_code}"),
                *("--cacert", str(self.authority.file)),
                *("--cert", str(certificate), "--key", str(key), *options),
                f"https://{HOST}:{self.rest[name]}{path}",
            ),
            capture_output=True,
            text=True,
            timeout=LIMIT_S,
            check=False,
        )
        body, _, code = done.stdout.rpartition("\n")
        return int(code or 0), body

    def change(self, name: str, verb: str, path: str, body: Any) -> tuple[int, str]:
        """A request of the operator."""
        data = ("-X", verb, "-u", "admin:open sesame", "-d", json.dumps(body))
        return self.curl(name, path, *data)

    def document(self, name: str, path: str) -> Any:
        """What it says."""
        return json.loads(self.curl(name, path)[1] or "{}")

    def primary(self) -> str:
        """Who serves, or ""."""
        serving = [name for name in NAMES if self.curl(name, "/primary")[0] == 200]
        return serving[0] if len(serving) == 1 else ""

    def healthy_primary(self) -> str:
        """Who serves, once two standbys stream and everybody hears everybody."""
        members = self.document("n1", "/cluster").get("members", [])
        states = sorted(m["state"] for m in members)
        return self.primary() if states == ["running", "streaming", "streaming"] else ""

    def show(self, name: str, parameter: str) -> str:
        """What its PostgreSQL works with."""
        return self.sql(name, f"SHOW {parameter}")[0][0]


@pytest.fixture(scope="module")
def secured(bin_dir: Path) -> Iterator[Secured]:
    with Secured(bin_dir) as found:
        until("the cluster is healthy", found.start().healthy_primary)
        yield found


def test_who_may_do_what(secured: Secured) -> None:
    primary = secured.primary()
    url = f"https://{HOST}:{secured.rest[primary]}/primary"
    bare = ("curl", "-sS", "--cacert", str(secured.authority.file))
    done = subprocess.run((*bare, url), capture_output=True, timeout=LIMIT_S, check=False)
    assert done.returncode != 0, "without a certificate nobody is answered"
    assert secured.curl(primary, "/config", "-X", "PATCH", "-d", '{"ttl": 40}') == (
        401,
        "no auth header received",
    )
    wrong = ("-X", "PATCH", "-u", "admin:guess", "-d", '{"ttl": 40}')
    assert secured.curl(primary, "/config", *wrong) == (401, "not authenticated")
    assert "ttl" not in secured.document(primary, "/config")


def test_the_command_line_asks_with_the_files_certificate(secured: Secured) -> None:
    done = run_cli("list", "-c", str(secured.file("n2")), "-f", "json")
    assert done.code == 0, done.err
    assert {m["Member"] for m in json.loads(done.out)} == set(NAMES)


def test_a_switchover_by_a_standby(secured: Secured) -> None:
    before = until("the cluster is healthy", secured.healthy_primary)
    standby = next(name for name in NAMES if name != before)
    (candidate, *_) = until(
        "a quorum standby",
        lambda: [name for name in NAMES if _role(secured, before, name) == "quorum_standby"],
    )
    assert secured.change(standby, "POST", "/switchover", {"leader": candidate})[0] == 412
    body = {"leader": before, "candidate": candidate}
    code, text = secured.change(standby, "POST", "/switchover", body)
    assert (code, text) == (200, f'Successfully switched over to "{candidate}"')
    assert until("the cluster is healthy", secured.healthy_primary) == candidate
    until("it could take over", lambda: _role(secured, candidate, before) == "quorum_standby")
    code, text = secured.change(candidate, "POST", "/failover", {"candidate": before})
    assert (code, text) == (200, f'Successfully failed over to "{before}"')
    assert until("the cluster is healthy", secured.healthy_primary) == before


def test_a_changed_configuration_is_used_by_all(secured: Secured) -> None:
    """Reloadable parameters apply at once; a pending restart is reported with both values."""
    primary = until("the cluster is healthy", secured.healthy_primary)
    old = secured.show(primary, "max_connections")
    parameters = {"work_mem": "7MB", "max_connections": int(old) + 20}
    reasons = {"max_connections": {"old_value": old, "new_value": str(int(old) + 20)}}
    change = {"maximum_lag_on_failover": 77, "postgresql": {"parameters": parameters}}
    code, text = secured.change(primary, "PATCH", "/config", change)
    assert (code, json.loads(text)["maximum_lag_on_failover"]) == (200, 77)
    for name in NAMES:
        until(f"{name} uses it", lambda n=name: secured.show(n, "work_mem") == "7MB")
        assert secured.show(name, "max_connections") == old
        shown = until(
            f"{name} says what waits",
            lambda n=name: secured.document(n, "/patroni").get("pending_restart_reason"),
        )
        assert shown == reasons
        assert 'patroni_pending_restart{scope="secured"' in secured.curl(name, "/metrics")[1]
        assert secured.document(name, "/config")["maximum_lag_on_failover"] == 77
    until("n1 reports all members", lambda: _pending(secured, "n1") == [reasons] * len(NAMES))
    back = {"postgresql": {"parameters": {"max_connections": None}}}
    assert secured.change(primary, "PATCH", "/config", back)[0] == 200
    for name in NAMES:
        until(
            f"nothing waits on {name}",
            lambda n=name: "pending_restart" not in secured.document(n, "/patroni"),
        )


@pytest.mark.parametrize(
    ("parameters", "words"),
    [
        ({"nonsense": 1}, "unrecognized configuration parameter"),
        ({"work_mem": "lots"}, 'invalid value for parameter \\"work_mem\\"'),
        ({"fsync": "off"}, "postgresql.parameters.fsync: found off"),
    ],
)
def test_what_postgresql_would_not_start_with_is_refused(
    secured: Secured, parameters: Any, words: str
) -> None:
    before = secured.document("n1", "/config")
    change = {"postgresql": {"parameters": parameters}}
    code, text = secured.change("n1", "PATCH", "/config", change)
    assert code == 422
    assert words in text
    assert secured.document("n2", "/config") == before


def test_a_reload_takes_the_file(secured: Secured) -> None:
    """By /reload and by SIGHUP. What only an agent's start takes is said."""
    until("the cluster is healthy", secured.healthy_primary)
    secured.write_file("n2", tags={"zone": "b", "nosync": True}, log={"level": "error"})
    assert secured.change("n2", "POST", "/reload", {}) == (202, "reload scheduled")
    until(
        "the tags are used",
        lambda: secured.document("n2", "/patroni").get("tags") == {"zone": "b", "nosync": True},
    )
    until(
        "n1 reports the tags", lambda: _tags(secured, "n1", "n2") == {"zone": "b", "nosync": True}
    )
    secured.write_file("n2", namespace="/elsewhere")
    os.kill(some(secured.node("n2").agent, "agent"), signal.SIGHUP)
    until("the tags are gone", lambda: "tags" not in secured.document("n2", "/patroni"))
    until("the reload is logged", lambda: "reloaded the configuration" in secured.log("n2"))
    assert secured.log("n2").count("reloaded the configuration") == 1, (
        "the first reload logs only errors"
    )
    assert "namespace has changed; restart the agent to apply it" in secured.log("n2")
    secured.file("n2").write_text("scope: [")
    assert secured.change("n2", "POST", "/reload", {})[0] == 202
    until(
        "the file is rejected",
        lambda: "configuration, keeping the previous one" in secured.log("n2"),
    )
    secured.write_file("n2")
    until("the cluster is healthy", secured.healthy_primary)


def _pending(secured: Secured, at: str) -> list[Any]:
    members = secured.document(at, "/cluster")["members"]
    return [member.get("pending_restart_reason") for member in members]


def _tags(secured: Secured, at: str, name: str) -> Any:
    return _member(secured, at, name).get("tags")


def _role(secured: Secured, at: str, name: str) -> Any:
    return _member(secured, at, name).get("role")


def _member(secured: Secured, at: str, name: str) -> dict[str, Any]:
    """As `at` shows it."""
    members = secured.document(at, "/cluster").get("members", [])
    return next((m for m in members if m["name"] == name), {})


def test_restart_and_reinitialize(secured: Secured) -> None:
    primary = until("the cluster is healthy", secured.healthy_primary)
    standby = next(name for name in NAMES if name != primary)
    answer = secured.change(primary, "POST", "/restart", {"role": "primary"})
    assert answer == (200, "restarted successfully")
    assert secured.change(standby, "POST", "/restart", {"role": "primary"})[0] == 503
    assert secured.change(primary, "POST", "/reinitialize", {})[0] == 503
    answer = secured.change(standby, "POST", "/reinitialize", {"force": True})
    assert answer == (200, "reinitialize started")
    assert until("the cluster is healthy", secured.healthy_primary) == primary
