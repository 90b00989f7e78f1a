"""Tests the manual's HTML, and how an agent serves it."""

import asyncio
import subprocess
import sys
from collections import Counter
from urllib.parse import urljoin, urlsplit

import aiohttp
import pytest

from pgregent.common.manual.names import STYLE, path_of
from pgregent.common.manual.references import folder
from pgregent.operations.web_page import manual
from tests.common.manual.served import Html, has_section, listening, page
from tests.rigs.api.members import LOOPBACK
from tests.rigs.waiting import LIMIT_S


def test_all_pages_are_reached_from_the_first_and_no_link_is_a_dead_end() -> None:
    reached = [""]
    for name in reached:
        html = page(name)
        assert html is not None
        assert "style" not in html.attributes, "the content security policy forbids it"
        for address in html.addresses:
            target = urlsplit(urljoin(f"/manual/{name}", address))
            if target.scheme or target.path.startswith("/ui") or target.path.endswith(STYLE):
                continue
            other = target.path.removeprefix("/manual/")
            assert path_of(other), (name, address)
            if page(other):
                assert has_section(other, target.fragment), (name, address)
                reached += [] if other in reached else [other]
    assert {file.stem for file in folder().glob("*.md")} | {"CHANGELOG"} <= set(reached)


async def test_pages_pictures_and_linked_files_are_served() -> None:
    async with listening() as port, aiohttp.ClientSession(f"http://{LOOPBACK}:{port}") as session:
        async with session.get("/manual") as answer:
            assert "/manual/troubleshooting" in Html(await answer.text()).addresses
            assert "default-src 'none'" in answer.headers["Content-Security-Policy"]
        async with session.get("/manual/page.png") as answer:
            assert answer.content_type == "image/png"
            assert await answer.read() == (folder() / "page.png").read_bytes()
        async with session.get("/manual/deploy/monitoring/alerts.yml") as answer:
            assert answer.content_type == "text/plain"
            assert "PgregentNoPrimary" in await answer.text()
        async with session.get("/manual/no-such-page") as answer:
            assert answer.status == 404


@pytest.mark.parametrize("name", ["../names.py", "deploy/../../names.py", __file__, "deploy", ".."])
def test_only_files_of_the_manual_have_a_name(name: str) -> None:
    assert path_of(name) is None


async def test_a_crowd_of_requests_is_turned_away(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(manual, "WAITING_MAX", 2)
    async with listening() as port, aiohttp.ClientSession(f"http://{LOOPBACK}:{port}") as session:

        async def status() -> int:
            async with session.get("/manual/consul") as answer:
                return answer.status

        statuses = Counter(await asyncio.gather(*(status() for _ in range(8))))
        assert statuses.keys() == {200, 503}
        assert await status() == 200


def test_an_agent_does_not_load_the_renderer() -> None:
    script = "import sys, pgregent.daemon.wiring; sys.exit('markdown_it' in sys.modules)"
    assert (
        subprocess.run([sys.executable, "-c", script], timeout=LIMIT_S, check=False).returncode == 0
    )
