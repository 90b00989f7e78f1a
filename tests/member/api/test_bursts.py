"""Tests a real primary's agent, with a cap on its memory, in bursts from a host without the key."""

import contextlib
import http.client
import resource
import socket
import ssl
import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pgregent.common.adapters.tls_reload import new_context
from tests.rigs.certificates import Authority
from tests.rigs.cluster.configured import HOST, ConfiguredCluster
from tests.rigs.cluster.plain import own
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("openssl")

STRANGER = "127.0.0.2"
CALLERS = 300
GROWTH_MB = 100
POST = b"POST /pgregent/facts HTTP/1.1\r\nHost: n1\r\nPgregent-MAC: 0\r\nContent-Length: %d\r\n\r\n"
BURSTS = {
    "unfinished bodies": POST % 960_001 + b" " * 960_000,
    "wrong signatures": POST % 960_000 + b" " * 960_000,
    "headers": b"GET / HTTP/1.1\r\n" + (b"x: " + b"x" * 8000 + b"\r\n") * 120,
    "pipelined requests": b"GET /pgregent/status HTTP/1.1\r\nHost: n1\r\n\r\n" * 1000,
}


class Exposed(ConfiguredCluster):
    """Two members. With `has_tls`, their agents' ports use TLS."""

    def __init__(self, bin_dir: Path, *, has_tls: bool) -> None:
        super().__init__(bin_dir, ("n1", "n2"))
        self.tls: ssl.SSLContext | None = new_context(verify=False) if has_tls else None
        self._files: dict[str, str] = {}
        if has_tls:
            authority = Authority(self.base)
            certificate, key = authority.issue("agent")
            own(key)
            files = {"certfile": certificate, "keyfile": key, "cafile": authority.file}
            self._files = {name: str(file) for name, file in files.items()}

    def _document(self, name: str, place: Path) -> dict[str, Any]:
        document = super()._document(name, place)
        document["restapi"] |= self._files
        return document

    def check(self, name: str, path: str) -> int:
        """Return the status of a health check, or 0 if there is no answer."""
        link = http.client.HTTPConnection(HOST, self.rest[name], timeout=LIMIT_S)
        with contextlib.closing(link), contextlib.suppress(OSError):
            link.sock = self.connect(name, HOST)
            link.request("OPTIONS", path)
            return link.getresponse().status
        return 0

    def connect(self, name: str, source: str) -> socket.socket:
        link = socket.create_connection((HOST, self.rest[name]), LIMIT_S, (source, 0))
        return self.tls.wrap_socket(link) if self.tls else link

    def start_both(self) -> int:
        """Return the process ID of the primary's agent."""
        for name, path in (("n1", "/primary"), ("n2", "/readiness")):
            self.start(name)
            until(f"{name} passes {path}", lambda n=name, p=path: self.check(n, p) == 200)
        agent = self.node("n1").agent
        assert agent is not None
        return agent

    @contextlib.contextmanager
    def burst(self, sent: bytes) -> Iterator[list[bytes]]:
        """Let callers send this to n1 again and again. Yield the statuses that they get."""
        is_over = threading.Event()
        all_ready = threading.Barrier(CALLERS + 1)
        statuses: list[bytes] = []

        def call() -> None:
            all_ready.wait()
            while not is_over.is_set():
                status = b""
                with contextlib.suppress(OSError), self.connect("n1", STRANGER) as link:
                    link.settimeout(2)
                    with contextlib.suppress(ConnectionError):
                        link.sendall(sent)
                    status = link.recv(12)[9:]
                statuses.append(status)

        callers = [threading.Thread(target=call) for _ in range(CALLERS)]
        for caller in callers:
            caller.start()
        try:
            all_ready.wait()
            yield statuses
        finally:
            is_over.set()
            for caller in callers:
                caller.join()


def megabytes(pid: int, field: str) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return int(dict(line.split(":", 1) for line in lines)[field].split()[0]) >> 10


@pytest.mark.parametrize("has_tls", [False, True])
def test_checks_and_the_standby_are_answered_in_bursts(bin_dir: Path, has_tls: bool) -> None:
    with Exposed(bin_dir, has_tls=has_tls) as cluster:
        agent = cluster.start_both()
        before = megabytes(agent, "VmHWM")
        # This limit also counts the parts of buffers that are never used.
        cap = (megabytes(agent, "VmData") + 3 * GROWTH_MB) << 20
        resource.prlimit(agent, resource.RLIMIT_DATA, (cap, cap))
        for what, sent in BURSTS.items():
            checks = Counter[int]()
            with cluster.burst(sent) as statuses:
                while not checks or len(statuses) < 2 * CALLERS:
                    checks.update(
                        (cluster.check("n1", "/primary"), cluster.check("n2", "/readiness"))
                    )
            assert set(checks) == {200} and b"500" not in statuses, (what, checks)
            assert megabytes(agent, "VmHWM") - before < GROWTH_MB, what
        assert cluster.check("n1", "/primary") == 200
        assert cluster.cli("show-config").code == 0
        assert "Traceback" not in (cluster.base / "n1/agent.log").read_text()
