"""Requests the REST routes that read, and the web page's first view."""

import http.client
import re
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import yaml

from bench.sizes.cluster import LIMIT_S
from pgregent.member.api import health

HEALTH_CHECKS = health.PATHS | {"/liveness", "/readiness"}
MOST_REQUESTS = {"/pgregent/routes": 2, "/ui/stream": 4, "/manual/operations": 1}
"""An agent admits only so many streams, and notices late that one has been closed. It starts a
process for each page of the manual."""
_DOCUMENT = Path(__file__).resolve().parents[2] / "docs/openapi.yaml"
_EXAMPLES = {"/manual/{name}": "/manual/operations", "/ui/{file}": "/ui/page.js"}
_FIRST_OF_STREAM = {"/pgregent/routes": b"{", "/ui/stream": b"event: cluster"}
"""How the line begins that has, or announces, the cluster's state."""
_REFERENCE = re.compile(rb'(?:"/ui/|from "\./)(\w+\.(?:js|css|svg))"')


def reading_routes() -> list[str]:
    """Return the path of each route with GET. A test compares the document with the agent."""
    paths = yaml.safe_load(_DOCUMENT.read_text())["paths"]
    return [_EXAMPLES.get(path, path) for path, methods in paths.items() if "get" in methods]


def get(api_url: str, path: str) -> bytes:
    """Return an answer, or the first state of a stream. Each request has its own connection, as
    with a load balancer. Raises RuntimeError."""
    with closing(http.client.HTTPConnection(urlsplit(api_url).netloc, timeout=LIMIT_S)) as conn:
        conn.request("GET", path)
        with conn.getresponse() as answer:
            says_no = answer.status == 503 and path in HEALTH_CHECKS
            if answer.status >= 400 and not says_no:
                raise RuntimeError(f"GET {path}: {answer.status} {answer.read().decode()}")
            if path not in _FIRST_OF_STREAM:
                return answer.read()
            line = next(line for line in answer if line.startswith(_FIRST_OF_STREAM[path]))
            return answer.readline() if line.startswith(b"event:") else line


def view_page(api_url: str) -> int:
    """Make the requests of a browser that opens the page, and return the bytes received."""
    answers: dict[str, bytes] = {}
    wanted = ["/ui"]
    while wanted:
        if (path := wanted.pop()) not in answers:
            answers[path] = get(api_url, path)
            wanted += [f"/ui/{name.decode()}" for name in _REFERENCE.findall(answers[path])]
    answers |= {path: get(api_url, path) for path in ("/ui/stream", "/pgregent/doctor")}
    return sum(map(len, answers.values()))
