"""Builds the site of `make docs`, follows its links, and searches it in Chromium."""

import re
import threading
from collections.abc import Iterator
from functools import partial
from html import unescape
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urljoin, urlsplit

import pytest
from playwright.sync_api import expect

from deploy.site import build
from pgregent.common.manual.render import render
from tests.common.manual.served import Html
from tests.operations.web_page.browser import DESKTOP, chromium, tab
from tests.rigs.api.members import LOOPBACK

pytestmark = pytest.mark.slow  # `make test` does not install the generator.


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("www") / "manual"
    build.build(folder)
    return folder


@pytest.fixture(params=["server", "files"])
def address(request: pytest.FixtureRequest, site: Path) -> Iterator[str]:
    """The site in a folder of a plain web server, or as local files."""
    if request.param == "files":
        yield f"{site.as_uri()}/"
        return
    handler = partial(SimpleHTTPRequestHandler, directory=site.parent)
    with ThreadingHTTPServer((LOOPBACK, 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://{LOOPBACK}:{server.server_port}/{site.name}/"
        server.shutdown()


def words(html: str, element: str) -> list[str]:
    """Return the words of an element, without the sign that links to each heading."""
    [content] = re.findall(rf"<{element}\b.*?</{element}>", html, re.DOTALL)
    return unescape(re.sub("<[^>]*>", "", content)).replace("¶", "").split()


def test_each_link_leads_to_a_file_and_an_anchor_of_the_site(site: Path) -> None:
    pages = {file: Html(file.read_text()) for file in site.rglob("*.html")}
    assert site / "index.html" in pages
    for file, page in pages.items():
        for link in page.addresses:
            target = urlsplit(urljoin(file.as_uri(), link))
            if target.scheme == "file":
                other = Path(target.path)
                assert other.is_relative_to(site) and other.is_file(), (file, link)
                assert not target.fragment or target.fragment in pages[other].anchors, (file, link)


def test_each_page_has_the_text_and_the_anchors_that_agents_serve(site: Path) -> None:
    for file in (*build.ROOT.glob("*.md"), *build.ROOT.glob("docs/*.md")):
        path = str(file.relative_to(build.ROOT))
        built = (site / build.place_of(path)).with_suffix(".html").read_text()
        served = render(path)
        assert words(built, "article") == words(served, "main"), path
        assert Html(built).anchors >= Html(served).anchors, path


@pytest.mark.needs("chromium")
def test_the_search_leads_to_a_section_without_another_host(address: str) -> None:
    requests: list[str] = []
    # A request to another host is recorded, but gets no address.
    no_other_host = f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {LOOPBACK}"
    with chromium(no_other_host) as browser, tab(browser, DESKTOP) as page:
        page.context.on("request", lambda request: requests.append(request.url))
        page.goto(f"{address}project/CHANGELOG.html")
        page.get_by_role("button", name="Search").click()
        page.get_by_role("combobox").fill("a disk is missing")
        page.locator("a[href*='#a-disk-is-missing']").filter(visible=True).first.click()
        expect(page.get_by_role("heading", name="A disk is missing")).to_be_in_viewport()
    assert requests
    assert not [url for url in requests if not url.startswith(address)]
