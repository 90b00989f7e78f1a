"""Says under which name an agent serves each file of the manual."""

import posixpath
from pathlib import Path

from pgregent.common.manual.references import FILES

STYLE = "style.css"


def name_of(path: str) -> str:
    """Return the name below /manual/ for a path in the repository. README.md is the first page."""
    return "" if path == "README.md" else path.removeprefix("docs/").removesuffix(".md")


def path_of(name: str) -> str | None:
    """Return the path in the repository for a name, or None if the manual has no such file."""
    if name.startswith(("/", ".")) or (name and posixpath.normpath(name) != name):
        return None
    paths = (f"docs/{name}.md", f"docs/{name}", f"{name}.md", name, "README.md")
    return next((p for p in paths if name_of(p) == name and (FILES / p).is_file()), None)


def style_sheet() -> Path:
    return Path(__file__).with_name(STYLE)
