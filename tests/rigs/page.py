"""Updates the generated parts of the manual, each between its own pair of marker comments."""

from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs" / "benchmarks.md"


def fill(page: Path, name: str, text: str) -> None:
    """Put the text between `<!-- name -->` and `<!-- end of name -->`."""
    begin, end = f"<!-- {name} -->", f"<!-- end of {name} -->"
    head, begun, rest = page.read_text().partition(begin)
    _, ended, tail = rest.partition(end)
    assert begun and ended, f"{page} has no place for this: {begin} … {end}"
    page.write_text(f"{head}{begin}\n{text}{end}{tail}")
