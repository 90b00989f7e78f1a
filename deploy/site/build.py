"""Builds the manual as a site, in dist/site: `make docs`.

Zensical provides the theme, the navigation and the search. It reads another dialect of Markdown
than GitHub, so it gets each page as the HTML that agents serve, with only the headings in Markdown.

Rejected: MkDocs, whose last stable release is from 2024, and Sphinx, whose current release needs a
newer Python than pgregent does, and whose search finds pages instead of sections.
"""

import posixpath
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import yaml
from markdown_it.tree import SyntaxTreeNode

from deploy.site import navigation
from pgregent import __version__
from pgregent.common.manual.markdown import as_html, parse
from pgregent.common.manual.references import FILES

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
_ICON = ROOT / "src/pgregent/operations/web_page/static/icon.svg"
_NEED_AN_ADDRESS = ("404.html", "sitemap.xml")
"""These files of the generator are right only if it knows where the site is published."""


def place_of(path: str) -> str:
    """Return where a file of the repository is among the generator's sources. The pages outside
    `docs` get a folder, because some file systems confuse SECURITY.md with security.md."""
    if path == navigation.HOME:
        return "index.md"
    return path.removeprefix("docs/") if "/" in path else f"project/{path}"


def _write_source(path: str, folder: Path) -> set[str]:
    """Write a page or another file into `folder`, and return the files that it links to."""
    linked: set[str] = set()
    place = place_of(path)

    def locate(other: str) -> str:
        linked.add(other)
        address = posixpath.relpath(place_of(other), posixpath.dirname(place) or ".")
        return f"{address.removesuffix('.md')}.html" if other.endswith(".md") else address

    (folder / place).parent.mkdir(parents=True, exist_ok=True)
    if path.endswith(".md"):
        blocks = _blocks(SyntaxTreeNode(parse(path, locate)))
        (folder / place).write_text("\n".join(blocks), encoding="utf-8")
    else:
        shutil.copyfile(FILES / path, folder / place)
    return linked


def _blocks(page: SyntaxTreeNode) -> Iterator[str]:
    """The generator makes a page's table of contents only of headings in Markdown."""
    for block in page.children:
        if block.type == "heading":
            level, text = int(block.tag[1]), block.children[0].content
            yield f"{'#' * level} {text} {{#{block.attrs['id']}}}\n"
        else:
            yield as_html(block.to_tokens())


def _write_sources(folder: Path) -> None:
    """Write the home page, and all that its links lead to."""
    paths = [navigation.HOME]
    for path in paths:
        paths += sorted(_write_source(path, folder) - set(paths))
    shutil.copytree(HERE / "assets", folder / "assets")
    shutil.copy(_ICON, folder / "assets")


def _settings() -> dict[str, object]:
    groups = [
        {task[:1].upper() + task[1:]: [{label: place_of(path)} for path, label in pages.items()]}
        for task, pages in navigation.groups(ROOT).items()
    ]
    return {
        **yaml.safe_load((HERE / "settings.yml").read_text(encoding="utf-8")),
        "site_name": f"pgregent {__version__}",
        "nav": [{"Home": place_of(navigation.HOME)}, *groups],
    }


def build(output: Path) -> None:
    """Replace the folder `output` with the site."""
    if mistakes := list(navigation.mistakes(ROOT)):
        sys.exit("\n".join(mistakes))
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        _write_sources(folder / "docs")
        (folder / "mkdocs.yml").write_text(yaml.safe_dump(_settings()), encoding="utf-8")
        command = (sys.executable, "-m", "zensical", "build", "--strict")
        if code := subprocess.run(command, cwd=folder, check=False).returncode:
            sys.exit(code)
        if output.exists():
            shutil.rmtree(output)
        shutil.copytree(folder / "site", output, ignore=shutil.ignore_patterns(*_NEED_AN_ADDRESS))


if __name__ == "__main__":
    build(ROOT / "dist/site")
    print("The site is in dist/site. Open its index.html, or give the folder to any web server.")
