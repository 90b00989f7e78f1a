"""Tests that `pgregent upgrade --check` survives a lost response. A small HTTP server takes the
place of the agent."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from pgregent.operations.client.target import Target
from pgregent.operations.upgrade.client.checks import check_members
from tests.rigs.api.statuses import status_json

STATUS = status_json(name="a")
REPORT = {
    "version": "18.1",
    "running": "18.1",
    "is_major": False,
    "moves": False,
    "checksums": True,
    "blockers": [],
    "notes": [],
}


def test_a_lost_response_does_not_end_the_check() -> None:
    runs: list[str] = []

    class LosesOneResponse(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.respond(STATUS)

        def do_POST(self) -> None:
            runs.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["run"])
            if len(runs) > 1:
                self.respond({"report": REPORT})

        def respond(self, document: object) -> None:
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + json.dumps(document).encode())

    with HTTPServer(("127.0.0.1", 0), LosesOneResponse) as agent:
        threading.Thread(target=agent.serve_forever, args=(0.01,)).start()
        try:
            target = Target(
                scope="demo",
                origin="file",
                agents={"a": ("127.0.0.1", agent.server_port)},
                key=lambda: b"key",
            )
            assert check_members(target, "/bin").version == "18.1"
        finally:
            agent.shutdown()
    assert runs == [runs[0]] * 2
